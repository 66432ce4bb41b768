"""A node joins a filesystem's lockspace only if the members have no provably other disk under it. Pure.

A has a volume mounted, and B mounts its snapshot. Both have one lockspace, so the size of a file in the copy travels to
A in a lock's value block, and A writes it to the original.

The comparison is part of a join's LOCK phase. Each member reads its disks, and sends them with its HaveLock. The joiner
sends its own HaveLock last, or gives up; nothing has been stopped for it until then. So it inherits that phase's rules:

- Joins take turns. Of two nodes that mount at the same moment, the second finds the first among the members.
- The phase does not begin while a member's daemon is down, and begins anew when one is restarted.
- An older daemon ignores the disks, and sends none.

A plugin does the reading (plugins/backing), and always answers within a few seconds. Without it nothing is compared.
"""

from errno import EAGAIN, ENOTUNIQ

from libo2cb.volumes import copies
from ocfs2_controld.core.events import BackingsRead
from ocfs2_controld.core.filesystem import Usage
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.drivers.dlm import lockspaces
from ocfs2_controld.drivers.dlm.state import Reading, dlm_state, update
from protocol.backing import difference
from protocol.frozen import EMPTY, FrozenMap, replace
from protocol.group import Group, HaveLock, Phase
from protocol.identity import Life


def offered(s: Step, *, reads: bool) -> None:
    """The plugin has started or failed."""
    s.dirty.update(dlm_state(s.state).readings)
    update(s.state, reads_backings=reads, readings=EMPTY)


def was_read(s: Step, event: BackingsRead) -> None:
    """Take the plugin's answer, unless it belongs to an earlier join."""
    readings = dlm_state(s.state).readings
    if (reading := readings.get(event.fs)) is not None and reading.asked_at == event.asked_at:
        update(s.state, readings=readings.put(event.fs, replace(reading, backings=event.backings)))
        s.dirty.add(event.fs)


def member_answered(s: Step, node: int, message: HaveLock) -> None:
    """Keep what a member has sent for this node's join."""
    own = dlm_state(s.state)
    if own.reads_backings and own.join is not None and (own.join.fs, s.state.me) == (message.fs, message.joiner):
        update(s.state, join=replace(own.join, backings=own.join.backings.put(node, message.backings)))


def lock_answer(s: Step, fs: str, g: Group, joiner: Life) -> HaveLock | None:
    """Return this node's HaveLock; None while it must wait, and if it has refused its own join."""
    state, own = s.state, dlm_state(s.state)
    if not own.reads_backings or not g.members:
        return HaveLock(fs, joiner)
    if (reading := own.readings.get(fs)) is None or reading.joiner != joiner:
        update(state, readings=own.readings.put(fs, Reading(joiner, s.now)))
        return None
    if reading.backings is None:
        return None
    if joiner != state.me:
        return HaveLock(fs, joiner, reading.backings)
    if own.join is None or state.local(fs).usage is not Usage.JOINING or not set(g.members) <= set(g.answers):
        return None
    for member in g.members:
        name = state.engine.name(member.node)
        if (theirs := own.join.backings.get(member.node)) is None:
            lockspaces.refuse(s, fs, EAGAIN, f"the answer of {name} was lost in a membership change: try again")
            return None
        if found := difference(reading.backings, theirs, state.settings.same_disks):
            why = copies.which_disks(found, state.engine.name(state.engine.local), name)
            lockspaces.refuse(s, fs, ENOTUNIQ, why, copies.remedy(found))
            return None
    return HaveLock(fs, joiner)


def settle(state: State) -> None:
    """Drop the readings that no join needs any more. The next one reads afresh, since pvmove changes the disks."""
    readings = dlm_state(state).readings
    if not readings:
        return
    groups = ((fs, reading, state.group(fs)) for fs, reading in readings.items())
    needed = {fs: reading for fs, reading, g in groups if (g.phase, g.joiner) == (Phase.LOCK, reading.joiner)}
    if len(needed) != len(readings):
        update(state, readings=FrozenMap(needed))
