"""sbd: its disks, through the program itself, and its daemon on this node, through /proc. Each call blocks.

An sbd disk has a slot for each node. The node's daemon reads its slot every second and obeys what it finds there. It
feeds a watchdog only while it can read the disk, so `msgwait` seconds after a message the node is down either way.
"""

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from libo2cb.fence.runner import execute
from libo2cb.fence.secret_file import DeviceError

PROGRAM: Final = "/usr/sbin/sbd"
PROC = Path("/proc")
_OUTPUT_BYTES: Final = 64 * 1024
_WATCHER: Final = re.compile(r"sbd: watcher: (.+?) - slot: (\d+)")
_WATCHDOG: Final = re.compile(r"/dev/watchdog\d*")


class Header(NamedTuple):
    """The time-outs on a disk, in seconds."""

    watchdog: int
    msgwait: int


class Sbd(NamedTuple):
    """The program sbd.

    Attributes:
        program: its path.
        timeout: seconds for a call, besides what it waits by design.
    """

    program: str = PROGRAM
    timeout: float = 60.0

    def header(self, disk: str) -> Header:
        """Read a disk's header."""
        found = dict(re.findall(r"Timeout \((\w+)\) *: *(\d{1,10})\b", self.run([disk], "dump")))
        if not found.keys() >= {"watchdog", "msgwait"}:
            raise DeviceError(f"{disk} has no sbd header", "run ocfs2_ctl fence setup sbd")
        return Header(int(found["watchdog"]), int(found["msgwait"]))

    def slots(self, disk: str) -> dict[int, str]:
        """The node name of each allocated slot."""
        return {int(slot): name for slot, name in re.findall(r"(?m)^(\d{1,10})\s+(\S+)", self.run([disk], "list"))}

    def run(self, disks: Sequence[str], *words: str, waits: float = 0.0) -> str:
        """The output of a command.

        Raises:
            DeviceError: it has failed.
        """
        command = (self.program, *(word for disk in disks for word in ("-d", disk)), *words)
        result = execute("sbd", command, self.timeout + waits, kept=_OUTPUT_BYTES)
        if not result.ok:
            do = "check that sbd is installed, and that this node can read and write the disk"
            raise DeviceError(f"sbd {' '.join(words)} on {' and '.join(disks)}: {result.text}", do)
        return result.output


class Watcher(NamedTuple):
    """The process of sbd that reads one slot of one disk."""

    pid: int
    disk: str
    slot: int


def watchers() -> list[Watcher]:
    """This node's, by their process titles."""
    found = ((pid, _WATCHER.match(title)) for pid, title in _processes())
    return [Watcher(pid, os.path.realpath(match[1]), int(match[2])) for pid, match in found if match]


def feeds_watchdog() -> bool:
    """Whether sbd has a watchdog open. It opens it when it has read its disks for the first time."""
    return any(_watchdogs_of(pid) for pid, title in _processes() if title.startswith("sbd: inquisitor"))


def watchdog_holders() -> dict[str, str]:
    """For each watchdog device that is open, the program that has it. Opening one to find out would arm it."""
    found = {}
    for pid, _ in _processes():
        for device in _watchdogs_of(pid):
            with suppress(OSError):
                found[device] = (PROC / str(pid) / "comm").read_text(errors="replace").strip()
    return found


def _processes() -> Iterator[tuple[int, str]]:
    """Pid and title of each process of root or of our own user: any user could give a process sbd's title."""
    for entry in PROC.iterdir():
        with suppress(OSError):
            if entry.name.isdigit() and entry.stat().st_uid in {0, os.geteuid()}:
                # Reading a command line waits for the process's memory, which may be stuck on a frozen volume.
                is_sbd = (entry / "comm").read_bytes().strip() == b"sbd"
                yield int(entry.name), os.fsdecode((entry / "cmdline").read_bytes()) if is_sbd else ""


def _watchdogs_of(pid: int) -> list[str]:
    found = []
    with suppress(OSError):
        for descriptor in (PROC / str(pid) / "fd").iterdir():
            with suppress(OSError):
                found.append(str(descriptor.readlink()))
    return [path for path in found if _WATCHDOG.fullmatch(path)]
