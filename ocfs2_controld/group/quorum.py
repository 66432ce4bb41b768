"""The last nodes of a cluster that is being shut down keep their volumes running. Pure.

A, B and C have F mounted. C and then B unmount and shut down, and A loses quorum. A stopped lockspace grants no locks,
so A could never unmount. But F has lost no member, and nobody can start F without A before A is fenced: B and C come
back knowing nothing, and treat A as unfenced. So F runs on, and may START to drop a member that leaves. Joins, fences
and the recovery from a lost member still need quorum.
"""

from ocfs2_controld.core.step import Step
from ocfs2_controld.core.votes import excused_by
from ocfs2_controld.fence import storage
from ocfs2_controld.group.stop import reset_node, stop_all, stop_group
from protocol.frozen import replace


def stop_without_quorum(s: Step) -> None:
    """Stop all groups if quorum is lost.

    If only the votes of cleanly stopped nodes are missing, stop only the groups that have an absent member.
    """
    state = s.state
    if state.engine.quorate or state.engine.ring is None:
        return
    if not excused_by(state):
        stop_all(s, "quorum is lost")
        return
    for fs in state.locals:
        if any(x.node not in state.engine.members for x in state.group(fs).members):
            stop_group(s, fs, "quorum is lost")


def reset_without_key(s: Step) -> None:
    """Reset this node if it has a mount, and has lost both its reservation key and, for too long, its quorum.

    It may have been fenced and recovered, and storage that has forgotten its reservations would let it write again
    (`keyless_deadline` in fence/storage.py). This also records when quorum was lost.
    """
    state, since = s.state, s.state.fencing.without_quorum_since
    safe = state.engine.quorate or bool(excused_by(state))
    was_safe = since is None
    if safe != was_safe:
        state.fencing = replace(state.fencing, without_quorum_since=None if safe else s.now)
    due = storage.keyless_deadline(state)
    if due is not None and due <= s.now and any(local.region for local in state.locals.values()):
        reset_node(s, "the storage has lost this node's key, and without quorum it cannot rule out that it was fenced")
