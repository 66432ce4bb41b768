"""Answers the lock manager's questions from /proc. Everything here may block, so it never runs on the event loop."""

import os
import re
from collections.abc import Collection, Generator, Iterable, Mapping
from contextlib import closing, suppress
from pathlib import Path
from time import monotonic
from typing import Final

from libo2cb.kernel import gfs2_sysfs
from libo2cb.kernel.disks import block
from libo2cb.kernel.mounts import parse_mountinfo
from ocfs2_controld.plugins.plocks.questions import File, KernelLock, ListLocks
from protocol.plocks import LAST_BYTE

READ_SECONDS: Final = 3.0
"""The time limit for reading the kernel's locks.

The kernel walks its list from the start for each page of /proc/locks, so very many locks take too long to read.
"""
_FIRST_THAT_CANCELS: Final = (6, 6)
_LOCK: Final = re.compile(rb"\d+: +(POSIX|OFDLCK) +\w+ +(READ|WRITE) +(-?\d+) +(\w+):(\w+):(\d+) +(\d+) +(\d+|EOF)")
_PENDING: Final = re.compile(rb"^(?:SigPnd|ShdPnd):\s*0*[1-9a-f]|^State:\s*[Tt]", re.MULTILINE)

Volumes = Mapping[int, tuple[str, tuple[str, ...]]]
"""By each lockspace's id: its name, and its mount points if it belongs to OCFS2."""


def surely_cancels(release: str) -> bool:
    """Whether a kernel of this version cancels a wait at a signal. One with a backport shows it by its first cancel."""
    return tuple(map(int, re.findall(r"\d+", release)[:2])) >= _FIRST_THAT_CANCELS


def list_locks(question: ListLocks, volumes: Volumes, root: Path = Path("/")) -> dict[File, list[KernelLock]] | None:
    """Return the kernel's locks on some files; None if a volume's device is not known, or the list is too long.

    Raises:
        OSError: /proc cannot be read.
    """
    devices = {fsid: _device(*volumes[fsid], root) if fsid in volumes else None for fsid, _ in question.files}
    if None in devices.values():
        return None
    wanted = {(devices[fsid], number): (fsid, number) for fsid, number in question.files}
    found: dict[File, list[KernelLock]] = {file: [] for file in question.files}
    deadline = monotonic() + READ_SECONDS
    with closing(_lines(question.pids, root / "proc")) as lines:
        for line in lines:
            if monotonic() > deadline:
                return None
            if lock := _LOCK.search(line):
                kind, mode, pid, major, minor, number, start, end = lock.groups()
                if file := wanted.get((os.makedev(int(major, 16), int(minor, 16)), int(number))):
                    last = LAST_BYTE if end == b"EOF" else int(end)
                    found[file].append(KernelLock(int(start), last, mode == b"WRITE", int(pid), kind == b"OFDLCK"))
    return found


def _lines(pids: Collection[int], proc: Path) -> Generator[bytes, None, None]:
    """The lines of /proc/locks, or with `pids` the same lines from the fdinfo of those processes' open files."""
    for path in [path for pid in pids for path in proc.glob(f"{pid}/fdinfo/*")] if pids else [proc / "locks"]:
        with suppress(FileNotFoundError, ProcessLookupError), path.open("rb") as lines:  # a file may be closed by now
            yield from lines


def _device(lockspace: str, mount_points: tuple[str, ...], root: Path) -> int | None:
    if gfs2 := gfs2_sysfs.directories(lockspace, root):
        return block.parse_number((gfs2[0] / "id").read_text())
    mounts = parse_mountinfo((root / "proc/self/mountinfo").read_bytes())
    return next((mount.device.device for mount in mounts if mount.mount_point in mount_points), None)


def is_signalled(pid: int, root: Path = Path("/")) -> bool:
    """Whether a cancel comes from a signal. Only an NFS server has another reason, and its pids are its clients'."""
    try:
        serves_nfs = int((root / "proc/fs/nfsd/threads").read_text()) > 0
    except FileNotFoundError:  # a server in a container shows only by its module
        serves_nfs = (root / "sys/module/nfsd").exists()
    if not serves_nfs:
        return True
    for status in (root / f"proc/{pid}/task").glob("*/status"):
        with suppress(OSError):
            if _PENDING.search(status.read_bytes()):
                return True
    return False


def have_a_signal(pids: Iterable[int], root: Path = Path("/")) -> set[int]:
    """Those of these processes that have a single thread, which sleeps although it has a signal to take.

    Of several threads, nothing shows which one has made a request.
    """
    found = set()
    for pid in pids:
        with suppress(OSError, KeyError):
            lines = os.fsdecode((root / f"proc/{pid}/status").read_bytes()).split("\n")
            status = {name: value.strip() for name, _, value in (line.partition(":") for line in lines)}
            pending = (int(status["SigPnd"], 16) | int(status["ShdPnd"], 16)) & ~int(status["SigBlk"], 16)
            if pending and status["Threads"] == "1" and status["State"].startswith("D"):
                found.add(pid)
    return found
