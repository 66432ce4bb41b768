"""Keeps track of reservation keys, and of whether this node is fenced or ready to be fenced. Pure.

A fence by reservation leaves its target running. A has removed B's key. B has not noticed, and is trying to remove A's
when the network heals. Normally A would have to reset, because its fence has begun. But the disk refuses a node without
a key, so B's attempt can only fail. A's Statement therefore lists the nodes whose key is gone while A's own is present,
and the merge ignores their fences of A (group/reconcile.py).
"""

from libo2cb.events import Event, log
from ocfs2_controld.core.events import FencingReadiness, KeysRead
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from protocol.frozen import replace


def self_fenced(s: Step, why: str) -> None:
    """Note for the rest of this boot that this node is fenced."""
    if not s.state.fencing.self_fenced:
        s.state.fencing = replace(s.state.fencing, self_fenced=why, blocked_since=s.now)
        s.do(log(Event.SELF_FENCED, "error", cause=why))
        s.dirty.update(s.state.locals)


def readiness_reported(s: Step, report: FencingReadiness) -> None:
    """Note whether a fence method is ready."""
    fencing = s.state.fencing
    unready = fencing.unready.put(report.method, report) if report.why else fencing.unready.without(report.method)
    if unready != fencing.unready:
        since = s.now if fencing.join_obstacle is None else fencing.blocked_since
        s.state.fencing = replace(fencing, unready=unready, blocked_since=since)
        s.dirty.update(s.state.locals)


def keys_read(s: Step, keys: KeysRead) -> None:
    """Note which nodes have lost their reservation key."""
    keyless = keys.removed if s.state.engine.local in keys.registered else frozenset()
    if (keyless, keys.own_lost) != (s.state.fencing.keyless, s.state.fencing.key_lost):
        s.state.fencing = replace(s.state.fencing, keyless=keyless, key_lost=keys.own_lost)
    lock_out(s, keyless)


def lock_out(s: Step, nodes: frozenset[int]) -> None:
    """Remember that these nodes, if absent, have no reservation key. One whose key returns is fenced again."""
    fencing = s.state.fencing
    if new := nodes - s.state.engine.members - fencing.locked_out:
        s.state.fencing = replace(fencing, locked_out=fencing.locked_out | new)


def disks_tested(s: Step, join: float) -> None:
    """Let the joins go ahead that have waited for the test of this node's connections to the shared disks."""
    tested = s.state.fencing.disks_tested
    if tested is None or tested < join:
        s.state.fencing = replace(s.state.fencing, disks_tested=join)
        s.dirty.update(s.state.locals)


def fence_begins(s: Step, node: int) -> None:
    """When a fence begins, stop counting its target as having no reservation key: it may have registered once more."""
    if keyless := s.state.fencing.keyless:
        s.state.fencing = replace(s.state.fencing, keyless=keyless - {node})


def key_removed(s: Step, node: int) -> None:
    """Note that a fence has removed a node's reservation key, without waiting for the next read of the disks."""
    s.state.fencing = replace(s.state.fencing, keyless=(s.state.fencing.keyless or frozenset()) | {node})
    lock_out(s, frozenset({node}))


def switched_off(s: Step, node: int) -> None:
    """Note that a node was powered off. Its reservation key may stay on the disks, and must not cause another fence."""
    if node in s.state.fencing.locked_out:
        s.state.fencing = replace(s.state.fencing, locked_out=s.state.fencing.locked_out - {node})


def keyless_deadline(state: State) -> float | None:
    """Return when this node must reset because it has lost both its reservation key and quorum; None if it has not.

    This applies only if it has a mount. C loses network and storage, and is fenced and recovered. The storage restarts,
    forgets all reservations, and lets C write again. From a missing key alone C cannot tell whether it was fenced
    before that. So it resets once quorum has been gone for longer than a restart of corosync takes.
    """
    since, settings = state.fencing.without_quorum_since, state.settings
    if since is None or not state.fencing.key_lost:
        return None
    return since + max(settings.restart_seconds, settings.grace_seconds)
