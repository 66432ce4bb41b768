"""Observes and starts the units of a boot: its cluster mounts, the services that they need, and those that need them.

A unit that was stopped while it waited looks the same as one whose disk systemd has given up. So each gets a *marker*,
an instance of ocfs2-wanted@.target. systemd passes every stop on to the marker, even that of an inactive unit.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from typing import Final

from libo2cb.programs import run_program
from libo2cb.volumes.fstab import CLUSTER_UNIT, LVM_UNIT, FstabLine
from libo2cb.volumes.retry import Attempt, Role, Watch

_SECONDS: Final = 120.0
_ACTIVE_AT: Final = "ActiveEnterTimestampMonotonic"
_BEGUN_AT: Final = "InactiveExitTimestampMonotonic"
_COROSYNC, _QDEVICE = "corosync.service", "corosync-qdevice.service"
_PREREQUISITES: Final = frozenset({_COROSYNC, _QDEVICE, "sbd.service"})
"""They give up if an address, a name server or their disk is late."""
_ALL_MOUNTS: Final = "remote-fs.target"
_MAX_UNIT_NAME: Final = 255


class SystemdMounts:
    """Notes what systemd has queued. Each method raises OSError if systemd does not answer.

    Args:
        volumes: the entries of all cluster volumes, by the names of their units.

    Attributes:
        due: the units to watch. There are none unless the machine or its cluster services are starting.
    """

    def __init__(self, volumes: Mapping[str, FstabLine]) -> None:
        jobs = {unit for unit in _start_jobs() if len(_marker(unit)) <= _MAX_UNIT_NAME}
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
        self._when_queued = _show(roots | roles.keys(), _ACTIVE_AT, _BEGUN_AT)
        # A stop is not passed on through a unit that is inactive, so the markers of a unit's requirements count too.
        for unit in mounts:
            required[unit].update(_volume_groups(unit))
        self._markers = {unit: {*map(_marker, (unit, *required[unit]))} for unit in self._when_queued}
        if self.due:
            _run("systemctl", "start", "--", *self._markers_of(self._markers))

    def attempts(self, units: Collection[str]) -> dict[str, Attempt]:
        """For each of these units, whether it is starting, has failed, is active, or was stopped."""
        shown = _show((*units, *self._markers_of(units)), "Job", "ActiveState", "LoadState", _ACTIVE_AT, _BEGUN_AT)
        return {unit: self._attempt(unit, shown) for unit in units}

    def start(self, units: Collection[str]) -> None:
        """Queue them in one transaction, so that they start in their order. No stop that is under way is cancelled."""
        if _ALL_MOUNTS in units:  # it also wants the mounts that have been stopped
            _run("systemctl", "start", "--no-block", "--job-mode=ignore-requirements", _ALL_MOUNTS)
        if wants := [f"--property=Wants={_quoted(unit)}" for unit in units if unit != _ALL_MOUNTS]:
            _run("systemd-run", "--no-block", "--collect", "--description=Repeat a part of the boot", *wants, "true")

    def _markers_of(self, units: Iterable[str]) -> set[str]:
        return {marker for unit in units for marker in self._markers[unit]}

    def _attempt(self, name: str, shown: Mapping[str, Mapping[str, str]]) -> Attempt:
        unit, markers = shown[name], (shown[marker] for marker in self._markers[name])
        if unit["ActiveState"] == "active" and not unit["Job"]:
            return Attempt.ACTIVE
        if unit["LoadState"] != "loaded" or any(it["ActiveState"] != "active" and not it["Job"] for it in markers):
            return Attempt.ENDED
        if unit["Job"] or unit["ActiveState"] not in {"inactive", "failed"}:
            return Attempt.UNDER_WAY
        # A service that has run and failed has not done so for lack of its volume.
        success = _BEGUN_AT if name in self.due and self.due[name].role is Role.DEPENDENT else _ACTIVE_AT
        return Attempt.FAILED if unit[success] == self._when_queued[name][success] else Attempt.ENDED


def _marker(unit: str) -> str:
    return f"ocfs2-wanted@{unit}.target"


def _requirements(roots: set[str], among: set[str]) -> defaultdict[str, set[str]]:
    """For each unit that requires a root, even indirectly, those roots and the units in between."""
    required_by: dict[str, set[str]] = {}
    latest = roots
    while latest:
        required_by |= {name: _named(unit) & among for name, unit in _show(latest, "RequiredBy", "BoundBy").items()}
        latest = {each for name in latest for each in required_by[name]} - required_by.keys()
    found: defaultdict[str, set[str]] = defaultdict(set)
    for name, direct in required_by.items():
        ahead = list(direct)
        while ahead:
            if (unit := ahead.pop()) != name and name not in found[unit]:
                found[unit].add(name)
                ahead += required_by[unit]
    return found


def _volume_groups(mount: str) -> Iterable[str]:
    return filter(LVM_UNIT.fullmatch, _named(_show([mount], "Requires")[mount]))


def _named(properties: Mapping[str, str]) -> set[str]:
    return {name.strip('"').replace("\\\\", "\\") for each in properties.values() for name in each.split()}


def _quoted(unit: str) -> str:
    return unit.replace("\\", "\\\\")


def _never_active() -> set[str]:
    """The prerequisites that the boot has asked for in vain. They can fail before this program has started."""
    shown = _show(_PREREQUISITES, "UnitFileState", "ActiveState", _ACTIVE_AT)
    asked = (name for name, it in shown.items() if it["UnitFileState"] == "enabled" or it["ActiveState"] == "failed")
    return {name for name in asked if shown[name][_ACTIVE_AT] == "0"}


def _is_booting() -> bool:
    return _run("systemctl", "show", "--value", "--property=SystemState").strip() in {"initializing", "starting"}


def _start_jobs() -> set[str]:
    rows = map(str.split, _run("systemctl", "list-jobs", "--no-legend", "--full").splitlines())
    return {row[1] for row in rows if row[2:3] in (["start"], ["restart"])}


def _show(units: Collection[str], *names: str) -> dict[str, dict[str, str]]:
    text = _run("systemctl", "show", "--all", f"--property={','.join(names)}", "--", *units) if units else ""
    shown = (dict(line.split("=", 1) for line in block.splitlines()) for block in text.split("\n\n") if block)
    return dict(zip(units, shown, strict=True))


def _run(*command: str) -> str:
    done = run_program(command, _SECONDS)
    if done.code:
        raise OSError(f"{command[0]}: {done.stderr.strip()}")
    return done.stdout
