"""State machine of o2cb_controld: `step(state, now, event)` returns the next state and the actions to run.

It does no I/O and reads no clock. The rules are in four modules: changes (one node entry), lock_requests (one lock
request), shutdown, and cluster (the cluster directory). This module runs them in order: handle the event, reconcile
wanted and existing entries, answer requests, then report to the operator.
"""

from libo2cb.engine.advice import advice
from libo2cb.engine.port import Configured, EngineDown, EngineUp, Members, ShutdownAsked
from libo2cb.events import Event, log
from libo2cb.kernel.limits import about_names
from libo2cb.wording import shown
from o2cb_controld import changes, cluster, lock_requests, shutdown
from o2cb_controld.actions import Action, Exit, NotReady, ReadKernel, Ready, WakeAt
from o2cb_controld.drivers import DRIVERS
from o2cb_controld.events import (
    Asked,
    CallFailed,
    Cancelled,
    Closed,
    ClusterMade,
    ClusterRefused,
    ClusterRemoved,
    ControllerEvent,
    ForgetAsked,
    GrantSent,
    GrantUndeliverable,
    HintUnlocked,
    KernelRead,
    KernelUnread,
    LinksListed,
    LockBusy,
    LockTaken,
    Made,
    Removed,
    Replace,
    ServiceLock,
    Signal,
    Tick,
    UseFound,
)
from o2cb_controld.state import Ending, ExitRequest, LockState, State, Step, Tree, WaitMemory
from o2cb_controld.status.reasons import unready
from o2cb_controld.status.waits import waiting, with_remedy
from o2cb_controld.topology import Nothing, unfit, wanted_nodes
from protocol.frozen import FrozenMap, replace

SETTLED = 1.0
"""Seconds that a reason must persist before it is logged, so that a change in progress is not reported."""
HOLDS_SERVICE = "ocfs2_controld has a filesystem mounted or joining: unmount it first"


def step(state: State, now: float, event: ControllerEvent) -> tuple[State, tuple[Action, ...]]:
    """Process one event.

    Args:
        state: the current state. It is not modified.
        now: seconds on a monotonic clock, the same as in WakeAt. math.inf in a search: every Tick is then due.
        event: what happened.

    Returns:
        The next state, and the actions to run in order.
    """
    if state.ending is Ending.ENDED:
        return state, ()
    s = Step(state, now)
    _dispatch(s, event)
    if s.state.ending is not Ending.ENDED:
        changes.reconcile(s)
        changes.hurry(s)
        shutdown.advance(s)
        DRIVERS[s.state.driver].settle(s)
        lock_requests.answer_all(s)
        _readiness(s)
        _log_long_waits(s)
        _schedule_wakeup(s)
        _forget_readdressed(s)
    return s.state, tuple(s.actions)


def _dispatch(s: Step, event: ControllerEvent) -> None:  # noqa: C901, PLR0912, PLR0915 (one case per event)
    match event:
        case EngineUp():
            _engine_up(s, event)
        case EngineDown(reason):
            _engine_down(s, reason)
        case Configured():
            _configured(s, event)
        case Members():
            _members(s, event)
        case ShutdownAsked(question):
            s.do(log(Event.SHUTDOWN_ASKED, question=question))
            shutdown.request_exit(s, ExitRequest(question=question))
        case KernelRead():
            cluster.read(s, event)
        case KernelUnread():
            cluster.unread(s, event)
        case ClusterMade():
            cluster.made(s)
        case ClusterRemoved():
            shutdown.dispatch(s, shutdown.Cue.REMOVED)
        case ClusterRefused(errno) if s.state.ending is Ending.CLOSING:
            shutdown.cluster_refused(s, errno)
        case ClusterRefused():
            cluster.refused(s, event)
        case LockTaken() | LockBusy() | LinksListed() | Made() | Removed() | CallFailed():
            changes.handle_result(s, event)
        case Asked():
            lock_requests.ask(s, event)
        case Cancelled() | GrantSent() | GrantUndeliverable():
            lock_requests.handle_event(s, event)
        case ForgetAsked():
            lock_requests.forget(s, event)
        case HintUnlocked(connection, number):
            s.state.peers |= {connection}
            s.state.granted -= {(connection, number)}
            changes.dispatch(s, number, changes.Cue.LOOK)
        case Closed(connection):
            lock_requests.closed(s, connection)
        case Signal(name):
            shutdown.request_exit(s, ExitRequest(signal=name))
        case ServiceLock(ok=False) if shutdown.looks_unlocked(s.state):
            shutdown.look_for_use(s)
        case ServiceLock(ok):
            shutdown.dispatch(s, shutdown.Cue.TAKEN if ok else shutdown.Cue.BUSY, HOLDS_SERVICE)
        case UseFound(uses):
            shutdown.found(s, uses)
        case Replace():
            s.state.ending = Ending.ENDED
            s.do(log(Event.REPLACED), log(Event.EXITING, cause="a successor takes over; everything stays"), Exit(0))
        case Tick():
            s.state.alarm = None
            changes.look(s)
            shutdown.due(s)
            cluster.due(s)


def _engine_up(s: Step, event: EngineUp) -> None:
    state, first = s.state, s.state.tree is Tree.UNREAD
    if first and (wrong := cluster.why_not(state, event.cluster)):
        cluster.refuse_to_start(s, wrong)
        return
    s.do(log(Event.ENGINE_UP, cluster=event.cluster, local=event.local))
    if not first and event.cluster != state.engine.cluster:
        # Invariant 15: mounts may need this daemon, so it keeps running and touches neither cluster.
        mine = shown(state.engine.cluster)
        reason = f"it came back as cluster {shown(event.cluster)}; this daemon serves {mine} until it is restarted"
        state.engine = replace(state.engine, up=False, members=None, reason=reason, do=state.setup.begin_anew)
        return
    _configure(s, event)
    state.engine = replace(
        state.engine,
        up=True,
        cluster=event.cluster,
        local=event.local,
        members=None,
        quorate=False,
        ring=None,
        reason="",
        do="",
    )
    DRIVERS[state.driver].engine_connected(s)
    if first:
        state.tree = Tree.READING
    if state.tree in (Tree.READING, Tree.STANDS):
        s.do(ReadKernel(event.cluster))


def _engine_down(s: Step, reason: str) -> None:
    """Handle the loss of corosync. Mounts may be live, so the wanted entries are kept and no change begins."""
    state = s.state
    state.engine = replace(state.engine, up=False, members=None, quorate=False, ring=None, reason=reason, do="")
    state.wishes = tuple(w for w in state.wishes if w.signal)
    s.do(log(Event.ENGINE_DOWN, "warning", cause=reason))
    shutdown.dispatch(s, shutdown.Cue.ENGINE_GONE)


def _configured(s: Step, event: Configured) -> None:
    s.do(log(Event.CONFIGURED, nodes=[n.name for n in event.nodes]))
    _configure(s, event)
    old = {w.number: w.key for w in s.state.wanted}
    _update_wanted(s)
    # corosync.conf gave B a new address while B is running: its kernel still uses the old one.
    s.state.readdressed |= {w.number for w in s.state.wanted if w.key != old.get(w.number, w.key)}


def _configure(s: Step, event: EngineUp | Configured) -> None:
    """Store corosync's configuration, and log each problem in it when it first appears."""
    state, engine = s.state, s.state.engine
    notes = _notes(state, event)
    known = {*engine.configured, *unfit(engine.configured, state.port, state.remedies)}
    for u in unfit(event.nodes, state.port, state.remedies):
        if u not in known:
            s.do(log(Event.NODE_UNFIT, "warning", number=u.number, name=u.name, cause=f"{u.why}; {u.do}"))
    for n in event.nodes:
        if n.unreached and n not in known:
            cause = f"other nodes do not reach {shown(n.name)}: {n.unreached}; {n.do}"
            s.do(log(Event.NOTE, "warning", cause=cause))
    for note in notes:
        if note not in engine.notes:
            s.do(log(Event.NOTE, "warning", cause=note))
    state.engine = replace(engine, configured=event.nodes, notes=notes, renumbered=event.renumbered, votes=event.votes)


def _notes(state: State, event: EngineUp | Configured) -> tuple[str, ...]:
    cluster = event.cluster if isinstance(event, EngineUp) else state.engine.cluster
    names = about_names(cluster, state.driver, (node.name for node in event.nodes))
    numbers = [n.number for n in event.nodes]
    alone = next((n.name for n in event.nodes if event.votes.suffice((n.number,), numbers)), "")
    said = advice(
        len(numbers), state.fencing, two_node=event.two_node, device=bool(event.votes.device), alone=shown(alone)
    )
    return (*event.notes, *names, *said)


def _members(s: Step, event: Members) -> None:
    s.do(
        log(
            Event.MEMBERS,
            ring=str(event.ring),
            quorate=event.quorate,
            members=list(event.members),
            joined=list(event.joined),
            left=list(event.left),
        )
    )
    state = s.state
    if not state.engine.up:
        if not state.engine.do:  # otherwise it is up but serves another cluster: see _engine_up
            s.surprise("engine down", "a membership", "warning")
        return
    state.engine = replace(state.engine, members=event.members, quorate=event.quorate, ring=event.ring)
    # A node that left counts as rebooted, even if it is a member again, and may have a new address.
    state.readdressed -= {*event.left}
    DRIVERS[state.driver].nodes_joined(s, event.joined)
    _update_wanted(s)


def _update_wanted(s: Step) -> None:
    """Recompute the wanted entries from the nodelist and the membership."""
    state, engine = s.state, s.state.engine
    if engine.members is None:
        return
    old = {w.number: w for w in state.wanted}
    driver = DRIVERS[state.driver]
    numbers = driver.wanted_numbers(engine.configured, engine.members)
    state.wanted = driver.directories(wanted_nodes(state.port, engine.configured, numbers, engine.local))
    new = {w.number for w in state.wanted}
    state.readdressed &= new
    for number in sorted(old.keys() - new):
        s.do(log(Event.NODE_UNWANTED, number=number))
    for w in state.wanted:
        if old.get(w.number) != w:
            name = state.called(w.name)
            s.do(log(Event.NODE_WANTED, number=w.number, name=name, address=w.address, port=w.port))


def _forget_readdressed(s: Step) -> None:
    """Stop tracking readdressed nodes whose entry now has the new address."""
    if s.state.readdressed:
        difference = s.state.difference()
        settled = (*difference.renamed(), *difference.renewed())
        done = {n for n in s.state.readdressed if isinstance(difference.need(n), Nothing) or n in settled}
        s.state.readdressed -= done


def _readiness(s: Step) -> None:
    """Report a change of readiness, or of the reason for not being ready (invariant 16)."""
    state, reason = s.state, unready(s.state)
    was, ready = state.ready, not reason
    if (ready, reason) == (was, state.unready):
        return
    state.ready, state.unready = ready, reason
    if ready:
        queued = len(state.slots)
        but = f", but for {queued} queued and named" if queued else ""
        s.do(Ready(), log(Event.READY, cause=f"the node tree is as the cluster engine says{but}"))
    else:
        cause = with_remedy(state, reason)
        s.do(NotReady(reason), log(Event.NOT_READY, "info" if was else "debug", cause=cause))


def _log_long_waits(s: Step) -> None:
    """Log each wait that exceeds `State.patience`, once per reason (invariant 17)."""
    waits: dict[str, WaitMemory] = {}
    for thing, found in waiting(s.state).items():
        reason = found.why
        wait = s.state.waits.get(thing) or WaitMemory(s.now, reason, s.now)
        if wait.reason != reason:
            wait = replace(wait, reason=reason, changed=s.now)
        if wait.named != reason and s.now >= _log_due_at(wait, s.state.patience):
            seconds = round(s.now - wait.since, 1)
            s.do(log(Event.WAITING, "warning", what=thing, seconds=seconds, cause=found.cause))
            wait = replace(wait, named=reason)
        waits[thing] = wait
    s.state.waits = FrozenMap(waits)


def _log_due_at(wait: WaitMemory, patience: float) -> float:
    """Return when to log a wait. A new reason for an old wait must first persist for SETTLED."""
    return max(wait.since + patience, wait.changed + SETTLED)


def _schedule_wakeup(s: Step) -> None:
    """Set the timer to the earliest deadline, or clear it if nothing is waiting."""
    state = s.state
    moments = [x.look_at for x in state.slots.values() if x.kept_back]
    moments += [r.again_at for r in state.requests.values() if r.phase is LockState.QUEUED and r.errno]
    moments += [_log_due_at(w, state.patience) for w in state.waits.values() if w.named != w.reason]
    moments += shutdown.alarms(state) + cluster.alarms(state)
    alarm = min(moments, default=None)
    if alarm != state.alarm:
        state.alarm = alarm
        s.do(WakeAt(alarm))
