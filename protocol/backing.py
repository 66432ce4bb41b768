"""What a volume is stored on, and when that proves two volumes of one name to be different. Pure.

A snapshot or a clone has the UUID and the lock table of its original. Only the identifiers of the disks tell them
apart. The absence of a proof means nothing: DRBD, a mirror and a virtual disk may be anything.
"""

from collections.abc import Collection, Iterable
from typing import Final, TypeAlias

from protocol.frozen import frozen
from protocol.json_messages import Reader

MAX_DISKS: Final = 64
"""Of one volume. The others are described as one disk without an identifier."""
SameDisks: TypeAlias = Collection[Collection[str]]
"""Sets of identifiers that the operator has declared to name one disk each."""


@frozen
class BackingDisk:
    """A disk under a volume.

    Attributes:
        identifiers: "naa.", "eui." or "uuid.", followed by lower-case hexadecimal digits. Empty if it has none.
        partition: the number of the partition that is used; 0 for the whole disk.
    """

    identifiers: tuple[str, ...] = ()
    partition: int = 0

    def __str__(self) -> str:
        name = self.identifiers[0] if self.identifiers else "a disk without an identifier"
        return f"partition {self.partition} of {name}" if self.partition else name


@frozen
class Backing:
    """What one node has under a volume.

    Attributes:
        device: the name on that node, for display.
        logical_volume: LVM's UUID, if it is on one.
    """

    device: str
    disks: tuple[BackingDisk, ...]
    logical_volume: str = ""


@frozen
class Difference:
    """The proof that two nodes have different volumes.

    Attributes:
        here: the first node's device, with what the second does not have.
        there: the reverse.
        identifiers: the two that differ; empty if the proof is of another kind.
    """

    here: str
    there: str
    identifiers: tuple[str, ...] = ()


def difference(ours: Iterable[Backing], theirs: Collection[Backing], same: SameDisks = ()) -> Difference | None:
    """Return the proof that two nodes have different volumes, if there is one."""
    return next(filter(None, (_difference(one, other, same) for one in ours for other in theirs)), None)


def _difference(one: Backing, other: Backing, same: SameDisks) -> Difference | None:
    # Each must have a disk that the other has not: after lvextend, one node may know of more disks than the other.
    only_here, only_there = _absent(one.disks, other.disks, same), _absent(other.disks, one.disks, same)
    if only_here and only_there:
        here, there = only_here[0], only_there[0]
        pair = _conflict(here, there, same)
        return Difference(f"{one.device} ({here})", f"{other.device} ({there})", pair)
    if one.logical_volume and other.logical_volume not in {"", one.logical_volume}:
        ours, theirs = (f"{each.device} (LV UUID {each.logical_volume})" for each in (one, other))
        return Difference(ours, theirs)
    return None


def _absent(disks: Iterable[BackingDisk], others: Collection[BackingDisk], same: SameDisks) -> list[BackingDisk]:
    """Those of one node's disks that provably are none of another node's."""
    return [disk for disk in disks if others and all(_differ(disk, other, same) for other in others)]


def _differ(one: BackingDisk, other: BackingDisk, same: SameDisks) -> bool:
    if _is_same(one, other, same):
        return bool(one.partition) and other.partition not in {0, one.partition}
    return bool(_conflict(one, other, same))


def _is_same(one: BackingDisk, other: BackingDisk, same: SameDisks) -> bool:
    ours, theirs = set(one.identifiers), set(other.identifiers)
    return bool(ours & theirs) or any(not ours.isdisjoint(names) and not theirs.isdisjoint(names) for names in same)


def _conflict(one: BackingDisk, other: BackingDisk, same: SameDisks) -> tuple[str, ...]:
    """Two identifiers of one kind that differ. An array may show a disk to each node with another kind."""
    if _is_same(one, other, same):
        return ()
    return next(((a, b) for a in one.identifiers for b in other.identifiers if _kind(a) == _kind(b)), ())


def _kind(identifier: str) -> tuple[str, int]:
    """The format of a disk's identifier: its prefix, which for NAA includes the first digit, and its length."""
    return identifier[: 5 if identifier.startswith("naa.") else 4], len(identifier)


from_json: Final = Reader(most=MAX_DISKS + 1)(tuple[Backing, ...])
"""Reads the backings in a message. Unknown fields are ignored."""
