"""Makes I/O wait for the array on the iSCSI disks of LIST, and restores the time-outs of all others.

The setups run this module after they have changed the list, and udev does for each disk that appears. It writes to
sysfs, because a discovery resets open-iscsi's own records, and those do not say whether multipath uses a session.
"""

import fcntl
import os
import sys
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from libo2cb.files import read_or_empty, store
from libo2cb.kernel.disks import block
from libo2cb.programs import run_program

WAIT_SECONDS: Final = 900
"""How long I/O waits. Without a limit a shutdown would never end, and a fenced node would keep its writes for days."""
DEFAULT_SECONDS: Final = 120
"""The default of open-iscsi's replacement_timeout, which sysfs calls recovery_tmo."""
COMMAND_ATTEMPTS: Final = 6
"""Linux does not retry a command that is older than so many of its time-outs (scsi_cmd_runtime_exceeced).

An array that has booted answers its first command with a unit attention, which needs a retry. So with the default of
30 s, a write would fail after an outage of three minutes, however long the session waits.
"""
PATH_COMMAND_SECONDS: Final = 60
"""The least time-out of the commands on the paths of a multipath device in LIST. Their sessions are left alone.

The kernel drops a session when a command has timed out twice. With the default of 30 s, an array whose disks stall
would soon seem gone, which resets the node. A longer time would delay the failover from a controller that hangs.
"""
LIST: Final = Path("/etc/ocfs2/iscsi-wait")
"""The file that names the disks that wait, one on each line."""
RECORD: Final = Path("/run/ocfs2-iscsi-wait/raised")
"""The file that records the time-outs that we have raised. The package's postrm reads it too.

Each line has a file of sysfs, its earlier value, and our value.
"""
SESSIONS: Final = Path("/sys/class/iscsi_session")


class _Raised(NamedTuple):
    before: int
    after: int


def session_of(disk: Path) -> Path | None:
    """Return the directory with the attributes of a disk's session; None if it is not an iSCSI disk."""
    return next(filter(Path.is_dir, (parent / "iscsi_session" / parent.name for parent in disk.parents)), None)


def targets_of(disks: Iterable[Path]) -> set[str]:
    """Return the names of the iSCSI targets of these disks. A multipath device has none."""
    sessions = [session_of(disk) for disk in disks]
    return {block.attribute(session, "targetname") for session in sessions if session}


def carries_multipath(session: Path) -> bool:
    """Return whether any LUN of a session is a path of multipath, or is about to become one.

    Such a session must not wait, because multipath would fail over only after its time-out.
    """
    return any(
        any(map(block.is_multipath, disk.glob("holders/*"))) or block.is_claimed_by_multipath(disk)
        for disk in disks_of(session)
    )


def disks_of(session: Path) -> list[Path]:
    """Return the LUNs of a session, by their directories in sysfs."""
    return list(session.parent.parent.glob("target*/*/block/*"))


def listed() -> list[str]:
    """Return the names of the disks in LIST."""
    lines = read_or_empty(LIST).removeprefix("\N{BYTE ORDER MARK}").splitlines()
    return [name for line in lines if (name := line.partition("#")[0].strip())]


def original_seconds(file: Path) -> int | None:
    """Return a time-out in sysfs as it was before we raised it; None if it is off, or there is no such file."""
    raised = _recorded().get(file.resolve())
    return raised.before if raised else _seconds(file)


def _seconds(file: Path) -> int | None:
    text = read_or_empty(file)
    return int(text) if text.isdecimal() else None


def _recorded() -> dict[Path, _Raised]:
    """Return the time-outs that we have raised, without those that somebody has changed since."""
    rows = (line.split() for line in read_or_empty(RECORD).splitlines())
    found = {Path(file): _Raised(int(before), int(after)) for file, before, after in rows}
    return {file: raised for file, raised in found.items() if _seconds(file) == raised.after}


def path_timeouts(device: Path) -> list[Path]:
    """Return the files in sysfs with the time-outs of the commands on the iSCSI paths of a device."""
    return [(path / "device/timeout").resolve() for path in block.leaves(device) if session_of(path)]


def _least_values(names: Iterable[str]) -> dict[Path, int]:
    """Return the files in sysfs with the time-outs of these disks, each with the least value that it must have.

    All sessions to a disk count, because its name may lead to another session than the one that is mounted.
    """
    least: dict[Path, int] = {}
    named: set[Path] = set()
    for device in filter(None, map(block.in_sysfs, names)):
        if block.is_multipath(device):
            least |= dict.fromkeys(path_timeouts(device), PATH_COMMAND_SECONDS)
        else:
            named.update(block.leaves(device))
    identifiers = {block.attribute(disk, "device/wwid") for disk in named} - {""}
    for session in map(Path.resolve, SESSIONS.glob("*")):
        disks = disks_of(session)
        is_wanted = any(disk in named or block.attribute(disk, "device/wwid") in identifiers for disk in disks)
        if is_wanted and not carries_multipath(session):
            least[session / "recovery_tmo"] = WAIT_SECONDS
            least |= {(disk / "device/timeout").resolve(): WAIT_SECONDS // COMMAND_ATTEMPTS for disk in disks}
    return least


def _too_short(least: dict[Path, int]) -> dict[Path, _Raised]:
    present = {file: seconds for file in least if (seconds := _seconds(file)) is not None}
    return {file: _Raised(seconds, least[file]) for file, seconds in present.items() if seconds < least[file]}


def is_applied(names: Iterable[str]) -> bool:
    """Return whether `apply` would change nothing, if LIST had these disks."""
    least = _least_values(names)
    return not _too_short(least) and _recorded().keys() <= least.keys()


def apply() -> list[str]:
    """Bring the time-outs into line with LIST. Returns an error for each that could not be raised.

    Raises:
        OSError: RECORD cannot be written.
    """
    least = _least_values(listed())
    recorded = _recorded()
    due = _too_short(least)
    store(RECORD, "".join(f"{file} {it.before} {it.after}\n" for file, it in (recorded | due).items()))
    for file in recorded.keys() - least.keys():
        with suppress(OSError):  # the kernel refuses that while the session is down, as that of a dropped disk may be
            file.write_text(f"{recorded[file].before}\n")
    errors = []
    for file, raised in due.items():
        try:
            file.write_text(f"{raised.after}\n")
        except OSError as error:
            errors.append(f"cannot write {file}, as when the array is away: {error.strerror}")
    return errors


def _ensure_logout() -> None:
    """A session that waits would hold a shutdown for as long, unless the stop of open-iscsi.service logs out.

    That unit is inactive after a login by hand. A stop that is under way is not cancelled.
    """
    with suppress(OSError):
        run_program(("systemctl", "start", "--no-block", "--job-mode=fail", "open-iscsi.service"), 10.0)


def main() -> str | None:
    """Run `apply`, one process at a time, and return what has failed."""
    try:
        RECORD.parent.mkdir(mode=0o700, exist_ok=True)
        fcntl.flock(os.open(RECORD.parent, os.O_RDONLY), fcntl.LOCK_EX)
        if _too_short(_least_values(listed())):
            _ensure_logout()
        return "\n".join(apply()) or None
    except OSError as error:
        return f"cannot write {RECORD}, so no time-out was changed: {error.strerror}"


if __name__ == "__main__":
    sys.exit(main())
