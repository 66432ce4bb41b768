"""Describes what a mount group, a mount or a lock is waiting for. Pure functions of the state.

Invariant 17: any wait longer than five seconds is explained in status and in the log.
"""

import re
from collections.abc import Iterable, Iterator

from libo2cb.wording import shown
from ocfs2_controld.core import answers, crossing, votes
from ocfs2_controld.core.cluster import Fence, FencePhase
from ocfs2_controld.core.driver import Condition
from ocfs2_controld.core.filesystem import Usage
from ocfs2_controld.core.machines import name_of as name_of  # noqa: PLC0414 (used with the other wordings)
from ocfs2_controld.core.settings import FencingKind
from ocfs2_controld.core.state import State
from ocfs2_controld.status.fencing import fence_delay
from protocol.group import NOBODY, Group, Phase
from protocol.identity import Life


def title(state: State, fs: str) -> str:
    """Return a filesystem's display name: its label or the start of its UUID. Other lockspaces use their name."""
    return state.local(fs).label or (fs[:8] if re.fullmatch("[0-9A-F]{32}", fs) else shown(fs))


def wrong_cluster(volume: str, ours: str) -> str:
    """Return the error message for a volume of another cluster."""
    return f"Invalid cluster name: the volume belongs to cluster {volume}, this node to {ours}"


def node_name(state: State, number: int) -> str:
    """Return a node's display name from the local configuration, even if the node calls itself something else.

    This is the name that fence commands receive and `fence ack` accepts. Nodes with different versions or configuration
    files may name a third node differently, so between nodes it is identified by number.
    """
    here = state.present.get(number)
    if here is not None and state.engine.known(number) is None:
        return here.identity.name
    return state.engine.name(number)


def names(state: State, lives: tuple[Life, ...]) -> str:
    """Return the names of these nodes, each once."""
    return ", ".join(dict.fromkeys(name_of(state, x) for x in lives))


def exchange_wait(state: State) -> str:
    """Return why the membership change is not complete; empty if it is."""
    channel = state.channel
    if not state.engine.up:
        return f"the membership layer: {state.engine.why}"
    if state.member not in channel.members:
        return f"the daemons' process group: {channel.why or 'not joined yet'}"
    if channel.ring is None:
        return "the membership layer: its ring is not known yet"
    if channel.refused:
        return "; ".join(why for _, why in sorted(channel.refused.items()))
    if channel.change is None:
        view = state.view
        missing = [m.node for m in view.members if m not in channel.statements] if view else []
        if channel.statement_sent and state.member.node in missing:
            return "the membership layer: it has not delivered this node's messages"
        if crossing.statement_due(state) is not None:
            return "the end of the fence call that this node began before the network came back"
        if missing:
            return f"an answer from ocfs2_controld on {', '.join(state.engine.name(n) for n in missing)}"
    return ""


def why_not_ready(state: State) -> str:
    """Return why this daemon is not ready; empty if it is (invariant 16)."""
    if state.table is None:
        return exchange_wait(state) or "the first membership change is not complete yet"
    return "" if state.locks.connected else state.locks.why


def undelivered_for(state: State, now: float) -> float | None:
    """Return how long this node's own messages have gone undelivered, or None if that is not yet unusual.

    A hung corosync reports nothing. A asks to mount, and the mount group looks healthy to A. The undelivered message is
    A's only sign of the hang, and of B and C having dropped A long ago.
    """
    silent = now - state.in_flight_since
    return silent if state.in_flight and silent >= state.settings.report_after else None


def detection_wait(state: State, silent: float) -> str:
    """Return why a healthy membership layer may deliver nothing for this long; empty once it is too long."""
    limit = state.engine.detection
    if silent >= limit:
        return ""
    if state.engine.votes.single_partition:
        return f"a node may have failed, which O2CB takes up to {limit:.0f} s to detect and recover"
    return f"a node may have failed, which corosync takes up to {limit:.0f} s to detect (token and consensus)"


def one_per_node(lives: Iterable[Life]) -> tuple[Life, ...]:
    """Return one boot per node, the last of several. A known boot takes precedence over an unknown one.

    B fails in a cluster where either A or B has quorum alone. A needs a fence for B's known boot, and for any later
    boot that it has not seen. To the operator that is one node to power off.
    """
    return tuple(x for _, x in sorted({x.node: x for x in lives}.items()))


def unfenced(state: State, lost: Iterable[Life]) -> tuple[Life, ...]:
    """Return those of these boots that are not fenced yet, one per node."""
    return one_per_node(x for x in lost if state.table is None or x not in state.table.fenced)


def who_fences(state: State, life: Life) -> int:
    """Return the node that is fencing this boot, or will; 0 if none."""
    by = state.table.begun.get(life, NOBODY) if state.table is not None else NOBODY
    return state.fencer if by == NOBODY else by.node


def fence_wait(state: State, life: Life, now: float) -> str:
    """Return why a failed boot is not fenced yet."""
    name = name_of(state, life)
    silent = f"ocfs2_controld on {name} does not answer, and {name} may still write"
    unseen = silent if life.unknown else f"{name} is lost"
    if (reason := fence_delay(state, life, now)) is not None:
        return f"{name} is not fenced yet: {reason.why}"
    if not state.has_quorum:
        return f"{unseen}; fencing waits for quorum"
    if state.settings.fencing is FencingKind.MANUAL:
        return f"{unseen}; fencing is manual: an operator must confirm that it is off"
    actor = who_fences(state, life)
    if not actor:
        return f"{unseen}; no node is able to fence it"
    if actor != state.engine.local and not (life in state.fences and state.fences[life].requested):
        return f"{unseen}; {state.engine.name(actor)} is fencing it; see the log there"
    fence = state.fences.get(life)
    if fence is None:
        return f"{unseen}, and is not fenced yet"
    return _own_fence_wait(state, fence, life, unseen, now)


def _own_fence_wait(state: State, fence: Fence, life: Life, unseen: str, now: float) -> str:
    name = name_of(state, life)
    attempt = f"{state.settings.fence_attempt} for {name}"
    match fence.phase:
        case FencePhase.ANNOUNCED:
            return f"{unseen}; fencing begins once the other nodes have been notified"
        case FencePhase.RUNNING:
            return f"{attempt}: attempt {fence.attempts} is running"
        case FencePhase.FAILED:
            left = max(0.0, fence.due - now)
            failure = f'attempt {fence.attempts} failed, "{fence.text}"'
            return f"{attempt}: {failure}; next attempt in {left:.0f} s"
        case FencePhase.WAITING:
            suspended = "ocfs2_controld starts there" if life.unknown else "it comes back"
            return f"{unseen}; it is fenced in {max(0.0, fence.due - now):.0f} s unless {suspended} first"
        case FencePhase.DONE:
            return f"{name} is off; the other nodes are being notified"


def away_waits(state: State, g: Group, now: float) -> str:
    """Return why a mount group waits for members whose daemons are not responding; empty if there are none."""
    return "; ".join(away_wait(state, x, now) for x in g.away)


def away_wait(state: State, life: Life, now: float) -> str:
    """Describe the wait for a member whose daemon is not responding."""
    since = state.away.get(life.node, now)
    left = max(0.0, since + state.settings.grace_seconds - now)
    name = name_of(state, life)
    return f"ocfs2_controld on {name} has not responded for {now - since:.0f} s; the node is fenced in {left:.0f} s"


def conditions(state: State, fs: str, now: float) -> tuple[Condition, ...]:
    """Return the conditions of this mount group's START, in order."""
    g = state.group(fs)
    engine, channel = state.engine, state.channel
    silent = exchange_wait(state)
    ring_ok = not silent and engine.ring == channel.ring
    ring = Condition("ring", ring_ok, silent or ("" if ring_ok else "quorum is not known yet for the current ring"))
    votes = f"{len(engine.members)}/{len(engine.nodes)}"
    quorate = engine.up and engine.quorate
    lacking = f"no quorum ({votes} nodes)" if engine.up else "there is no quorum without the membership layer"
    quorum = Condition("quorum", quorate, "" if quorate else lacking)
    pending = unfenced(state, g.lost)
    fencing = Condition("fencing", not pending, _group_fence_wait(state, fs, pending[0], now) if pending else "")
    why = away_waits(state, g, now)
    if not why and (g.unstopped or g.phase is Phase.STOP):
        missing = g.unstopped or tuple(x for x in g.members if x not in g.answers)
        why = f"STOP of {title(state, fs)} on {names(state, missing)}" if missing else ""
    return (ring, quorum, fencing, Condition("stopped", not why, why), *_local_conditions(state, fs))


def _group_fence_wait(state: State, fs: str, life: Life, now: float) -> str:
    """Like `fence_wait`, but also explain why a mounted volume waits for a non-member that may have been fenced."""
    why = fence_wait(state, life, now)
    if life.unknown and state.driver.rules.members_know_writers and state.local(fs).usage is Usage.USED:
        name = name_of(state, life)
        return f"{why} (a fence covers one boot, and no daemon here can rule out that {name} has mounted since)"
    return why


def _local_conditions(state: State, fs: str) -> Iterator[Condition]:
    local = state.local(fs)
    yield from state.driver.conditions(state, fs)
    missing = [x for x in sorted(local.needs) if x.key not in state.locks.held]
    if missing:
        yield Condition("locks", False, "; ".join(dict.fromkeys(lock_wait(state, x.key, x.name) for x in missing[:3])))
    if local.refusal is not None:
        call, _errno, why = local.refusal
        yield Condition("kernel", False, f"{call}: {why}")


def previous_boot_wait(state: State, lives: Iterable[Life]) -> str:
    """Return the recovery that keeps one of these nodes from being linked; empty if none does."""
    for life in lives:
        if other := state.driver.link_blocked_by(state, life):
            return f"the recovery of {title(state, other)} from a previous boot of {name_of(state, life)}"
    return ""


def lock_wait(state: State, key: tuple[int, str, int], name: str) -> str:
    """Return why a node-entry lock is not held yet."""
    locks = state.locks
    if not locks.connected:
        return locks.why
    if key in locks.queued:
        return f"the node-entry lock of {name}: {locks.queued[key]}"
    if key in locks.refused:
        return f"the node-entry lock of {name}: {locks.refused[key][1]}"
    return f"the node-entry lock of {name}: o2cb_controld has not answered"


def group_wait(state: State, fs: str, now: float) -> str:
    """Return what a mount group's change waits for, or would wait for; empty if nothing."""
    g = state.group(fs)
    if silent := exchange_wait(state):
        return silent
    if g.phase is Phase.RUN:
        return away_waits(state, g, now)
    for condition in conditions(state, fs, now):
        if not condition.ok:
            return condition.why
    return _answers_wait(state, fs, g)


def _answers_wait(state: State, fs: str, g: Group) -> str:
    missing = tuple(x for x in g.members if x not in g.answers)
    if g.phase is Phase.LOCK and g.joiner is not None:
        holders = tuple(x for x in (*g.members, g.joiner) if x not in g.answers)
        ask = "; status there shows what they wait for" if state.driver.rules.locks_per_boot else ""
        return f"the node-entry locks on {names(state, holders)}{ask}"
    if silent := votes.unacknowledged(state, fs):
        return f"ocfs2_controld on {names(state, silent)} has not confirmed this node's join"
    reports = ((x, answers.slow_report(state, fs, x.node)) for x in missing)
    slow = "".join(f"; the kernel of {name_of(state, x)} is busy with {shown(y.call)}" for x, y in reports if y)
    return f"START of {title(state, fs)} on {names(state, missing)}{slow}" if missing else ""


def _cluster_wait(state: State, now: float) -> str:
    """Return the cluster-wide obstacle that every join waits for, if any."""
    obstacle = state.fencing.join_obstacle
    if obstacle is not None and state.fencing.self_fenced:
        return obstacle.why
    if state.join_block is not None:
        return state.join_block.why
    if silent := exchange_wait(state):
        return silent
    if (pending := undelivered_for(state, now)) is not None:
        cause = detection_wait(state, pending) or "it may be hung"
        return f"the membership layer: it has not delivered this node's messages for {pending:.0f} s; {cause}"
    if not state.has_quorum:
        votes = f"{len(state.engine.members)}/{len(state.engine.nodes)}"
        return f"quorum ({votes} nodes present)"
    return "" if obstacle is None else obstacle.why


def admission_wait(state: State, fs: str, now: float) -> str:
    """Return what a join of this lockspace would wait for inside the kernel; empty if it would succeed."""
    if why := _cluster_wait(state, now) or why_not_ready(state):
        return why
    g = state.group(fs)
    if pending := unfenced(state, state.table.unseen if g.idle and state.table else g.lost):
        return fence_wait(state, pending[0], now)
    if g.away or g.phase is Phase.RECOVER:
        return group_wait(state, fs, now)
    return previous_boot_wait(state, g.members)


def device_wait(state: State, fs: str) -> str:
    """Return why the device of an unmounted filesystem is not free yet."""
    user = state.driver.device_user(state, fs) or "its user is not known yet"
    return f"the device is still in use after its unmount: {user}"


def why_mount_waits(state: State, fs: str, now: float) -> str:
    """Return what a MOUNT of this filesystem waits for."""
    local, g = state.local(fs), state.group(fs)
    if local.usage is Usage.RELEASING:
        return device_wait(state, fs)
    if local.usage is Usage.LEAVING:
        return f"this node's own leave of {title(state, fs)}: {group_wait(state, fs, now) or 'in progress'}"
    if state.service is not True:
        return "o2cb_controld: its service lock"
    if why := _cluster_wait(state, now):
        return why
    if state.fencing.awaits_disk_test(local.since) and local.usage is Usage.JOINING:
        return "the test of this node's connection to the shared disks"
    if g.joiner is not None and g.joiner != state.me:
        return f"{name_of(state, g.joiner)}, which joins first: {group_wait(state, fs, now) or 'in progress'}"
    return group_wait(state, fs, now) or "its turn to join"
