"""Decides whether the start of a unit would undo something that an administrator has done since the boot. Pure.

systemd starts a unit together with every inactive unit that it wants or requires, and stops those that conflict with
any of them. So all of those count. And a unit that the boot wanted only for the sake of another, such as one database
of postgresql.service, is no longer wanted once that other unit has been stopped or disabled.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple


class Unit(NamedTuple):
    """What is known of a unit now.

    Attributes:
        starts: the units that its start would start too, or have triggered.
        conflicts: those that its start would stop.
        wanted_by: those for whose sake the boot has queued it.
        act: what has been done to it since then, such as "has been stopped"; empty if nothing.
        needs: the mounts that it requires, even through units that are active.
    """

    active: bool = False
    starts: frozenset[str] = frozenset()
    conflicts: frozenset[str] = frozenset()
    wanted_by: frozenset[str] = frozenset()
    act: str = ""
    needs: frozenset[str] = frozenset()


def obstacle(name: str, units: Mapping[str, Unit], unusable: Mapping[str, str]) -> str:
    """Why this unit has to be left alone; empty if it may be started.

    Args:
        unusable: by mount unit, why no service may use what is on its mount point.
    """
    if units[name].act:
        return f"it {units[name].act}"
    if wrong := sorted(units[name].needs & unusable.keys()):
        return unusable[wrong[0]]
    for each in _reachable(name, lambda it: () if units[it].active else units[it].starts):
        if each in unusable:
            return unusable[each]
        if units[each].active:
            continue
        if units[each].act:
            return f"it would start {each}, which {units[each].act}"
        if running := sorted(other for other in units[each].conflicts if units[other].active):
            return f"it would stop {running[0]}"
    above = _reachable(name, lambda it: () if units[it].act else units[it].wanted_by)
    if any(not units[each].act and not units[each].wanted_by for each in above):
        return ""
    return next((f"the boot wanted it for {each}, which {units[each].act}" for each in above if units[each].act), "")


def _reachable(first: str, following: Callable[[str], Iterable[str]]) -> list[str]:
    """This unit and all that follow from it, the nearest first."""
    found, seen = [first], {first}
    for each in found:
        new = sorted(set(following(each)) - seen)
        seen.update(new)
        found += new
    return found
