"""What this node owes each group, and does for it: joins, STOPs, STARTs, leaves, and the links in the kernel. Pure.

All of it is looked at anew after each step from what the table and the kernel show, so nothing is forgotten after an
interruption, and nothing has to be undone: a START that is overtaken is continued as another START.
"""

from errno import EPERM

from libo2cb.events import Event, log
from libo2cb.wording import shown
from ocfs2_controld.core.events import Call as KernelCall
from ocfs2_controld.core.filesystem import Details, Local, MountEvent, Usage
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.group import echo, quorum
from ocfs2_controld.group.eviction import expel
from ocfs2_controld.group.kernel_calls import ask_kernel, take_down
from ocfs2_controld.group.stop import stop_group
from ocfs2_controld.status.reasons import named, title
from protocol.frozen import FrozenMap
from protocol.group import (
    Group,
    HaveLock,
    Join,
    Phase,
    Refuse,
    Stopped,
    Withdraw,
)
from protocol.identity import Life, NodeIdentity

MAX_ERRNO = 4095
"""The kernel's."""
_MAX_NAME = 40
"""Characters of a node's name in a refusal: a STATUS takes some 240 bytes, and the reason comes after the names."""
_MEMBERLESS = (Usage.IDLE, Usage.JOINING, Usage.WITHDRAWING, Usage.LEAVING)
"""Usages in which no client or mount depends on the region: it can be dropped when the table has us out."""


def settle(s: Step, fs: str) -> None:
    """Do what is owed to one group now."""
    state = s.state
    if state.reset is not None or state.ending is not None or not state.found:
        return
    if not state.complete:
        _forget_idle(s, fs)  # between changes nothing is said; this concerns this node alone
        return
    for rule in (
        _resume_adopted,
        _finish,
        _tear_down,
        _send_join_or_leave,
        _answer,
        _expel_unresponsive,
        _update_needed_locks,
    ):
        rule(s, fs, state.local(fs), state.group(fs))


def _forget_idle(s: Step, fs: str) -> None:
    """Forget a filesystem that nobody here wants, once the kernel has nothing of it."""
    local = s.state.local(fs)
    if local.usage is Usage.IDLE and not (local.region or local.links or local.calls) and fs in s.state.locals:
        s.state.locals = s.state.locals.without(fs)
        s.dirty.discard(fs)
        s.needs_changed = True


def _resume_adopted(s: Step, fs: str, local: Local, g: Group) -> None:
    """A group that ran on while this daemon was away is this daemon's again, as it is (rule `away`).

    Only if the kernel has the links that its START asked for. Else it counts as stopped, which this node says to all.
    """
    state = s.state
    if not local.found or g.phase not in (Phase.RUN, Phase.LOCK) or state.me not in g.members or not state.good:
        return
    wanted = {x.node: x for x in g.members}
    local = s.local(fs)
    # Who has left meanwhile is linked until the START that is due for that.
    if wanted.keys() == local.links.keys() or (g.gone and wanted.keys() < local.links.keys()):
        local.found = False
        local.running, local.started, local.stopped_at, local.stop_cause = True, g.start, None, ""
        local.links = FrozenMap({n: wanted.get(n) for n in local.links})
        s.do(log(Event.GROUP_RAN_ON, fs=fs, start=str(g.start), members=[str(x) for x in g.members]))
    else:
        stop_group(s, fs, "its links are not those of its last START")


def _finish(s: Step, fs: str, local: Local, g: Group) -> None:
    """FINISH for a waiting mount, and the end of a withdrawal."""
    if local.usage not in (Usage.JOINING, Usage.WITHDRAWING):
        return
    state, me = s.state, s.state.me
    inside = me in g.members and g.joiner != me
    # Rule `own`: A's START of C's join was overtaken by one that C has not made; C must not hear 0 for its elder.
    if inside and g.phase not in (Phase.START, Phase.RECOVER) and local.running and local.started == g.start:
        s.state.driver.mount_event(s, MountEvent.JOINED, fs)
    elif (
        local.usage is Usage.WITHDRAWING
        and me not in g.members
        and me not in g.queue
        and g.joiner != me
        and not {Join(fs), Withdraw(fs)} & state.said
    ):
        s.state.driver.mount_event(s, MountEvent.WITHDRAWN, fs)


def _tear_down(s: Step, fs: str, local: Local, g: Group) -> None:
    """The table has us out, and nobody here depends on the region: links and region go; so a leave ends."""
    me = s.state.me
    if local.usage not in _MEMBERLESS or me in g.members:
        return
    if local.links or local.region:
        stop_group(s, fs, "this node is not a member")
        take_down(s, fs)
        return
    if local.usage is Usage.LEAVING and not local.calls:
        s.do(log(Event.LEFT, fs=fs, life=str(me)))
        s.state.driver.mount_event(s, MountEvent.LEFT, fs)
    _forget_idle(s, fs)


def _send_join_or_leave(s: Step, fs: str, local: Local, g: Group) -> None:
    """Say what the clients of this node want of the group."""
    if local.usage not in _MEMBERLESS:
        return
    state, me = s.state, s.state.me
    known = me in g.members or me in g.queue or g.joiner == me
    # C withdraws, and a START that waits for a fence has it as a member: too late, FINISH decides. Said all the same,
    # the word would come to nothing, be said again at each delivery, and flood the channel until then.
    waits = me in g.queue or (g.joiner == me and g.phase is not Phase.RECOVER)
    match local.usage:
        case Usage.JOINING if not known and not local.region and state.service is True:
            if state.fencing.join_obstacle is None and Withdraw(fs) not in state.said and s.send(Join(fs)):
                s.do(log(Event.JOIN_ASKED, fs=fs))
        case Usage.WITHDRAWING if waits or Join(fs) in state.said:
            s.send(Withdraw(fs))
        case Usage.LEAVING if me in g.members:
            s.send(state.driver.leave_message(state, fs))
        case Usage.IDLE if waits:
            s.send(Withdraw(fs))
        case Usage.IDLE if me in g.members:
            s.send(state.driver.leave_message(state, fs))
        case _:
            pass


def _answer(s: Step, fs: str, local: Local, g: Group) -> None:
    """Give the answer that this phase asks of us."""
    state, me = s.state, s.state.me
    if me in g.answers or me not in (*g.members, g.joiner):
        return
    match g.phase:
        case Phase.LOCK:
            _lock_answer(s, fs, g)
        case Phase.STOP if me in g.members:
            stop_group(s, fs, f"{named(state, g.joiner)} joins" if g.joiner is not None else "the members change")
            s.send(Stopped(fs, g.start))
        case Phase.START | Phase.RECOVER if me in g.members:
            if local.started != g.start:
                stop_group(s, fs, "the members change")
            state.driver.prepare(s, fs, g)
            if me in g.unstopped:
                s.send(Stopped(fs, g.start))
            elif _may_start(state, g):
                _start(s, fs, g)
        case Phase.RUN if local.region and not local.running and me in g.members and quorum.may_run(state, g):
            s.send(Stopped(fs, g.start))
        case _:
            pass


def _may_start(state: State, g: Group) -> bool:
    """The conditions of a START: ring, quorum, fencing, and that all survivors have stopped (law 6).

    Survivors have made their statements after their STOP, or owe a word that they have stopped since; only daemons that
    are away have not.
    """
    if not quorum.may_run(state, g) or state.table is None:
        return False
    stopped = not g.away and not g.unstopped
    return g.phase is Phase.START or (stopped and set(g.lost) <= set(state.table.fenced))


def _identities(state: State, lives: tuple[Life, ...]) -> frozenset[NodeIdentity]:
    """Of those of these lives that may be locked and linked now."""
    here = (p for x in lives if (p := state.present.get(x.node)) is not None and p.life == x)
    return frozenset(p.identity for p in here if not state.driver.link_blocked_by(state, p.life))


def _lock_needs(state: State, g: Group) -> frozenset[NodeIdentity]:
    """Identities whose lock a join needs here: each member's the joiner's, the joiner's own and those of all."""
    if g.joiner is None:
        return frozenset()
    if g.joiner == state.me:
        return _identities(state, (*g.members, g.joiner))
    return _identities(state, (g.joiner,)) if state.me in g.members else frozenset()


def _lock_answer(s: Step, fs: str, g: Group) -> None:
    state = s.state
    needs = _lock_needs(state, g)
    if g.joiner is None:
        return
    for identity in sorted(needs):
        if identity.key in state.locks.refused:
            errno, reason = state.locks.refused[identity.key]
            by, whom = shown(state.engine.name(state.engine.local), _MAX_NAME), shown(identity.name, _MAX_NAME)
            s.send(Refuse(fs, g.joiner, errno, f"{by} cannot link {whom}: {reason}"))
            return
    expected = len(g.members) + 1 if g.joiner == state.me else 1
    if len(needs) >= expected and all(x.key in state.locks.held for x in needs):
        s.send(HaveLock(fs, g.joiner))


def _may_link(state: State, life: Life) -> bool:
    return any(x.key in state.locks.held for x in _identities(state, (life,)))


def _start(s: Step, fs: str, g: Group) -> None:
    """START: links of lost lives go first, by life and not by name; then the region; then links of new members.

    B dies and comes back at the same address and joins before A has started without its old life: the old link goes
    all the same, and a new one is made for the new life.
    """
    state, local = s.state, s.state.local(fs)
    if not state.driver.may_start(s, fs, g):
        return
    wanted = {x.node: x for x in g.members}
    stale = [n for n, life in local.links.items() if n not in wanted or (life is not None and life != wanted[n])]
    if stale:
        ask_kernel(s, fs, KernelCall.UNLINK, *sorted(stale))
        return
    if not local.region:
        ask_kernel(s, fs, KernelCall.MAKE_REGION)  # and links in the same errand
    missing = [n for n in wanted if n not in local.links]
    if missing:
        ready = [n for n in missing if _may_link(state, wanted[n])]
        if ready:
            # The kernel wants to see itself alive before the others.
            ask_kernel(s, fs, KernelCall.LINK, *sorted(ready, key=lambda n: (n != state.engine.local, n)))
    if missing or not local.region or echo.must_wait(s, fs):
        return
    state.driver.start(s, fs, g)


def _expel_unresponsive(s: Step, fs: str, local: Local, g: Group) -> None:
    """Time those who could answer and do not: after the grace time they are treated as lost."""
    state, me = s.state, s.state.me
    if me not in g.members or fs not in state.locals:
        return
    # Without quorum a member may have good reason not to start: it may not know that the others left cleanly.
    starting = g.phase in (Phase.START, Phase.RECOVER) and state.good and _may_start(state, g)
    stopping = g.phase is Phase.STOP or bool(g.unstopped)
    owed = (g.phase, g.start, g.answers, g.unstopped) if starting or stopping else None
    if owed != local.owed:
        local = s.local(fs)
        local.owed, local.owed_since = owed, None if owed is None else s.now
        return
    if owed is None or local.owed_since is None or s.now < local.owed_since + state.settings.grace_seconds:
        return
    owing = g.unstopped or tuple(x for x in g.members if x not in g.answers)
    done = (x.node for x in g.members if x not in owing)
    if min(x.node for x in g.members) != state.engine.local and me.node != min(done, default=0):
        return
    for life in owing:
        here = state.present.get(life.node)
        if life != me and here is not None and here.life == life:
            silent = s.now - local.owed_since
            asked = "STOP" if stopping else "START"
            why = f"its ocfs2_controld has not answered the {asked} of {title(state, fs)} for {silent:.0f} s"
            expel(s, here.member, why)


def _update_needed_locks(s: Step, fs: str, local: Local, g: Group) -> None:
    """Which locks this filesystem needs now."""
    state = s.state
    needs = frozenset[NodeIdentity]()
    if g.phase in (Phase.LOCK, Phase.STOP, Phase.START):
        needs = _lock_needs(state, g)
    if g.phase in (Phase.START, Phase.RECOVER, Phase.STOP) and state.me in g.members:
        missing = tuple(x for x in g.members if x.node not in local.links)
        if missing:
            needs |= _identities(state, missing)
    if needs != local.needs and fs in state.locals:
        s.quietly(fs).needs = needs
        s.needs_changed = True


def handle_refusal(s: Step, word: Refuse) -> None:
    """A member cannot link this node: its own mount, if it is the joiner, is answered with the reason."""
    if word.joiner == s.state.me:
        # A peer's word, which may be anything: what no STATUS can carry is not handed on to our client (law 13).
        code = word.errno if 0 < word.errno <= MAX_ERRNO else EPERM
        reason = word.reason or f"a member of {title(s.state, word.fs)} cannot link this node, and does not say why"
        s.do(log(Event.JOIN_UNDONE, "warning", fs=word.fs, life=str(word.joiner), cause=reason))
        s.state.driver.mount_event(s, MountEvent.REFUSED, word.fs, Details(code=code, text=reason))


def run_timers(s: Step) -> None:
    """What the passing of time brings to the filesystems of this node."""
    for fs, local in s.state.locals.items():
        if local.retry_at is not None and local.retry_at <= s.now:
            s.local(fs).retry_at = None
        if local.owed_since is not None and local.owed_since + s.state.settings.grace_seconds <= s.now:
            s.dirty.add(fs)
