"""Refuses a node's join if its volume is provably on other disks than the members', as a snapshot or clone is. Pure.

A has a volume mounted, and B mounts its snapshot. Both have the same UUID, and so share one lockspace. The size of a
file in the copy then travels to A in a lock's value block, and A writes it to the original.

The disks are compared in a join's LOCK phase, in which each node consents with the message HaveLock. Each member reads
the identities of its disks (*backings*), and sends them with that message. The joiner compares them with its own, and
then consents last or gives up. Nothing has been stopped for it until then. That phase's rules apply:

- Joins take turns. Of two nodes that mount at the same moment, the second finds the first among the members.
- The phase does not begin while a member's daemon is down, and begins anew when one is restarted.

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
    """Note that the plugin that identifies disks has started or failed. Joins compare disks only while it runs."""
    s.dirty.update(dlm_state(s.state).readings)
    update(s.state, reads_backings=reads, readings=EMPTY)


def was_read(s: Step, event: BackingsRead) -> None:
    """Store the identities of a volume's disks that the plugin has read, unless they were read for an earlier join."""
    readings = dlm_state(s.state).readings
    if (reading := readings.get(event.fs)) is not None and reading.asked_at == event.asked_at:
        update(s.state, readings=readings.put(event.fs, replace(reading, backings=event.backings)))
        s.dirty.add(event.fs)


def member_answered(s: Step, node: int, message: HaveLock) -> None:
    """While this node is joining, store the identities of the disks that a member has sent with its consent."""
    own = dlm_state(s.state)
    if own.reads_backings and own.join is not None and (own.join.fs, s.state.me) == (message.fs, message.joiner):
        update(s.state, join=replace(own.join, backings=own.join.backings.put(node, message.backings)))


def lock_answer(s: Step, fs: str, g: Group, joiner: Life) -> HaveLock | None:
    """Return this node's consent to a join (HaveLock), or None if it does not consent yet.

    A member consents once its disks have been read, and sends their identities along. The joiner waits for all members,
    and compares. If the disks differ, it fails its own mount and never consents.
    """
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
    """Forget the disk identities that no join needs any more. Each join reads them anew, as pvmove changes them."""
    readings = dlm_state(state).readings
    if not readings:
        return
    groups = ((fs, reading, state.group(fs)) for fs, reading in readings.items())
    needed = {fs: reading for fs, reading, g in groups if (g.phase, g.joiner) == (Phase.LOCK, reading.joiner)}
    if len(needed) != len(readings):
        update(state, readings=FrozenMap(needed))
