"""The mind of ocfs2_controld: (state, time, events) -> (state, actions), without I/O or clock.

The same function runs in the daemon, in the simulation and in the exhaustive search. A step takes events in their
order, then looks at each group that they concern, and ends with the words to say and the actions to do.
"""

from collections.abc import Iterator, Sequence
from errno import EINVAL

from libo2cb.daemon import making_way
from libo2cb.engine.port import (
    ChannelDown,
    ChannelMembers,
    ChannelRing,
    Configured,
    ConfiguredNode,
    EngineDown,
    EngineUp,
    Members,
    ShutdownAsked,
)
from libo2cb.events import Event as Logged
from libo2cb.events import log
from libo2cb.kernel.limits import LAST_NODE
from ocfs2_controld.core.actions import Action, AnswerShutdown, Exit, LeaveChannel, Multicast, Ready
from ocfs2_controld.core.events import (
    Acknowledged,
    Barred,
    ClientClosed,
    ClientGarbled,
    ClientOpened,
    ClientSaid,
    DeviceAnswer,
    Event,
    FenceDone,
    Garbled,
    Heard,
    KernelDone,
    KernelFound,
    LockspaceWaits,
    MountsRead,
    OrderingDown,
    OrderingSaid,
    OrderingUp,
    ProcessEnded,
    ServiceAnswer,
    SignalCame,
    Tick,
)
from ocfs2_controld.core.state import Engine, ServiceKind, Settings, State, Step, Usage
from ocfs2_controld.drivers.dlm import admission, lockspaces, recovery
from ocfs2_controld.drivers.links import holders
from ocfs2_controld.fence import coordinator
from ocfs2_controld.group import channel, kernel_calls, node_locks, phases
from ocfs2_controld.mount import clients
from ocfs2_controld.mount.requests import Details, Happening, happen
from ocfs2_controld.status.reasons import unready, wrong_cluster
from ocfs2_controld.status.waits import waiting_since, waits
from protocol.frozen import FrozenMap, replace
from protocol.group import Envelope, Expel, Goodbye, Identify, Lost, Statement
from protocol.identity import Life
from protocol.ordering import Forgotten


def begin(settings: Settings) -> State:
    """The state of a daemon that has just started. With fs/dlm its shell has the service lock from first to last."""
    return State(settings, service=settings.dlm)


def step(state: State, now: float, events: Sequence[Event]) -> tuple[State, tuple[Action, ...]]:
    """One step.

    Args:
        state: the state before.
        now: seconds; never less than in the step before.
        events: what has happened, in order.

    Returns:
        The state after, and what is to be done, in this order.
    """
    s = Step(state, now)
    for event in events:
        if s.state.ending is None:
            _take(s, event)
    _settle(s, events)
    return s.state, tuple(s.actions)


def _take(s: Step, event: Event) -> None:  # noqa: C901, PLR0912, PLR0915 (one case an event, each a line)
    match event:
        case EngineUp() | EngineDown() | Configured() | Members() | ShutdownAsked():
            _engine(s, event)
        case ChannelMembers():
            channel.members_changed(s, event)
        case ChannelRing():
            channel.ring_changed(s, event)
        case ChannelDown():
            channel.lost(s, event.reason)
        case Heard():
            channel.heard(s, event)
            for word in s.refusals:
                phases.refused(s, word)
            s.refusals.clear()
        case Garbled():
            channel.garbled(s, event)
        case KernelFound():
            _adopt(s, event)
        case KernelDone():
            (lockspaces if s.state.settings.dlm else kernel_calls).kernel_done(s, event)
        case LockspaceWaits():
            lockspaces.asked(s, event.fs, event.waits)
        case MountsRead():
            _mount_table(s, event)
        case ClientOpened():
            clients.opened(s, event)
        case ClientSaid() | ClientGarbled() | ClientClosed():
            clients.said(s, event)
        case ProcessEnded():
            _process_ended(s, event)
        case DeviceAnswer():
            happen(s, Happening.FREE if event.free else Happening.BUSY, event.fs, Details(text=event.why))
        case OrderingUp():
            node_locks.connected(s)
        case OrderingDown():
            node_locks.disconnected(s, event.why)
        case OrderingSaid(Forgotten() as answer) if s.state.settings.dlm:
            recovery.answered(s, answer)
        case OrderingSaid():
            node_locks.heard(s, event)
        case ServiceAnswer():
            phases.service_answered(s, event.held)
        case FenceDone():
            coordinator.answered(s, event)
        case Acknowledged():
            clients.acknowledged(s, event)
        case Barred():
            s.state.barred = event if event.why else None
        case SignalCame():
            _signal(s, event.name)
        case Tick():
            phases.timers(s)


def _engine(s: Step, event: EngineUp | EngineDown | Configured | Members | ShutdownAsked) -> None:
    state, engine = s.state, s.state.engine
    match event:
        case EngineUp():
            _engine_up(s, event)
        case EngineDown():
            state.engine = replace(
                engine, up=False, why=event.reason, do="", quorate=False, ring=None, members=frozenset()
            )
            s.do(log(Logged.ENGINE_DOWN, "error", cause=event.reason))
            # The channel is told of its own loss. A comes back so fast that its daemon is on the channel again before
            # it hears that the membership service was away: what it heard there since is not to be forgotten.
            channel.halt_all(s, f"the cluster engine is lost: {event.reason}")
        case Configured():
            former = _former(engine, event.nodes)
            state.engine = replace(
                engine,
                nodes=event.nodes,
                former=former,
                two_node=event.two_node,
                notes=event.notes,
                votes=event.votes,
            )
            s.do(log(Logged.CONFIGURED, nodes=[f"{n.number} {n.name} {n.address}" for n in event.nodes]))
            s.dirty.update(s.state.locals)
        case Members():
            _members(s, event)
        case ShutdownAsked():
            s.do(log(Logged.SHUTDOWN_ASKED, question=event.question))
            allow, why = not s.state.locals, "no filesystem is mounted here" if not s.state.locals else _live(s.state)
            s.do(
                AnswerShutdown(event.question, allow, why),
                log(Logged.SHUTDOWN_ANSWERED, question=event.question, allow=allow, cause=why),
            )


def _engine_up(s: Step, event: EngineUp) -> None:
    engine = s.state.engine
    s.do(log(Logged.ENGINE_UP, cluster=event.cluster, local=event.local))
    if s.state.settings.cluster not in ("", event.cluster):
        expected = s.state.settings.cluster
        why = f"it is of cluster {event.cluster}, and cluster.name in controld.toml is {expected}"
        s.state.engine = replace(engine, up=False, why=why, do="correct one of them, and restart what has read it")
        return
    if s.state.locals and engine.cluster not in ("", event.cluster):
        # What is mounted here is of the cluster that was: groups of two clusters must not meet in one table.
        why = f"it came back as cluster {event.cluster}; this daemon serves {engine.cluster} until it is restarted"
        s.state.engine = replace(engine, up=False, why=why, do=s.state.settings.setup.begin_anew)
        return
    s.state.engine = Engine(
        up=True,
        why="",
        cluster=event.cluster,
        local=event.local,
        nodes=event.nodes,
        former=_former(engine, event.nodes),
        two_node=event.two_node,
        notes=event.notes,
        votes=event.votes,
    )
    if s.state.member in s.state.channel.expelled:
        # The word was heard before this daemon knew its own number, and so not taken to be about itself.
        channel.reset(s, "it was expelled before it could answer")
    for fs, local in s.state.locals.items():
        if local.usage is Usage.JOINING and local.cluster not in ("", event.cluster):
            text = wrong_cluster(local.cluster, event.cluster)
            happen(s, Happening.REFUSED, fs, Details(code=EINVAL, text=text))


def _former(engine: Engine, nodes: Sequence[ConfiguredNode]) -> FrozenMap[int, ConfiguredNode]:
    """Who has left the configuration once these are in it."""
    stays = {n.number for n in nodes}
    known = (*engine.former.values(), *engine.nodes)
    return FrozenMap({n.number: n for n in known if n.number not in stays and n.number <= LAST_NODE})


def _members(s: Step, event: Members) -> None:
    """The membership: by its joined and left lists, since a fast restart changes no set."""
    engine = s.state.engine
    gone = sorted({*engine.gone_at, *event.left} - set(event.members))
    since = (engine.quorate_since if engine.quorate_since is not None else s.now) if event.quorate else None
    s.state.engine = replace(
        engine,
        ring=event.ring,
        quorate=event.quorate,
        members=frozenset(event.members),
        # Without quorum it is rather this node that left: A is cut off alone, sees B and C "leave", and is back.
        # B's daemon had died meanwhile; B itself was never away, and A must not call it lost.
        left_at=engine.left_at.merge(dict.fromkeys(event.left if event.quorate else (), event.ring)),
        appeared=engine.appeared.merge(dict.fromkeys(event.joined, s.now)),
        gone_at=FrozenMap({n: engine.gone_at.get(n, s.now) for n in gone}),
        quorate_since=since,
    )
    if s.state.evictions:
        stay = set(event.members) - set(event.left)
        s.state.evictions = FrozenMap({n: out for n, out in s.state.evictions.items() if n in stay})
    s.do(
        log(
            Logged.MEMBERS,
            ring=str(event.ring),
            quorate=event.quorate,
            members=list(event.members),
            joined=list(event.joined),
            left=list(event.left),
        )
    )
    if not event.quorate:
        channel.halt_all(s, "quorum is lost")
    s.dirty.update(s.state.locals)


def _live(state: State) -> str:
    names = [local.label or fs for fs, local in sorted(state.locals.items())]
    return f"mount groups are live on this node: {', '.join(names)}; unmount first"


def _signal(s: Step, name: str) -> None:
    """No quiet exit (law 15): while a group is live, no signal ends the daemon, and none is remembered."""
    if s.state.locals and name == making_way.SIGNAL:
        s.state.ending = making_way.cause(_live(s.state))
        s.do(log(Logged.REPLACED, "warning"), Exit(making_way.MADE_WAY, s.state.ending))
        return
    if s.state.locals:
        s.count("signals_refused")
        s.do(log(Logged.SIGNAL_REFUSED, "warning", signal=name, cause=_live(s.state)))
        return
    why = f"{name}, and no group is live"
    if s.state.complete:
        s.words.append(Goodbye())
    _flush(s)
    s.state.ending = why
    s.do(LeaveChannel(), Exit(0, why))


def _adopt(s: Step, event: KernelFound) -> None:
    """What an earlier run left in the kernel is ours again, and torn down only if nobody uses it (law 5)."""
    s.state.found, s.state.standing = True, event.local
    for fs, numbers in sorted(event.regions.items()):
        links: dict[int, Life | None] = dict.fromkeys(numbers)
        points = s.state.mounts.get(fs, ())
        path, label = event.sources.get(fs, ("", ""))
        local = s.quietly(fs)
        local.region, local.links, local.mount_points = True, FrozenMap(links), points
        local.found = True  # nothing but this daemon stops a group of links
        local.path, local.label = path, label
        local.services = holders.found(event.tools.get(fs, ()), event.hands.get(fs, 0))
        local.since = local.stopped_at = s.now
        s.do(log(Logged.ADOPTED, fs=fs, links=list(numbers)))
        happen(s, Happening.ADOPTED, fs)
    for space in event.lockspaces:
        lockspaces.adopt(s, space, event.sources.get(space.name, ("", "")))


def _mount_table(s: Step, event: MountsRead) -> None:
    s.state.mounts = event.mounts
    for fs, local in s.state.locals.items():
        points = event.mounts.get(fs, ())
        if points == local.mount_points:
            continue
        was = local.mount_points
        s.local(fs).mount_points = points
        for point in points:
            if point not in was:
                s.do(log(Logged.MOUNT_SEEN, fs=fs, mount_point=point))
        if s.state.settings.dlm:  # the kernel says when a lockspace comes and goes: the table is for people
            s.local(fs).path, s.local(fs).label = event.sources.get(fs, (local.path, local.label))
        elif points and not was:
            happen(s, Happening.MOUNT_SEEN, fs)
        elif was and not points:
            happen(s, Happening.MOUNT_GONE, fs)


def _find_strays(s: Step) -> None:
    """Mounts whose clients asked nobody: no other node links this one for them, nor hears of its death there."""
    state = s.state
    alone = state.mounts.keys() - state.locals.keys()
    if alone != state.strays.keys():
        state.strays = FrozenMap({fs: state.strays.get(fs, s.now) for fs in sorted(alone)})


def _process_ended(s: Step, event: ProcessEnded) -> None:
    for fs, local in s.state.locals.items():
        for name, service in local.services.items():
            ours = (service.pid, service.started) == (event.pid, event.started)
            if ours and service.kind is ServiceKind.TOOL:
                happen(s, Happening.HOLDER_GONE, fs, Details(service=name))


def _settle(s: Step, events: Sequence[Event]) -> None:
    """Look at everything that the events concern, until nothing follows any more."""
    if s.state.ending is None:
        channel.tell(s)
        _identify(s)
        _lost_for_good(s)
        _owed_statements(s)
        if s.state.settings.dlm:
            recovery.look(s)
        _settle_groups(s)
        coordinator.settle(s)
        channel.settle_evictions(s)
        if s.state.settings.dlm:
            admission.settle(s)
        else:
            phases.settle_service(s)
        _readiness(s)
        if s.state.strays or any(isinstance(event, MountsRead | KernelFound) for event in events):
            _find_strays(s)
        if any(isinstance(event, Tick) for event in events):
            _name_waits(s)
    _flush(s)


def _settle_groups(s: Step) -> None:
    lockspaces.settle_join(s)
    while s.dirty or s.needs_changed:
        for fs in sorted(s.dirty):
            s.dirty.discard(fs)
            phases.settle(s, fs)
        if s.needs_changed:
            node_locks.settle(s)
            s.dirty.update(fs for fs, local in s.state.locals.items() if local.needs)
            lockspaces.settle_join(s)  # it may have waited for a leave that has just ended


def _flush(s: Step) -> None:
    """Say the words of this step: those that name a view by themselves, the others in the name of the change."""
    if not s.words:
        return
    free = tuple(w for w in s.words if isinstance(w, Statement | Expel))
    tagged = tuple(w for w in s.words if not isinstance(w, Statement | Expel))
    if free:
        s.do(Multicast(Envelope(None, free)))
    if tagged and s.state.channel.change is not None:
        s.do(Multicast(Envelope(s.state.channel.change, tagged)))
    s.words.clear()


def _identify(s: Step) -> None:
    """Tell the others when a reload of the configuration has given this node another identity."""
    state = s.state
    here, identity = state.present.get(state.engine.local), state.identity
    if state.complete and here is not None and identity is not None and identity != here.identity:
        s.say(Identify(identity))


def has_left(state: State, life: Life) -> bool:
    """Whether a node whose daemon is away has left the engine since it last spoke on the channel.

    Judged by rings, since nothing orders the two services: B leaves and comes back, its new daemon speaks in ring 7 and
    dies, and only now the quorum service tells that B left in ring 6. That is over: B is still here.
    """
    engine = state.engine
    spoke = state.spoke.get(life.node)
    if spoke is None or engine.ring is None:
        return False
    left = engine.left_at.get(life.node)
    return (left is not None and left > spoke) or (life.node not in engine.members and engine.ring > spoke)


def _lost_for_good(s: Step) -> None:
    """PROCDOWN followed by the node's leaving the engine loses the life; so does silence for the grace time (law 8)."""
    state = s.state
    if not state.complete or state.table is None:
        return
    if not state.away:  # since when each daemon is away that some group names
        return
    away = sorted({x for g in state.table.groups.values() for x in g.away})
    lowest = state.actor == state.engine.local
    for life in away:
        since = state.away.get(life.node, s.now)
        if has_left(state, life):
            channel.halt_groups_of(s, life.node, f"{state.engine.name(life.node)}: it is gone")
            s.say(Lost(life, "it has left the engine"))
        elif lowest and s.now >= since + state.settings.grace_seconds:
            s.say(Lost(life, f"its daemon was silent for {s.now - since:.0f} s"))


def _owed_statements(s: Step) -> None:
    """A member whose statement is missing for the grace time is expelled; one of those who have stated says so.

    If possible one that has a table. F runs on B and C; C's daemon hangs, and A's is started anew. Of A, which nobody
    knows, B would not take it that C has to go (channel._expel). A would, and wait in vain for B in a view without C.
    """
    state = s.state
    silent = s.now - state.channel.since
    if silent < state.settings.grace_seconds or state.channel.change is not None or state.reset is not None:
        return
    view, statements = state.view, state.channel.statements
    speaker = min(statements, key=lambda m: (statements[m].table is None, m), default=None)
    if view is None or speaker != state.member:
        return
    for m in view.members:
        if m not in statements:
            channel.expel(s, m, f"its ocfs2_controld has not answered for {silent:.0f} s")


def _readiness(s: Step) -> None:
    state = s.state
    why = unready(state)
    ready = not why
    if ready != state.ready:
        state.ready = ready
        event = Logged.READY if ready else Logged.NOT_READY
        s.do(Ready(ready), log(event, cause=why or "the groups of this node are known"))


def _name_waits(s: Step) -> None:
    """Whatever waits longer than five seconds says why, once for each reason (law 17).

    A wait is known by when it began, too: A has no quorum and says so, has it again for a second, and loses it. No
    Tick came between, and the second wait has the words of the first; it is another one, and is said.
    """
    patience = s.state.settings.naming_seconds
    if not s.state.named and not any(s.now - since >= patience for since in waiting_since(s.state)):
        return
    old = [w for w in waits(s.state, s.now) if s.now - w.since >= patience]
    named: dict[str, tuple[float, str]] = {}
    for w in old:
        reason = "".join(c for c in w.why if not c.isdigit())
        named[w.what] = (w.since, reason)
        if s.state.named.get(w.what) != named[w.what]:
            cause = f"{w.why}; do: {w.do}" if w.do else w.why
            s.do(log(Logged.WAITING, "warning", what=w.what, seconds=round(s.now - w.since, 3), cause=cause))
    if s.state.named != FrozenMap(named):
        s.state.named = FrozenMap(named)


def next_wake(state: State, now: float) -> float | None:
    """When the mind wants a Tick, if nothing else happens before; None for never."""
    return min((at for at in _wakes(state, now) if at > now), default=None)


def _wakes(state: State, now: float) -> Iterator[float]:
    grace = state.settings.grace_seconds
    yield from _wakes_of_locals(state)
    if state.view is not None and state.channel.change is None:
        yield state.channel.since + grace
    if state.join is not None:
        yield state.join.deadline
    yield from (mounter.deadline for mounter in state.mounters.values())
    for fence in state.fences.values():
        yield fence.due
    for since in state.away.values():
        yield since + grace
    yield from (out.due for out in state.evictions.values())
    if state.locals and state.service is False:
        yield state.service_at
    for since in waiting_since(state):
        # Looked at again in the same rhythm, for the reason may have changed.
        patience = state.settings.naming_seconds
        yield since + patience * max(1, (now - since) // patience + 1)


def _wakes_of_locals(state: State) -> Iterator[float]:
    # Asked after each step, and most have nothing due: no more than a test for each.
    for local in state.locals.values():
        if local.deadline is not None:
            yield local.deadline
        if local.check_at is not None:
            yield local.check_at
        if local.retry_at is not None:
            yield local.retry_at
        if local.owed_since is not None:
            yield local.owed_since + state.settings.grace_seconds
        if local.usage is Usage.RELEASING and state.table is None:
            yield local.since + channel.DEVICE_SECONDS
