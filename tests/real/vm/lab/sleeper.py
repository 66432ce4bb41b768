"""In a guest that is saved (warm.py): imports our programs, sleeps through the saving, and wakes as the manager."""

import fcntl
import os
import select
import sys
import time
from pathlib import Path
from typing import Final

from tests.real.vm.lab import manager

_RESEED: Final = 0x5207
"""RNDRESEEDCRNG of random(4)."""
_STEP: Final = 0.1


def main() -> None:
    """With an argument, on the host: only print the files that are mapped after the imports."""
    manager.preload()
    if sys.argv[1:]:
        print(*{word for word in Path("/proc/self/maps").read_text().split() if word.startswith("/")})
        return
    os.chroot("/proc/1/root")
    os.chdir("/")
    first = os.open("/proc/1", os.O_PATH)
    (name,) = Path("/dev").glob("vport*")
    with name.open("wb", buffering=0) as port:
        print("imported", flush=True)
        # Nobody connects to the agent's port of the guest that is saved, and the host does to that of each copy.
        while not select.select([], [port], [], _STEP)[1]:
            pass
    # Else all copies would draw the same numbers, their boot id among them. The first bytes are from before the saving.
    with Path("/dev/hwrng").open("rb") as source, Path("/dev/urandom").open("wb", buffering=0) as pool:
        pool.write(source.read(4096))
        fcntl.ioctl(pool, _RESEED)
    print("woken", flush=True)
    while not os.access("root/out/manager.output", os.F_OK, dir_fd=first):
        time.sleep(_STEP)
    os.chdir(first)
    os.chroot("root")
    os.chdir("/")
    with (manager.SHARE / "manager.output").open("ab") as output:
        os.dup2(output.fileno(), 1)
        os.dup2(output.fileno(), 2)
    os.environ["PATH"] = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
    manager.main()


if __name__ == "__main__":
    main()
