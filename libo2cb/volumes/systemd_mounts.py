"""Observes and starts the units of a boot: its cluster mounts, the services that they need, and those that need them.

A unit that was stopped while it waited looks the same as one whose disk systemd has given up. So each gets a *marker*,
an instance of ocfs2-wanted@.target. systemd passes every stop on to the marker, even that of an inactive unit.
The units that they would start, and those that want them, get one too (dependencies.py).
"""

import os
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping
from pathlib import Path
from typing import Final

from libo2cb import systemd
from libo2cb.volumes import pending
from libo2cb.volumes.dependencies import Unit, obstacle
from libo2cb.volumes.fstab import CLUSTER_UNIT, LVM_UNIT, FstabLine
from libo2cb.volumes.retry import Attempt, Role, Watch

_ACTIVE_AT: Final = "ActiveEnterTimestampMonotonic"
_BEGUN_AT: Final = "InactiveExitTimestampMonotonic"
_COROSYNC, _QDEVICE = "corosync.service", "corosync-qdevice.service"
_PREREQUISITES: Final = frozenset({_COROSYNC, _QDEVICE, "sbd.service"})
"""They give up if an address, a name server or their disk is late."""
_ALL_MOUNTS: Final = "remote-fs.target"
_FIRST_JOBS: Final = pending.FILE.with_name("jobs")
_MAX_UNIT_NAME: Final = 255
_STARTS: Final = ("Wants", "Requires", "BindsTo", "Upholds", "Triggers")
_WANTED_BY: Final = ("WantedBy", "RequiredBy", "BoundBy")
_CONFLICTS: Final = ("Conflicts", "ConflictedBy")
_OF_SYSTEMD: Final = re.compile(r".*\.(device|slice)|-\.mount|(sysinit|basic)\.target|(systemd-fsck|blockdev)@.*")
"""Only systemd starts and stops these. Leaving them out also spares a look at the whole early boot."""
_OWN_UNITS: Final = (Path("/etc/systemd/system"), Path("/run/systemd/system"))


class SystemdMounts:
    """Notes what systemd has queued. Each method raises OSError if systemd does not answer.

    Args:
        volumes: the entries of all cluster volumes, by the names of their units.

    Attributes:
        due: the units to watch. There are none unless the machine or its cluster services are starting.
    """

    def __init__(self, volumes: Mapping[str, FstabLine]) -> None:
        jobs = _start_jobs(systemd.run("systemctl", "list-jobs", "--no-legend", "--full"))
        jobs |= _given_up(_first_jobs() - jobs, volumes.keys())
        mounts = {unit for unit in jobs & volumes.keys() if not volumes[unit].noauto}
        if not mounts or not (CLUSTER_UNIT in jobs or _is_booting()):
            jobs = mounts = set()
        else:
            jobs |= _never_active()
        roots = jobs & {*volumes, _COROSYNC}
        required = _requirements(roots, jobs)
        if _QDEVICE in jobs:  # its start would also start a corosync that has been evicted
            roots.add(_COROSYNC)
            required[_QDEVICE].add(_COROSYNC)
        roles = dict.fromkeys(required.keys() - volumes.keys(), Role.DEPENDENT)
        roles |= dict.fromkeys(jobs & _PREREQUISITES, Role.PREREQUISITE) | dict.fromkeys(mounts, Role.MOUNT)
        self.due = {unit: Watch(role, frozenset(required[unit] & roots)) for unit, role in sorted(roles.items())}
        self._when_queued = systemd.show(roots | roles.keys(), _ACTIVE_AT, _BEGUN_AT)
        # A stop is not passed on through a unit that is inactive, so the markers of a unit's requirements count too.
        for unit in mounts:
            required[unit].update(_volume_groups(unit))
        self._markers = {unit: {*map(_marker, (unit, *required[unit]))} for unit in self._when_queued}
        self._links, self._masked = _enabling_links(), _masked()
        if self.due:  # before the slower search below, since a stop is noticed only from here on
            systemd.run("systemctl", "start", "--", *self._markers_of(self._markers))
        self._wanted_by = _wanted_by([unit for unit, role in roles.items() if role is Role.DEPENDENT], jobs)
        related = {*_explore(roles, _STARTS, lambda it: _related(it, _STARTS)), *self._wanted_by}
        self._marked = {unit for unit in related if len(_marker(unit)) <= _MAX_UNIT_NAME}
        if further := {*map(_marker, self._marked)} - self._markers_of(self._markers):
            systemd.run("systemctl", "start", "--", *further)

    def attempts(self, units: Collection[str]) -> dict[str, Attempt]:
        """For each of these units, whether it is starting, has failed, is active, or was stopped."""
        shown = systemd.show(
            (*units, *self._markers_of(units)), "Job", "ActiveState", "LoadState", _ACTIVE_AT, _BEGUN_AT
        )
        return {unit: self._attempt(unit, shown) for unit in units}

    def obstacles(self, names: Collection[str], unusable: Mapping[str, str]) -> dict[str, str]:
        """Why each of these units has to be left alone now, if it has. `unusable` is that of `obstacle`."""
        state = ("Job", "ActiveState", "LoadState", "StopWhenUnneeded", *_STARTS, *_CONFLICTS)
        shown = _explore(names, state, lambda it: () if _is_active(it) else _related(it, _STARTS))
        others = {each for unit in shown.values() for each in _related(unit, _CONFLICTS)} | self._wanted_by.keys()
        shown |= systemd.show(others - shown.keys(), *state)
        acts = self._acts(shown)
        units = {
            name: Unit(
                _is_active(unit),
                _related(unit, _STARTS),
                _related(unit, _CONFLICTS),
                self._wanted_by.get(name, frozenset()),
                acts.get(name, ""),
                self.due.get(name, Watch()).needs,
            )
            for name, unit in shown.items()
        }
        # That target is started without its dependencies.
        found = {name: obstacle(name, units, unusable) for name in names if name != _ALL_MOUNTS or name in acts}
        return {name: why for name, why in found.items() if why}

    def _acts(self, shown: Mapping[str, Mapping[str, str]]) -> dict[str, str]:
        """What has been done to these units since the boot. The files are read, since systemd may not have done so."""
        loaded = {name: it for name, it in shown.items() if it["LoadState"] == "loaded"}
        idle = {name for name, it in loaded.items() if not _is_active(it) and it["StopWhenUnneeded"] != "yes"}
        markers = systemd.show([*map(_marker, idle & self._marked)], "Job", "ActiveState")
        acts = dict.fromkeys(idle - self._marked, "was no part of the boot, and may have been stopped")
        acts |= {name: "has been stopped" for name in idle & self._marked if _has_ended(markers[_marker(name)])}
        acts |= {name: "has been disabled" for _, name in self._links - _enabling_links()}
        return acts | dict.fromkeys(_masked() - self._masked, "has been masked")

    def start(self, units: Collection[str]) -> None:
        """Queue them in one transaction, so that they start in their order. No stop that is under way is cancelled."""
        if _ALL_MOUNTS in units:  # it also wants the mounts that have been stopped
            systemd.run("systemctl", "start", "--no-block", "--job-mode=ignore-requirements", _ALL_MOUNTS)
        if wants := [f"--property=Wants={_quoted(unit)}" for unit in units if unit != _ALL_MOUNTS]:
            systemd.run(
                "systemd-run", "--no-block", "--collect", "--description=Repeat a part of the boot", *wants, "true"
            )

    def _markers_of(self, units: Iterable[str]) -> set[str]:
        return {marker for unit in units for marker in self._markers[unit]}

    def _attempt(self, name: str, shown: Mapping[str, Mapping[str, str]]) -> Attempt:
        unit, markers = shown[name], (shown[marker] for marker in self._markers[name])
        if _is_active(unit):
            return Attempt.ACTIVE
        if unit["LoadState"] != "loaded" or any(map(_has_ended, markers)):
            return Attempt.ENDED
        if unit["Job"] or unit["ActiveState"] not in {"inactive", "failed"}:
            return Attempt.UNDER_WAY
        # A service that has run and failed has not done so for lack of its volume.
        success = _BEGUN_AT if name in self.due and self.due[name].role is Role.DEPENDENT else _ACTIVE_AT
        return Attempt.FAILED if unit[success] == self._when_queued[name][success] else Attempt.ENDED


def started_since(times: Mapping[str, float], seconds: float) -> set[str]:
    """The units that have been started after their time of the monotonic clock. Raises OSError after `seconds`."""
    shown = systemd.show(times, _BEGUN_AT, seconds=seconds)
    return {unit for unit, at in times.items() if int(shown[unit][_BEGUN_AT]) > at * 1e6}


def _is_active(unit: Mapping[str, str]) -> bool:
    return unit["ActiveState"] == "active" and not unit["Job"]


def _has_ended(marker: Mapping[str, str]) -> bool:
    return marker["ActiveState"] != "active" and not marker["Job"]


def _related(unit: Mapping[str, str], kinds: Iterable[str]) -> frozenset[str]:
    named = _named({kind: unit.get(kind, "") for kind in kinds})
    return frozenset(name for name in named if not _OF_SYSTEMD.fullmatch(name))


def _explore(
    first: Iterable[str], names: Collection[str], following: Callable[[Mapping[str, str]], Iterable[str]]
) -> dict[str, dict[str, str]]:
    """The properties of these units, and of all that follow from them."""
    shown: dict[str, dict[str, str]] = {}
    latest = set(first)
    while latest:
        shown |= systemd.show(latest, *names)
        latest = {each for name in latest for each in following(shown[name])} - shown.keys()
    return shown


def _wanted_by(services: Collection[str], jobs: set[str]) -> dict[str, frozenset[str]]:
    """For these services and the units above them, the units of this boot that have pulled each in."""
    shown = _explore(services, (*_WANTED_BY, _BEGUN_AT), lambda it: _related(it, _WANTED_BY))
    of_the_boot = {name for name, unit in shown.items() if name in jobs or unit[_BEGUN_AT] != "0"}
    return {name: _related(shown[name], _WANTED_BY) & of_the_boot for name in of_the_boot}


def _enabling_links() -> set[tuple[Path, str]]:
    """The directory and the unit of each link that `systemctl disable` would remove, also for an init script."""
    patterns = ("*.wants/*", "*.requires/*", "*.upholds/*")
    links = {(it.parent, it.name) for root in _OWN_UNITS for pattern in patterns for it in root.glob(pattern)}
    return links | {(it.parent, f"{it.name[3:]}.service") for it in Path("/etc").glob("rc[2-5].d/S??*")}


def _masked() -> set[str]:
    """A unit's file may be a link into a frozen volume, so no link is followed."""
    links = (it for root in _OWN_UNITS for it in root.glob("*") if it.is_symlink())
    return {it.name for it in links if it.readlink() == Path(os.devnull)}


def _marker(unit: str) -> str:
    return f"ocfs2-wanted@{unit}.target"


def _requirements(roots: set[str], among: set[str]) -> defaultdict[str, set[str]]:
    """For each unit that requires a root, even indirectly, those roots and the units in between."""
    shown = _explore(roots, ("RequiredBy", "BoundBy"), lambda it: _named(it) & among)
    required_by = {name: _named(unit) & among for name, unit in shown.items()}
    found: defaultdict[str, set[str]] = defaultdict(set)
    for name, direct in required_by.items():
        ahead = list(direct)
        while ahead:
            if (unit := ahead.pop()) != name and name not in found[unit]:
                found[unit].add(name)
                ahead += required_by[unit]
    return found


def _volume_groups(mount: str) -> Iterable[str]:
    return filter(LVM_UNIT.fullmatch, _named(systemd.show([mount], "Requires")[mount]))


def _named(properties: Mapping[str, str]) -> set[str]:
    return {name.strip('"').replace("\\\\", "\\") for each in properties.values() for name in each.split()}


def _quoted(unit: str) -> str:
    return unit.replace("\\", "\\\\")


def _never_active() -> set[str]:
    """The prerequisites that the boot has asked for in vain. They can fail before this program has started."""
    shown = systemd.show(_PREREQUISITES, "UnitFileState", "ActiveState", _ACTIVE_AT)
    asked = (name for name, it in shown.items() if it["UnitFileState"] == "enabled" or it["ActiveState"] == "failed")
    return {name for name in asked if shown[name][_ACTIVE_AT] == "0"}


def _is_booting() -> bool:
    return systemd.run("systemctl", "show", "--value", "--property=SystemState").strip() in {"initializing", "starting"}


def _given_up(ended: set[str], volumes: Collection[str]) -> set[str]:
    """Of the units whose jobs have already ended, the boot's mounts that have failed, and the units never tried.

    Outside a boot it is more likely an administrator who has ended a job.
    """
    if ended.isdisjoint(volumes) or not _is_booting():
        return set()
    shown = systemd.show(ended, _ACTIVE_AT, _BEGUN_AT)
    return {name for name, unit in shown.items() if unit[_ACTIVE_AT if name in volumes else _BEGUN_AT] == "0"}


def _first_jobs() -> set[str]:
    """The units that were queued when this service began. Its unit lists them before it starts this program."""
    try:
        return _start_jobs(_FIRST_JOBS.read_text())
    except FileNotFoundError:
        return set()


def _start_jobs(listing: str) -> set[str]:
    rows = (row for row in map(str.split, listing.splitlines()) if row[2:3] in (["start"], ["restart"]))
    return {row[1] for row in rows if len(_marker(row[1])) <= _MAX_UNIT_NAME}
