"""A guest that is saved once it has booted and imported our programs. Each boot of a node starts as a copy of it.

Without KVM that saves two thirds of a boot. The saved guest has touched no disk and no network, and has no boot id yet.
QEMU cannot save a guest that has the host's files mounted, so the one surviving process (sleeper.py) runs from copies
of its libraries, and the host's files are unmounted under it (warm.sh).
"""

import shlex
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from tests.real.vm.lab import cache, kernel
from tests.real.vm.lab.guest import BOOT_SECONDS, GuestDied
from tests.real.vm.lab.machine import SOURCE, Hardware, Machine
from tests.real.vm.lab.qemu import QemuMachine, host


def save(hardware: Hardware, modules: Sequence[str], within: Path) -> Path:
    """Boot a guest, load these modules, and save it; the file for `Hardware.saved`.

    Raises:
        GuestDied: it did not get so far.
        AssertionError: QEMU refuses.
    """
    home = Path(tempfile.mkdtemp(prefix="warm-", dir=within))
    settings = {
        "PYTHON": sys.executable,
        "SOURCE": str(SOURCE),
        "KERNEL": str(kernel.fetch(hardware.suite).root),
        "MODULES": " ".join(("virtio_console", "virtio_rng", *modules)),
        "MAPPED": cache.run("env", "-i", sys.executable, "-m", "tests.real.vm.lab.sleeper", "mapped", cwd=SOURCE),
    }
    (home / "tree").mkdir()
    head = "".join(f"{name}={shlex.quote(value)}\n" for name, value in settings.items())
    (home / "tree" / "warm.sh").write_text(head + Path(__file__).with_suffix(".sh").read_text())
    boot = host(hardware, home)
    (home / "initrd").write_bytes(boot.initrd.read_bytes() + kernel.archive(home / "tree"))
    machine = QemuMachine(hardware, home, replace(boot, initrd=home / "initrd"))
    try:
        _until(machine, lambda: "vm: warm" in machine.console_tail())
        machine.ask("migrate-set-parameters", {"max-bandwidth": 1 << 34})
        machine.ask("migrate", {"uri": f"exec:cd {shlex.quote(str(home))} && cat >part && mv part saved"})
        _until(machine, (home / "saved").exists)
    finally:
        machine.kill()
    return home / "saved"


def _until(machine: Machine, true: Callable[[], bool]) -> None:
    end = time.monotonic() + BOOT_SECONDS
    while not true():
        if not machine.lives() or time.monotonic() > end:
            raise GuestDied(f"a guest cannot be saved: {machine.console_tail()}")
        time.sleep(0.1)
