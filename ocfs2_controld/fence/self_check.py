"""A node with a mount that may have been fenced asks its switch ports and reservation keys before any START. Pure.

Such a fence leaves its target running, and the nodes that know of it may be gone. Only A has F mounted. It is cut off,
and its switch port is closed. C mounts F, and is cut off in turn. B reboots and meets A. Neither knows of the fence, so
A would restart F, and B would join it while C is still writing.

So a daemon that may have missed a quorate partition (core/vouching.py) sets `unsure` in its Statements. Its groups stay
stopped on all members until it has asked its fence devices, and has sent NotFenced. If the devices say that it is
fenced, it resets. If they do not answer, it waits.

A restart of corosync must not depend on those devices. Every fence is reported to some daemon, so nothing is asked if
all other configured nodes are present and *attest* to this boot: each once knew it to be unfenced, and has heard of no
fence since. A node that has rebooted or lost its handover cannot attest.
"""

from collections.abc import Sequence

from libo2cb.fence.proof import Verdict
from ocfs2_controld.core.events import OwnDevicesAsked
from ocfs2_controld.core.fencing import SelfCheck
from ocfs2_controld.core.filesystem import Usage
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.core.votes import excused_by
from ocfs2_controld.fence import storage
from protocol.frozen import replace
from protocol.group import NotFenced, Statement
from protocol.group.features import features_of
from protocol.identity import Life


def is_unsure(state: State, *, vouches: bool) -> bool:
    """Whether this daemon's next Statement has to say that it may have been fenced, and will ask its devices."""
    return (state.fencing.self_check.unsure or not vouches) and _has_to_know(state)


def _has_to_know(state: State) -> bool:
    unused = (Usage.IDLE, Usage.LEAVING)
    return state.fencing.effect.askable and any(x.region and x.usage not in unused for x in state.locals.values())


def change_completed(s: Step, statements: Sequence[Statement]) -> None:
    """Find the members that have to ask their fence devices, and remember the others as unfenced."""
    state, me = s.state, s.state.engine.local
    awaited = frozenset(x.life.node for x in statements if x.unsure and not _is_attested(state, x.life, statements))
    # Only a node with fence agents ever needs an attestation.
    sure = {x.life for x in statements if x.life.node not in awaited and _has_agents(x)}
    earlier = {x for x in state.fencing.self_check.unfenced if x in state.fencing.machines}
    if not state.features.self_check:  # the others could not send NotFenced
        awaited &= {me}
    _store(s, SelfCheck(unsure=me in awaited, awaited=awaited, since=s.now, unfenced=frozenset(sure | earlier)))


def _has_agents(statement: Statement) -> bool:
    return (machine := statement.machines.get(statement.life)) is not None and bool(machine.agents)


def _is_attested(state: State, life: Life, statements: Sequence[Statement]) -> bool:
    """Whether all other configured nodes are present, and each has known this boot to be unfenced all along.

    An older daemon cannot say so. Its presence is taken as enough, so that an update needs no fence device.
    """
    if any(node not in state.present for x in statements for node in x.configured):
        return False
    others = (x for x in statements if x.life != life and features_of(state.present[x.life.node].minor).self_check)
    return all(life in x.unfenced for x in others)


def question(state: State) -> str | None:
    """Return the id of the current membership change if this node must now ask its devices whether it is fenced.

    Otherwise return None. The question is put off while another partition may still be fencing this node, because the
    answer could be outdated at once. So it waits until this node has quorum, and one of its groups has no unfenced lost
    member. Of two nodes, that means until this one has fenced the other.
    """
    table = state.table
    if not state.fencing.self_check.unsure or not state.complete or table is None:
        return None
    if not state.has_quorum and not excused_by(state):
        return None
    own = (g for g in map(state.group, state.locals) if state.me in g.members)
    return state.channel.change if any(set(g.lost) <= set(table.fenced) for g in own) else None


def devices_answered(s: Step, answer: OwnDevicesAsked) -> None:
    """Handle the fence devices' answer to whether this node is fenced.

    A yes is final. A no counts only if the membership has not changed since they were asked.
    """
    check = s.state.fencing.self_check
    if answer.verdict is Verdict.YES:
        storage.self_fenced(s, answer.why)
    elif answer.change == question(s.state):
        _store(s, replace(check, unsure=answer.verdict is not Verdict.NO, silence=answer.why))


def settle(s: Step) -> None:
    """Tell the members that their STARTs need not wait for this node: it is not fenced, or has no mount left."""
    state, check = s.state, s.state.fencing.self_check
    if state.engine.local not in check.awaited or not state.complete or is_unsure(state, vouches=True):
        return
    _store(s, replace(check, unsure=False))
    if state.features.self_check:
        s.send(NotFenced())
    else:
        answer_delivered(s, state.me)


def answer_delivered(s: Step, life: Life) -> None:
    """Note a member's message that it is not fenced, which lets its groups start."""
    check = s.state.fencing.self_check
    _store(s, replace(check, awaited=check.awaited - {life.node}, unfenced=check.unfenced | {life}))
    s.dirty.update(s.state.locals)


def fence_delivered(s: Step, node: int) -> None:
    """After a fence of a node, stop attesting that any of its boots is unfenced: a device acts on the whole machine."""
    check = s.state.fencing.self_check
    _store(s, replace(check, since=s.now, unfenced=frozenset(x for x in check.unfenced if x.node != node)))


def _store(s: Step, check: SelfCheck) -> None:
    if check != s.state.fencing.self_check:
        s.state.fencing = replace(s.state.fencing, self_check=check)
