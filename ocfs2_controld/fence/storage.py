"""Rules for fencing that leaves its target running, as reservations do. Pure.

A has removed B's key, B has not noticed and is trying to remove A's, and the network heals. The disk refuses a node
without a key, so B's attempt can only fail, and A need not reset for it. A Statement therefore lists the nodes whose
key is gone while the sender's own is present. Their pending fences of the sender are stale (group/reconcile.py).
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
    """Note that those of these nodes that are absent must not have a key."""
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
    """Forget that the target's key was missing at an earlier read: it may have registered since."""
    if keyless := s.state.fencing.keyless:
        s.state.fencing = replace(s.state.fencing, keyless=keyless - {node})


def key_removed(s: Step, node: int) -> None:
    """Note a fence that has succeeded, without waiting for the next read."""
    s.state.fencing = replace(s.state.fencing, keyless=(s.state.fencing.keyless or frozenset()) | {node})
    lock_out(s, frozenset({node}))


def switched_off(s: Step, node: int) -> None:
    """Note a power fence. It leaves the node's key on the disks, which is then no reason for another fence."""
    if node in s.state.fencing.locked_out:
        s.state.fencing = replace(s.state.fencing, locked_out=s.state.fencing.locked_out - {node})


def keyless_deadline(state: State) -> float | None:
    """Return when a node that has lost its key and its quorum resets, if it has a mount.

    C loses network and storage, and is fenced and recovered. The storage restarts without its keys, and lets C write
    again. C cannot tell whether that has happened, so it resets once quorum has been gone for longer than a restart of
    corosync takes.
    """
    since, settings = state.fencing.without_quorum_since, state.settings
    if since is None or not state.fencing.key_lost:
        return None
    return since + max(settings.restart_seconds, settings.grace_seconds)
