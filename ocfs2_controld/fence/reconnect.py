"""The time to reconnect: a node that falls silent is not fenced for `timeouts.reconnect`. Pure.

It is kept apart from the holds of timing.py, so that neither can shorten or replace the other. core/fence_time.py takes
the later of the two. Nothing else is needed for a node that returns in time: as after any healed partition, it is still
a member of its groups, because no fence has begun.

Each daemon measures the time by its own setting, and only that of the fencer counts.

A node that shares a GFS2 volume with two or more others gets no time. After its return, the kernels' recovery can wait
half a minute for TCP to retransmit. A survivor whose own connections work has erased its slots by then
(libo2cb/kernel/dlm/slots.py), so a second cut would keep that volume stopped until all its nodes are reset.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from libo2cb.events import Event, log
from libo2cb.status.lockspaces import forbids_reconnect
from ocfs2_controld.core.fencing import NO_RECONNECTS, Reconnects, Silence
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.core.table import needs_fence
from ocfs2_controld.fence import calls
from protocol.frozen import replace
from protocol.group import GroupTable, Reconnecting, Statement

MAX_USES: Final = 2
USES_SECONDS: Final = 3600.0
"""A node gets the time at most MAX_USES times in these seconds, or a flapping link would keep volumes frozen."""


def nodes_left(s: Step, nodes: Iterable[int]) -> None:
    """Begin the time of the nodes that have left the ring.

    It is never renewed before the node has taken part in a state exchange again. A node that had to be fenced while it
    was still in the ring gets none: it has not fallen silent, but is being reset or switched off.
    """
    state = s.state
    if not (seconds := _seconds(state)):
        return
    condemned = calls.known_targets(state) | {life.node for life in state.fences}
    condemned |= {life.node for life in needs_fence(state.table)} if state.table else set()
    for node in nodes:
        if node in state.fencing.reconnects.silent or _has_spoken_since(state, node):
            continue
        if node in condemned:
            deny(s, node)
        elif len(_uses(state, node, s.now)) >= MAX_USES:
            why = "has already needed timeouts.reconnect twice within an hour, so it gets no time to reconnect"
            s.do(log(Event.NOTE, "warning", cause=f"{state.engine.name(node)} {why}; do: check its network"))
            deny(s, node)
        else:
            boot = state.present[node].life.boot if node in state.present else ""
            _note(s, node, Silence(s.now, s.now + seconds, boot))


def left_unobserved(s: Step, nodes: Iterable[int]) -> None:
    """Begin the time of the nodes that went while no daemon ran. It is not known when, so they get all of it."""
    if seconds := _seconds(s.state):
        for node in sorted(set(nodes) - s.state.fencing.reconnects.silent.keys()):
            _note(s, node, Silence(s.now, s.now + seconds * (len(_uses(s.state, node, s.now)) < MAX_USES)))


def deny(s: Step, node: int) -> None:
    """Give a node no time when it leaves the ring, as after its expulsion."""
    if _seconds(s.state):
        _note(s, node, Silence(s.now, s.now))


def fence_begun(s: Step, node: int) -> None:
    """End the time of a node whose fence has begun, on request or by a node with a shorter setting."""
    if (silence := s.state.fencing.reconnects.silent.get(node)) is not None:
        _note(s, node, Silence(silence.since, min(silence.until, s.now)))


def quorum_lost(s: Step) -> None:
    """Count no return of the silent nodes as a use of their time, since it may be this node that was cut off."""
    for node, silence in s.state.fencing.reconnects.silent.items():
        _note(s, node, replace(silence, boot=""))


def for_statement(state: State, now: float) -> tuple[Reconnecting, ...]:
    """Return the time that each silent node has left. It is rounded down, so that passing it on never extends it."""
    silent = sorted(state.fencing.reconnects.silent.items())
    return tuple(Reconnecting(node, int(it.until - now)) for node, it in silent if it.until >= now + 1)


def change_completed(s: Step, statements: Sequence[Statement], before: GroupTable | None) -> None:
    """After a state exchange, end the time of the nodes that are back, and take over what this daemon has missed.

    Args:
        before: the table until then.
    """
    state = s.state
    if not _seconds(state):
        _store(s, NO_RECONNECTS)  # a predecessor may have had another setting
        return
    awaited = {life.node for life in needs_fence(before)} if before else set()
    awaited |= {life.node for life in state.fencing.inherited.inheritance.owed}
    for node, silence in state.fencing.reconnects.silent.items():
        if (present := state.present.get(node)) is not None and not _has_left_since(state, node):
            # A restart of corosync has a hold of its own, and must not use up the time for a real cut.
            hold = state.fencing.holds.get(node)
            needed = node in awaited and (hold is None or hold.until <= s.now)
            _returned(s, node, used=needed and present.life.boot == silence.boot)
    _adopt(s, statements)
    # The time may have begun under an earlier daemon or table, which did not show the node's volumes.
    for node, silence in state.fencing.reconnects.silent.items():
        _note(s, node, silence)


def _returned(s: Step, node: int, *, used: bool) -> None:
    reconnects = s.state.fencing.reconnects
    uses = reconnects.uses.put(node, (*_uses(s.state, node, s.now), s.now)[-MAX_USES:]) if used else reconnects.uses
    _store(s, Reconnects(reconnects.silent.without(node), uses))


def _adopt(s: Step, statements: Sequence[Statement]) -> None:
    """Take over the time of a node that only other members have seen fall silent.

    C is cut off while A's daemon is being replaced, and it is A that fences. A daemon that may have missed events also
    replaces what it has noted itself, because C may have come back and gone again meanwhile.
    """
    state = s.state
    own = state.channel.statements[state.member]
    may_have_missed_events = own.doubt or own.table is None
    for each in (each for x in statements for each in x.reconnecting if each.node not in state.present):
        until, known = s.now + min(each.seconds, _seconds(state)), state.fencing.reconnects.silent.get(each.node)
        if known is None or (may_have_missed_events and known.until <= s.now):
            _note(s, each.node, Silence(s.now, until))


def _has_spoken_since(state: State, node: int) -> bool:
    """Whether the membership event is outdated. The quorum service and CPG report a ring in either order."""
    return state.engine.ring is not None and node in state.last_ring and state.last_ring[node] >= state.engine.ring


def _has_left_since(state: State, node: int) -> bool:
    """Whether it is the state exchange that is outdated."""
    return state.engine.ring is not None and node not in state.engine.members and not _has_spoken_since(state, node)


def _seconds(state: State) -> float:
    """With two_node both sides of a cut have quorum, and a wait would upset which of them is meant to fence first."""
    return 0.0 if state.engine.two_node else state.settings.reconnect_seconds


def _uses(state: State, node: int, now: float) -> tuple[float, ...]:
    return tuple(at for at in state.fencing.reconnects.uses.get(node, ()) if now < at + USES_SECONDS)


def _shares_gfs2(state: State, node: int) -> bool:
    for fs, group in state.table.groups.items() if state.table else ():
        nodes = {life.node for life in (*group.members, *group.lost) if not life.unknown}
        if node in nodes and forbids_reconnect(fs, len(nodes), gfs2=state.local(fs).gfs2):
            return True
    return False


def _ended_by_gfs2(s: Step, node: int, silence: Silence) -> Silence:
    """Return the silence with no time left if the node's GFS2 volumes allow it none, and otherwise as it is."""
    if silence.until > s.now and _shares_gfs2(s.state, node):
        return Silence(silence.since, s.now)
    return silence


def _note(s: Step, node: int, silence: Silence) -> None:
    reconnects = s.state.fencing.reconnects
    _store(s, replace(reconnects, silent=reconnects.silent.put(node, _ended_by_gfs2(s, node, silence))))


def _store(s: Step, reconnects: Reconnects) -> None:
    if reconnects != s.state.fencing.reconnects:
        s.state.fencing = replace(s.state.fencing, reconnects=reconnects)
