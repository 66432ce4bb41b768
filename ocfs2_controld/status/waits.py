"""The waits of ocfs2_controld, each with its reason and remedy (invariant 17). No I/O."""

from collections.abc import Iterator
from typing import Final

from libo2cb.events import Event as Logged
from libo2cb.events import log
from libo2cb.status.reason import Reason, action, waiting
from libo2cb.wording import shown
from ocfs2_controld.core import answers, votes
from ocfs2_controld.core.filesystem import Local, Usage
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.core.table import lost_lives, needs_fence
from ocfs2_controld.status.fencing import join_obstacle
from ocfs2_controld.status.reasons import (
    admission_wait,
    away_wait,
    detection_wait,
    device_wait,
    exchange_wait,
    fence_wait,
    leave_wait,
    mount_wait,
    name_of,
    one_per_node,
    silence_wait,
    start_wait,
    title,
    undelivered_for,
)
from protocol.frozen import FrozenMap, frozen
from protocol.group import Phase

MANAGED_STACK: Final = "cman"
"""The cluster stack for whose volumes ocfs2-tools always sends MOUNT (docs/other-drivers.md)."""
MOUNT_SECONDS: Final = 60.0
"""A mount(2) that takes longer than this is doing more than replaying a journal."""
_DELIVERY: Final = "delivery of this node's messages"
_JOINING_OR_LEAVING: Final = (Usage.JOINING, Usage.WITHDRAWING, Usage.LEAVING)


@frozen
class Wait:
    """One wait.

    Attributes:
        what: the subject of the wait; the string stays the same for as long as the wait lasts.
        reason: what it waits for.
        fs: the filesystem whose group it concerns, or empty.
        node: the node waited for, or 0.
        volume: the name of a volume that waits to be mounted, and has no group here yet.
        summary: the headline in status, without `volume`; by default, that `what` waits.
    """

    what: str
    since: float
    reason: Reason
    fs: str = ""
    node: int = 0
    volume: str = ""
    summary: str = ""

    @property
    def why(self) -> str:
        """The cause."""
        return self.reason.why

    @property
    def do(self) -> str:
        """The remedy."""
        return self.reason.do


def waiting_since(state: State) -> Iterator[float]:
    """Yield the start time of each wait. Cheaper than `waits`, because it formats no messages."""
    if state.channel.change is None or not state.engine.up:
        yield state.channel.since
    if state.in_flight:
        yield state.in_flight_since
    if state.fencing.join_obstacle is not None:
        yield state.fencing.blocked_since
    yield from (fence.since for fence in state.fences.values())
    if state.table is not None and lost_lives(state.table):
        yield state.channel.since
    if state.evictions and state.is_leader:
        yield from (out.due for out in state.evictions.values())
    for local in state.locals.values():
        if local.usage is not Usage.USED:
            yield local.since
        if local.stopped_at is not None and local.usage not in _JOINING_OR_LEAVING:
            yield local.stopped_at
        if local.awaited_since is not None:  # an expulsion may have to wait from then on
            yield local.awaited_since + state.settings.grace_seconds
    yield from (mount.since for mount in state.driver.pending_mounts(state))
    yield from state.unmanaged_mounts.values()
    yield from state.away.values()


def waits(state: State, now: float) -> tuple[Wait, ...]:
    """Return all current waits."""
    return (
        *_engine_waits(state, now),
        *_fence_waits(state, now),
        *_expulsion_waits(state, now),
        *_eviction_waits(state, now),
        *_absent_daemon_waits(state, now),
        *(wait for fs, local in sorted(state.locals.items()) for wait in _filesystem_waits(state, fs, local, now)),
        *_admission_waits(state, now),
        *_unmanaged_mount_waits(state),
    )


def _engine_waits(state: State, now: float) -> Iterator[Wait]:
    if reason := exchange_wait(state, now):
        yield Wait("the membership change", state.channel.since, reason)
    if (pending := undelivered_for(state, now)) is not None:
        why = f"{state.settings.setup.kind.title} has not delivered them for {pending:.0f} s"
        why = ": ".join(filter(None, (why, detection_wait(state, pending))))
        yield Wait(_DELIVERY, state.in_flight_since, silence_wait(state, pending, why))


def _fence_waits(state: State, now: float) -> Iterator[Wait]:
    if reason := join_obstacle(state):
        yield _stated("this node cannot mount", state.fencing.blocked_since, reason)
    for life in one_per_node(needs_fence(state.table)) if state.table is not None else ():
        fence = state.fences.get(life)
        since = fence.since if fence is not None else state.channel.since
        yield Wait(f"fencing of {name_of(state, life)}", since, fence_wait(state, life, now), node=life.node)


def _stated(what: str, since: float, reason: Reason, node: int = 0) -> Wait:
    """A wait whose subject is a whole sentence."""
    return Wait(what, since, reason, node=node, summary=what)


def _expulsion_waits(state: State, now: float) -> Iterator[Wait]:
    for node, due in sorted(dict(answers.overdue(state, now)).items()):
        if answers.expulsion_costs_quorum(state, node):
            name = state.engine.name(node)
            why = f"ocfs2_controld on {name} does not answer, but without its vote the others would have no quorum"
            do = f"see ocfs2_ctl status on {name}, and restart its daemons; a reboot stops all volumes meanwhile"
            yield _stated(f"{name} is not expelled yet", due, action("vote_needed", why, do), node)


def _eviction_waits(state: State, now: float) -> Iterator[Wait]:
    for node in votes.due_evictions(state, now)[1] if state.evictions and state.is_leader else ():
        name, out = state.engine.name(node), state.evictions[node]
        without = "might" if state.engine.votes.device else "would"
        why = f"{out.why}, but without its vote the others {without} have no quorum"
        missing = {n.number for n in state.engine.nodes} - state.engine.members
        do = f"{'bring the missing nodes up, or ' if missing else ''}reboot {name}"
        do += f", which {without} stop all volumes until it is back"
        yield _stated(f"{name} is not evicted yet", out.due, action("vote_needed", why, do), node)


def _absent_daemon_waits(state: State, now: float) -> Iterator[Wait]:
    """Yield absent peer daemons of running groups. I/O continues, but their nodes are fenced after the grace time."""
    groups = (state.group(fs) for fs in state.locals) if state.away else ()
    for life in sorted({x for g in groups if g.phase is Phase.RUN and state.me in g.members for x in g.away}):
        if reason := away_wait(state, (life,), now):
            what = f"ocfs2_controld on {name_of(state, life)} is not back yet"
            yield _stated(what, state.away.get(life.node, now), reason, life.node)


def _filesystem_waits(state: State, fs: str, local: Local, now: float) -> Iterator[Wait]:
    name = title(state, fs)
    if local.usage in (Usage.JOINING, Usage.WITHDRAWING):
        yield Wait(f"MOUNT of {name}", local.since, mount_wait(state, fs, now), fs, summary="the mount waits")
    elif local.usage in (Usage.RELEASING, Usage.LEAVING):
        reason = device_wait(state, fs) if local.usage is Usage.RELEASING else leave_wait(state, fs, now)
        yield Wait(f"leave of {name}", local.since, reason, fs, summary="the unmount waits")
    elif local.usage in (Usage.MOUNTING, Usage.MOUNTING_AGAIN):
        why = "the client was allowed to mount, and has not reported the result"
        do = "see what the mount waits for in the kernel (dmesg), or kill its client"
        reason = action("mount_hung", why, do) if now - local.since >= MOUNT_SECONDS else waiting("mounting", why)
        yield Wait(f"mount of {name}", local.since, reason, fs, summary="the mount waits")
    # A group can stop at any time during a mount or a device check. The reasons of a join or leave already cover it.
    if local.stopped_at is not None and local.region and local.usage not in _JOINING_OR_LEAVING:
        yield Wait(f"START of {name}", local.stopped_at, start_wait(state, fs, now), fs, summary="the restart waits")


def _admission_waits(state: State, now: float) -> Iterator[Wait]:
    """Yield the first pending mount of each filesystem. `fs` is unset: this node is not in the group yet."""
    first = {mount.fs: mount for mount in reversed([*state.driver.pending_mounts(state)])}
    for fs, mount in sorted(first.items()):
        name, reason = mount.label or title(state, fs), admission_wait(state, fs, now) or waiting("mounting", "")
        yield Wait(f"MOUNT of {name}", mount.since, reason, volume=name, summary="the mount waits")


def _unmanaged_mount_waits(state: State) -> Iterator[Wait]:
    """Yield mounts that no client requested. `fs` is unset, or status would hide them behind the group's problems."""
    for fs, since in sorted(state.unmanaged_mounts.items()):
        points = ", ".join(shown(point) for point in state.mounts.get(fs, ()))
        why = f"{fs} was mounted without asking this daemon: other nodes will not be told if this node fails"
        do = f'unmount it, and mount it with a tool that asks: all do if its cluster stack is "{MANAGED_STACK}"'
        yield Wait(f"the mount group of {points}", since, action("unmanaged_mount", why, do))


def discount_own_delay(s: Step) -> None:
    """Start the wait for this node's messages anew if the Tick that should have logged it has not come in time.

    The daemon itself has been held up then, as by a kernel call, and may have sent the messages only just now.
    """
    state = s.state
    is_late = s.now >= state.in_flight_since + 2 * state.settings.report_after
    if state.in_flight and is_late and _DELIVERY not in state.logged_waits:
        state.in_flight_since = s.now


def log_long_waits(s: Step) -> None:
    """Log each wait longer than five seconds, once per reason (invariant 17).

    A wait is also identified by its start time. A loses quorum and logs that, regains it for a second, and loses it
    again with no Tick in between. The second wait has the same text as the first, but is new and is logged.
    """
    patience = s.state.settings.report_after
    if not s.state.logged_waits and not any(s.now >= since + patience for since in waiting_since(s.state)):
        return
    old = [w for w in waits(s.state, s.now) if s.now >= w.since + patience]
    named: dict[str, tuple[float, str]] = {}
    for w in old:
        reason = "".join(c for c in w.why if not c.isdigit())
        named[w.what] = (w.since, reason)
        if s.state.logged_waits.get(w.what) != named[w.what]:
            cause = w.reason.sentence()
            s.do(log(Logged.WAITING, "warning", what=w.what, seconds=round(s.now - w.since, 3), cause=cause))
    if s.state.logged_waits != FrozenMap(named):
        s.state.logged_waits = FrozenMap(named)
