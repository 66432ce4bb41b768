"""The first steps of a lockspace's recovery, in which its members agree on their slots. Pure.

The simulation calls these beside those of the sandbox's model, because only it knows when all members have got that
far. Each returns the next state of the lockspace, and what the kernel logs of it.
"""

from collections.abc import Collection
from typing import TypeAlias

from libo2cb.sandbox.kernel.dlm.model import UnsafeCall
from libo2cb.sandbox.kernel.dlm.parts import Fate, SlotTable, Space
from protocol.frozen import replace

Step: TypeAlias = tuple[Space, list[str]]


def change_members(space: Space, staying: Collection[int], added: Collection[int]) -> Step:
    """Take a START: tell GFS2 the slot of each member that has failed or withdrawn.

    Raises:
        UnsafeCall: such a slot is erased.
    """
    slots = space.slots or SlotTable()
    dirty = {*space.to_replay, *(member.number for member in space.members if member.fate is not Fate.WELL)}
    if slots.erased and dirty.intersection(slots.assigned).difference(staying):
        raise UnsafeCall("GFS2 skips the journal of a member whose slot is erased", None)
    slots = replace(slots, assigned=slots.assigned.intersection(staying), status=0)
    return replace(space, slots=slots, to_replay=()), ["dlm_recover 1", *(f"add member {n}" for n in sorted(added))]


def erase(space: Space) -> Step:
    """Begin the exchange, once every member's kernel has answered a first request."""
    return replace(space, slots=replace(space.slots or SlotTable(), erased=True, status=1)), []


def assign(space: Space) -> Step:
    """End the exchange, once all members have started."""
    members = frozenset(member.number for member in space.members)
    return replace(space, slots=SlotTable(members)), [f"generation 1 slots {len(members)}"]


def interrupt(space: Space) -> Step:
    """Take a STOP."""
    if space.slots is None or space.slots.status is None:
        return space, []
    function = "dlm_recover_members_wait" if space.slots.status else "dlm_recover_members"
    return replace(space, slots=replace(space.slots, status=None)), [f"{function} error -4"]
