"""Plans how I/O to SCSI disks waits while all their paths are down. OCFS2 panics at the first error of its journal.

Some disks must not begin to wait: see `reservations.must_not_wait`, whose result is called `obstacles` here. A wait
that is in force stays.
"""

import re
import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.config import system_files
from libo2cb.ctl.setup.changes import Change, Command, edit_file
from libo2cb.fence.scsi import iscsi_wait, multipath
from libo2cb.fence.scsi.iscsi_wait import WAIT_SECONDS
from libo2cb.kernel.disks import block
from libo2cb.programs import run_program
from protocol.frozen import EMPTY, FrozenMap, frozen

ISCSID_CONF: Final = Path("/etc/iscsi/iscsid.conf")
HEADER: Final = "# Written by ocfs2_ctl fence setup scsi.\n"
_WAITS: Final = f"waits for {WAIT_SECONDS // 60} minutes while the array is away"
_REPLACEMENT_TIMEOUT: Final = re.compile(r"(?m)^\s*node\.session\.timeo\.replacement_timeout\s*=\s*(-?\d{1,10})")


@frozen
class Waiting:
    """The disks whose I/O we make wait.

    Attributes:
        retries: no_path_retry of the multipath devices, by their WWIDs.
        iscsi: the names of the disks for `iscsi_wait.LIST`.
        notes: what to tell the operator, also about the disks that are left alone.
    """

    retries: FrozenMap[str, str] = EMPTY
    iscsi: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()


def on_multipath(
    units: Mapping[str, Path], our_file: Path, their_files: Sequence[Path], timeout: float, obstacles: Mapping[str, str]
) -> Waiting:
    """Decide which of these multipath devices will wait. `units` maps their names to their directories in sysfs.

    Raises:
        DeviceError: multipathd does not answer.
    """
    queueing = multipath.queueing(timeout)
    ours = retries_in(our_file)
    theirs = {wwid: (file, value) for file in their_files for wwid, value in retries_in(file).items()}
    # A disk that has waited with one path keeps doing so after its change to multipath.
    listed = _listed_units()
    retries = {}
    notes = []
    for name, unit in units.items():
        wwid = multipath.wwid(unit)
        seconds = queueing.seconds.get(wwid, 0)
        may_wait = name not in obstacles or wwid in ours or unit in listed
        if wwid in theirs:
            file, value = theirs[wwid]
            notes.append(f"{name} keeps no_path_retry {value}, which {file} sets for it")
        elif seconds >= WAIT_SECONDS:
            if wwid in ours:
                retries[wwid] = ours[wwid]
        elif may_wait:
            retries[wwid] = str(queueing.retries_for(WAIT_SECONDS))
            notes.append(f"I/O to {name} {_WAITS}")
        else:
            notes.append(does_not_wait(name, obstacles[name]))
    return Waiting(retries=FrozenMap(retries), notes=tuple(notes))


def outlasting_stalls(waiting: Waiting, units: Mapping[str, Path]) -> Waiting:
    """Also give the commands on the iSCSI paths of these multipath devices more time. Their loss resets the node."""
    seconds = iscsi_wait.PATH_COMMAND_SECONDS
    names, notes = [], []
    for name in sorted(units):
        if iscsi_wait.path_timeouts(units[name]):
            names.append(name)
            notes.append(f"Commands to {name} get {seconds} s, so that a slow array does not seem gone")
    return Waiting(waiting.retries, tuple(names), (*waiting.notes, *notes))


def on_single_paths(units: Mapping[str, Path], timeout: float, obstacles: Mapping[str, str]) -> Waiting:
    """Decide which of these disks without multipath will wait.

    Only iSCSI disks can, and the setting holds for all disks of a target.
    """
    notes = []
    targets: dict[str, dict[str, Path]] = {}
    for name, unit in units.items():
        if (session := iscsi_wait.session_of(unit)) is None:
            continue
        target = block.attribute(session, "targetname")
        if iscsi_wait.carries_multipath(session):
            why = "its iSCSI session also carries a path of multipath"
            notes.append(f"WARNING: I/O to {name} cannot wait for the array, because {why}. Put it on multipath too")
        elif (seconds := _own_shorter_timeout(session, timeout)) is not None:
            notes.append(f"{name} keeps the replacement_timeout of {seconds} s that is set for its target, {target}")
        else:
            targets.setdefault(target, {})[name] = unit

    waiting_already = iscsi_wait.targets_of(_listed_units())
    waiting = {}
    for target, disks in targets.items():
        held_back = [name for name in disks if name in obstacles]
        if target in waiting_already or not held_back:
            waiting.update(disks)
            notes.append(f"I/O {_WAITS}. That holds for all LUNs of the target {target}")
        else:
            notes += [does_not_wait(name, obstacles[name]) for name in held_back]
    return Waiting(iscsi=tuple(sorted(waiting)), notes=tuple(notes))


def does_not_wait(name: str, obstacle: str) -> str:
    """Return the note for a disk that is not made to wait."""
    return f"I/O to {name} will not wait for the array, so a short outage can crash this node: {obstacle}"


def _listed_units() -> set[Path]:
    """Return the disks that have been set up to wait in `iscsi_wait.LIST`, by their directories in sysfs."""
    units = set()
    for name in iscsi_wait.listed():
        if device := block.in_sysfs(name):
            units.update(multipath.units(device))
    return units


def _own_shorter_timeout(session: Path, timeout: float) -> int | None:
    """Return the time-out in open-iscsi's record of a session, if it is shorter than ours and is not the default."""
    defaults = {iscsi_wait.DEFAULT_SECONDS, *map(int, _REPLACEMENT_TIMEOUT.findall(system_files.read(ISCSID_CONF)))}
    with suppress(OSError):
        record = run_program(("iscsiadm", "-m", "session", "-r", session.name.removeprefix("session")), timeout).stdout
        for seconds in map(int, _REPLACEMENT_TIMEOUT.findall(record)):
            if 0 <= seconds < WAIT_SECONDS and seconds not in defaults:
                return seconds
    return None


def without(names: Collection[str], our_file: Path) -> Waiting:
    """Return the disks that are set up to wait now, except the named ones, which need not exist any more."""
    wwids = {Path(name).name.removeprefix(f"dm-uuid-{block.MULTIPATH_PREFIX}") for name in names}
    wwids.update(map(multipath.wwid, filter(None, map(block.in_sysfs, names))))
    retries = {wwid: value for wwid, value in retries_in(our_file).items() if wwid not in wwids}
    files = {Path(name).resolve() for name in names}
    return Waiting(FrozenMap(retries), tuple(name for name in iscsi_wait.listed() if Path(name).resolve() not in files))


def retries_in(file: Path) -> dict[str, str]:
    """Return the no_path_retry that a file of multipath sets for single devices, by their WWIDs."""
    return {it.wwid: it.value for it in multipath.settings(system_files.read(file), "no_path_retry") if it.wwid}


def multipath_section(retries: Mapping[str, str]) -> str:
    """Return the section of multipath's configuration that sets no_path_retry for these WWIDs."""
    entry = '    multipath {{\n        wwid "{}"\n        no_path_retry {}\n    }}\n'
    entries = "".join(entry.format(*each) for each in sorted(retries.items()))
    return f"multipaths {{\n{entries}}}\n" if entries else ""


def iscsi_changes(names: Sequence[str]) -> Iterator[Change]:
    """Yield the changes after which exactly these disks wait, now and after each login."""
    if names:
        text = f"{HEADER}# I/O to the iSCSI targets of these disks {_WAITS}.\n"
        yield edit_file(iscsi_wait.LIST, lambda _: text + "".join(f"{name}\n" for name in names))
    elif iscsi_wait.LIST.exists():
        yield Command("No iSCSI session has to wait for the array any more", ("rm", str(iscsi_wait.LIST)))
    if not iscsi_wait.is_applied(names):
        yield Command("Set the time-outs of the running sessions", (sys.executable, "-I", "-m", iscsi_wait.__name__))
