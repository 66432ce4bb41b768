"""Observes and repeats the mounts that systemd is about to make."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

from libo2cb.programs import run_program
from libo2cb.volumes.fstab import CLUSTER_UNIT
from libo2cb.volumes.retry import Attempt

_SECONDS: Final = 120.0
_MOUNTED_AT: Final = "ActiveEnterTimestampMonotonic"
_BEGUN_AT: Final = "InactiveExitTimestampMonotonic"


class SystemdMounts:
    """Mounts by their mount points. Each method raises OSError if systemd does not answer.

    Args:
        wait: a command that ends when the cluster has recovered.

    Attributes:
        due: those of the given mount points for which a start was queued.
    """

    def __init__(self, points: Collection[str], wait: Sequence[str]) -> None:
        self._wait = wait
        jobs = _start_jobs()
        shown = dict(zip(points, _show(points, "Id", _MOUNTED_AT, _BEGUN_AT), strict=True))
        self._when_queued = {point: unit for point, unit in shown.items() if unit["Id"] in jobs}
        self._queued_with = dict.fromkeys(self._when_queued, jobs)
        self._seen = dict(self._when_queued)
        self.due = list(self._when_queued)

    def attempts(self, points: Collection[str]) -> dict[str, Attempt]:
        """Where each stands."""
        jobs, found = _start_jobs(), {}
        shown = _show(points, "Id", "Job", "ActiveState", "Result", _MOUNTED_AT, _BEGUN_AT)
        for point, unit in zip(points, shown, strict=True):
            found[point], self._seen[point] = _attempt(unit, self._when_queued[point]), unit
            if unit["Id"] in jobs:
                self._queued_with[point] = jobs
        return found

    def repeat(self, points: Collection[str], pause: float = 0.0) -> None:
        """Queue them again, with the units that have failed for lack of them.

        They wait in systemd's queue for the pause and for the cluster, so that `systemctl stop` can cancel them.
        """
        units = [self._when_queued[point]["Id"] for point in points]
        settings = ("Type=oneshot", f"PartOf={CLUSTER_UNIT}", *(f"Before={_quoted(unit)}" for unit in units))
        gate = ("--description=Wait until the cluster admits mounts again", *(f"--property={it}" for it in settings))
        waiting = _dependents(units, {unit for point in points for unit in self._queued_with[point]})
        _run("systemd-run", "--no-block", "--collect", *gate, *self._wait, f"{pause:g}")
        # With the default mode, this would cancel a stop of corosync that is under way.
        _run("systemctl", "start", "--no-block", "--job-mode=fail", "--", *units, *waiting)
        self._when_queued |= {point: self._seen[point] for point in points}


def _attempt(unit: Mapping[str, str], when_queued: Mapping[str, str]) -> Attempt:
    if unit[_MOUNTED_AT] != when_queued[_MOUNTED_AT]:
        return Attempt.ENDED
    if unit["ActiveState"] in {"activating", "deactivating"}:
        return Attempt.RUNNING
    if unit["Job"]:
        return Attempt.QUEUED
    # A mount that was stopped while it ran has the result "signal". One that was stopped in the queue has not begun,
    # and still shows its previous failure.
    failed = unit["ActiveState"] == "failed" and unit["Result"] in {"exit-code", "timeout"}
    return Attempt.FAILED if failed and unit[_BEGUN_AT] != when_queued[_BEGUN_AT] else Attempt.ENDED


def _dependents(units: Iterable[str], among: set[str]) -> list[str]:
    found: set[str] = set()
    latest = set(units)
    while latest:
        lists = (each for unit in _show(latest, "RequiredBy", "BoundBy") for each in unit.values())
        named = {name.strip('"').replace("\\\\", "\\") for each in lists for name in each.split()}
        latest = named & among - found
        found |= latest
    return sorted(found)


def _quoted(unit: str) -> str:
    return unit.replace("\\", "\\\\")


def _start_jobs() -> set[str]:
    rows = map(str.split, _run("systemctl", "list-jobs", "--no-legend", "--full").splitlines())
    return {row[1] for row in rows if row[2:3] in (["start"], ["restart"])}


def _show(units: Collection[str], *names: str) -> list[dict[str, str]]:
    text = _run("systemctl", "show", "--all", f"--property={','.join(names)}", "--", *units) if units else ""
    return [dict(line.split("=", 1) for line in block.splitlines()) for block in text.split("\n\n") if block]


def _run(*command: str) -> str:
    done = run_program(command, _SECONDS)
    if done.code:
        raise OSError(f"{command[0]}: {done.stderr.strip()}")
    return done.stdout
