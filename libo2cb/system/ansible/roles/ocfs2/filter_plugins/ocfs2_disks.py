"""Finds reasons why the role must not touch the disks. Pure.

Such a reason stops `fence setup` and `setup volume`, but no installation or update.

Ansible loads this file by itself. Disks are compared as in protocol/backing.py: only a proof counts as a difference.
"""

import json
import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import chain, combinations
from typing import Any, Final

Object = dict[str, Any]
Identifiers = Sequence[str]
"""The world-wide identifiers of one disk."""
_USE_WWID: Final = (
    "Name it by its link in /dev/disk/by-id, which for multipath is dm-uuid-mpath-WWID. If the array shows one disk"
    " with different identifiers, set cluster.same_disks as in docs/copies.md"
)


class Disks:
    """What the hosts that have answered know of the inventory's disks."""

    def __init__(self, surveys: Mapping[str, Object]) -> None:
        self._surveys = surveys
        self._declared_same = [set(names) for survey in surveys.values() for names in survey["same_disks"]]

    def objection(self) -> str:
        """Return the first reason not to touch the disks; empty if there is none."""
        return next(chain(self._missing(), self._unequal_volumes(), self._unequal_fence_disks(), self._used()), "")

    def _missing(self) -> Iterator[str]:
        for host, survey in self._surveys.items():
            for path in survey["wanted"]["disks"]:
                if path not in survey["disks"]:
                    do = "correct the name, connect the disk, or set ocfs2_diskless there"
                    yield f"{host} does not see {path}: {do}"

    def _unequal_volumes(self) -> Iterator[str]:
        for host, other in combinations(self._surveys, 2):
            volumes = self._surveys[other]["volumes"]
            for point, ours in self._surveys[host]["volumes"].items():
                theirs = volumes.get(point)
                if theirs and (proof := self._volume_difference(ours, theirs)):
                    what = f"{point} would be on different disks: {proof[0]} on {host}, and {proof[1]} on {other}"
                    yield f"{what}. {_USE_WWID}"

    def _unequal_fence_disks(self) -> Iterator[str]:
        units = {
            host: [unit for disk in survey["disks"].values() for unit in disk["units"]]
            for host, survey in self._surveys.items()
        }
        for host, other in combinations(units, 2):
            if proof := self._difference(units[host], units[other]):
                what = f"one of ocfs2_disks is {proof[0]} on {host}, but {proof[1]} on {other}"
                yield f"{what}. {_USE_WWID}"

    def _used(self) -> Iterator[str]:
        for host, survey in self._surveys.items():
            for path, disk in survey["disks"].items():
                if self._is_fence_disk(path, disk):
                    continue
                if disk["keys"] or disk["signatures"]:
                    has = f"holds {' and '.join(disk['signatures'])}" if disk["signatures"] else "has reservation keys"
                    command = shlex.join(("ocfs2_ctl", "fence", "setup", disk["kind"], path))
                    yield (
                        f"{path} {has}, and no host of this run fences with it. A reservation would keep any other"
                        " machine from writing to it, so check its name. To adopt it for this cluster, run"
                        f" `{command}` by hand on {host}, and then this again"
                    )
                elif disk["keys"] is None or disk["signatures"] is None:
                    do = "check the connection, and whether it supports persistent reservations"
                    yield f"{host} cannot read {path} or its keys: {do}"

    def _is_fence_disk(self, path: str, disk: Object) -> bool:
        """Return whether some host fences with a disk already. Its name counts only if no identifier contradicts it."""
        taken = [
            (name, it) for survey in self._surveys.values() for name, it in survey["disks"].items() if it["fences"]
        ]
        if any(name == path and not self._difference(disk["units"], it["units"]) for name, it in taken):
            return True
        units = [unit for _, it in taken for unit in it["units"]]
        return all(any(self._is_same(ours, theirs) for theirs in units) for ours in disk["units"])

    def _volume_difference(self, ours: Object, theirs: Object) -> tuple[str, str] | None:
        if ours["part"] and theirs["part"] and ours["part"] != theirs["part"]:
            return ours["part"], theirs["part"]
        return self._difference(ours["units"], theirs["units"])

    def _difference(self, ours: Sequence[Identifiers], theirs: Sequence[Identifiers]) -> tuple[str, str] | None:
        """Return a disk of each side that the other side lacks; None unless both sides have such a disk.

        A further disk on one side proves nothing: after lvextend, one host may know of more disks than the other.
        """
        only_ours = [one[0] for one in ours if theirs and all(self._differ(one, other) for other in theirs)]
        only_theirs = [one[0] for one in theirs if ours and all(self._differ(one, other) for other in ours)]
        return (only_ours[0], only_theirs[0]) if only_ours and only_theirs else None

    def _is_same(self, one: Identifiers, other: Identifiers) -> bool:
        return any(names & {*one} and names & {*other} for names in ({*one}, *self._declared_same))

    def _differ(self, one: Identifiers, other: Identifiers) -> bool:
        are_comparable = not {*map(_format, one)}.isdisjoint(map(_format, other))
        return are_comparable and not self._is_same(one, other)


def _format(identifier: str) -> tuple[str, int]:
    """Return the format of an identifier: its prefix and its length. For NAA, the prefix includes the first digit.

    An array may show a disk to each host in another format, so only identifiers of one format can be compared.
    """
    return identifier[: 5 if identifier.startswith("naa.") else 4], len(identifier)


def disk_objection(hosts: Sequence[str], hostvars: Mapping[str, Any]) -> str:
    """Return why these hosts must set up neither fencing nor volumes; empty if they may. Each needs `ocfs2_survey`."""
    return Disks({host: json.loads(hostvars[host]["ocfs2_survey"]["stdout"]) for host in sorted(hosts)}).objection()


class FilterModule:
    """The class through which Ansible finds the filters of this file."""

    def filters(self) -> dict[str, Callable[..., object]]:
        """Return the filters, by name."""
        return {"ocfs2_disk_objection": disk_objection}
