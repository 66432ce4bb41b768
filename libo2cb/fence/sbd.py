"""sbd: its disks, through the program itself, and its daemon on this node, through /proc. Each call blocks.

An sbd disk has a slot for each node. The node's daemon reads its slot every second and obeys what it finds there. It
feeds a watchdog only while it can read the disk, so `msgwait` seconds after a message the node is down either way.
"""

import os
import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from libo2cb.fence.runner import execute
from libo2cb.fence.secret_file import DeviceError
from libo2cb.kernel.tasks import procfs

PROGRAM: Final = "/usr/sbin/sbd"
PROC = Path("/proc")
_OUTPUT_BYTES: Final = 64 * 1024
_UUID: Final = r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
_WATCHER: Final = re.compile(rf"sbd: watcher: (.+?) - slot: (\d+)(?: - uuid: ({_UUID}))?")
_STALE_SECONDS: Final = 4
"""sbd goes on feeding the watchdog for its I/O time-out of 3 s plus one loop after a good read; 1 s is for rounding."""
_WATCHDOG: Final = re.compile(r"/dev/watchdog\d*")
_not_sbd: set[tuple[str, int]] = set()


class Header(NamedTuple):
    """The time-outs on a disk, in seconds."""

    watchdog: int
    msgwait: int


class Slot(NamedTuple):
    """What one disk says about one node.

    Attributes:
        identity: the UUID in its header, which is the same on every node. Empty in a header of version 2.0.
        message: in the node's slot, such as "clear" or "off".
        header: its time-outs.
        safe_seconds: see the function.
    """

    disk: str
    identity: str
    message: str
    header: Header
    safe_seconds: int


def safe_seconds(header: Header, loop: int = 1) -> int:
    """How long after a message a node is down even if it hangs. sbd itself waits for msgwait, however short that is.

    Args:
        header: the disk's. sbd(8) asks for a msgwait of twice the watchdog's time-out.
        loop: the seconds between two reads of the slot.
    """
    return max(header.msgwait, 2 * header.watchdog, header.watchdog + loop + _STALE_SECONDS)


def message_counts(watches: Collection[str] | None, delivered: Collection[str]) -> bool:
    """Whether a message on these disks stops a node. Pure.

    Args:
        watches: the identities of the disks that it has announced; None for a release that announces none.
        delivered: those of the disks that have the message.
    """
    return watches is None or 2 * sum(disk in delivered for disk in watches) > len(watches)


def _parse_dump(disk: str, dump: str) -> tuple[Header, str, int]:
    """The time-outs, the UUID and the loop time."""
    found = dict(re.findall(r"Timeout \((\w+)\) *: *(\d{1,10})\b", dump))
    if not found.keys() >= {"watchdog", "msgwait"}:
        raise DeviceError(f"{disk} has no sbd header", "run ocfs2_ctl fence setup sbd")
    uuid = re.search(rf"(?m)^UUID *: *({_UUID})", dump)
    return Header(int(found["watchdog"]), int(found["msgwait"])), uuid[1] if uuid else "", int(found.get("loop", 1))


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
        return _parse_dump(disk, self.run([disk], "dump"))[0]

    def identity(self, disk: str) -> str:
        """Read the UUID in a disk's header; see `Slot`."""
        return _parse_dump(disk, self.run([disk], "dump"))[1]

    def slot(self, disk: str, node: str) -> Slot:
        """Read a node's slot on one disk. sbd reads past the page cache."""
        header, identity, loop = _parse_dump(disk, self.run([disk], "dump"))
        for name, message in re.findall(r"(?m)^\d+[ \t]+(\S+)[ \t]+(\S+)", self.run([disk], "list")):
            if name.casefold() == node.casefold():
                return Slot(disk, identity, message, header, safe_seconds(header, loop))
        why = f"{node} has no slot on {disk}: its sbd has never run, or it watches another disk"
        raise DeviceError(why, f"run on {node}, with a disk that all nodes share: ocfs2_ctl fence setup sbd DEVICE")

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
    found = ((pid, _WATCHER.match(title)) for pid, title in _titles())
    return [Watcher(pid, os.path.realpath(match[1]), int(match[2])) for pid, match in found if match]


def watched_identities() -> frozenset[str]:
    """The identities (see `Slot`) of the disks that this node's sbd reads just now; empty if it does not run.

    The watcher of a disk that fails exits, so that disk is missing until sbd has started a new one.
    """
    found = set()
    for match in filter(None, (_WATCHER.match(title) for _, title in _titles())):
        with suppress(DeviceError):  # a title is cut short if sbd was started with a small environment
            found.add(match[3] or Sbd(PROGRAM).identity(match[1]))
    return frozenset(found)


def feeds_watchdog() -> bool:
    """Whether sbd has a watchdog open. It opens it when it has read its disks for the first time."""
    return any(_watchdogs_of(pid) for pid, title in _titles() if title.startswith("sbd: inquisitor"))


def watchdog_holders() -> dict[str, str]:
    """For each watchdog device that is open, the program that has it. Opening one to find out would arm it."""
    found = {}
    for pid in (int(entry.name) for entry in _processes() if _is_trusted(entry)):
        for device in _watchdogs_of(pid):
            with suppress(OSError):
                found[device] = (PROC / str(pid) / "comm").read_text(errors="replace").strip()
    return found


def watches_pacemaker() -> bool:
    """Whether sbd runs with Pacemaker's integration."""
    return any(title.startswith("sbd: watcher: Pacemaker") for _, title in _titles())


def _processes() -> list[os.DirEntry[str]]:
    return [entry for entry in os.scandir(PROC) if entry.name.isdigit()]


def _is_trusted(process: os.DirEntry[str]) -> bool:
    """Whether it belongs to root or to our own user: any user could give a process sbd's title."""
    with suppress(OSError):
        return process.stat().st_uid in {0, os.geteuid()}
    return False


def _titles() -> Iterator[tuple[int, str]]:
    """Pid and title of each process of sbd.

    The daemon asks every few seconds, and a host has thousands of processes, so each of the others is read only once.
    sbd forks its inquisitor and its watchers, so they never have another name. A reused pid has a new inode.
    """
    processes = {(entry.path, entry.inode()): entry for entry in _processes()}
    _not_sbd.intersection_update(processes)
    for key, entry in processes.items():
        if key in _not_sbd:
            continue
        with suppress(OSError):
            # Reading a command line waits for the process's memory, which may be stuck on a frozen volume.
            if Path(entry, "comm").read_bytes().strip() != b"sbd":
                _not_sbd.add(key)
            elif _is_trusted(entry):
                yield int(entry.name), os.fsdecode(Path(entry, "cmdline").read_bytes())


def _watchdogs_of(pid: int) -> list[str]:
    return [file.name for file in procfs.open_files(pid, PROC) if _WATCHDOG.fullmatch(file.name)]
