"""Whether and how this daemon ends (law 15, story 12).

A signal and the engine's question are one wish. It is granted only after the service lock was taken exclusively and,
under it, nothing was found that needs us. The order matters:

    ocfs2_controld on A was killed a moment ago: nobody holds the service lock, and A1B2 is still mounted. The look
    finds it. Or it was just started, for a mount: it holds the lock before it makes its first link. The lock is busy.
"""

from collections.abc import Callable
from enum import Enum
from errno import ENOENT
from typing import TypeAlias

from libo2cb.daemon import making_way
from libo2cb.daemon.machine import Row, Table, to
from libo2cb.events import Event, log
from libo2cb.wording import errno_words, shown
from o2cb_controld.actions import AnswerShutdown, ClaimService, Exit, LookForUse, ReleaseService, RemoveCluster
from o2cb_controld.drivers import DRIVERS
from o2cb_controld.state import Ending, ExitRequest, State, Step, Tree
from o2cb_controld.status.reasons import of_cause
from protocol.frozen import replace

LONGEST = 20.0
"""Seconds: a node that cannot be removed for so long makes us stay, with the reason (law 18)."""
PROMISE = 10.0
"""Seconds: the engine stops within this after a yes, or somebody else said no."""
TRY_AGAIN = 1.0
"""Seconds between two tries to remove the cluster."""


class Cue(Enum):
    """What the ending can be told."""

    WISH = "somebody asks us to end"
    TAKEN = "the service lock is held"
    BUSY = "ocfs2_controld holds the service lock"
    NEEDED = "something needs us"
    FREE = "nothing needs us"
    EMPTY = "no node stands any more"
    REMOVED = "the cluster is gone"
    REFUSED = "the cluster cannot be removed"
    AGAIN = "try again to remove it"
    LATE = "it takes too long"
    ENGINE_GONE = "the engine went away"


# What follows for the ending.


def _claim(s: Step, *_: object) -> None:
    """Nobody may begin to need us while we look."""
    s.state.ending = Ending.CLAIMING
    s.do(ClaimService())


def _busy(s: Step, _: Cue, reason: str) -> None:
    """A group lives or joins."""
    _remain(s, reason)


def _look(s: Step, *_: object) -> None:
    """The lock is ours: look for whom needs us."""
    s.state.ending = Ending.INSPECTING
    look_for_use(s)


def _needed(s: Step, _: Cue, reason: str) -> None:
    """Links, regions or mounts stand, even if nobody holds the lock."""
    s.do(ReleaseService())
    _remain(s, reason)


def _free(s: Step, *_: object) -> None:
    """Nobody needs us: the engine may stop; on a signal the nodes go, too."""
    _agree(s)
    if not s.state.wishes:
        s.state.ending, s.state.give_up_at = Ending.PROMISED, s.now + PROMISE
    elif s.state.tree is Tree.STANDS:
        s.state.ending, s.state.give_up_at = Ending.EMPTYING, s.now + LONGEST
    else:
        # Whose the tree is that may stand, is not known: it is left as it is.
        _end(s)


def _agree(s: Step, *_: object) -> None:
    """The engine may stop."""
    for wish in s.state.wishes:
        if wish.question is not None:
            _answer(s, wish.question, "nothing here needs the engine", allow=True)
    s.state.wishes = tuple(w for w in s.state.wishes if w.signal)


def _lift(s: Step, *_: object) -> None:
    """The engine has stopped, or will not: the service lock is free again."""
    s.state.ending = Ending.RUNNING
    s.do(ReleaseService())


def _close(s: Step, *_: object) -> None:
    """All nodes are gone, the local one last: the cluster goes."""
    s.state.ending = Ending.CLOSING
    s.do(RemoveCluster(s.state.engine.cluster))


def _retry(s: Step, *_: object) -> None:
    """Something stands in it that is not a node: try again until it takes too long."""
    s.state.retry_at = s.now + TRY_AGAIN


def _closed(s: Step, *_: object) -> None:
    """Done."""
    s.state.tree, s.state.errno = Tree.GONE, 0
    s.do(log(Event.CLUSTER_REMOVED, cluster=s.state.engine.cluster))
    _end(s)


def _late(s: Step, *_: object) -> None:
    """Give up, stay, and make again what was removed."""
    state = s.state
    reasons = [
        f"node {shown(state.name_of(n))}: {of_cause(x.cause)}" for n, x in sorted(state.slots.items()) if x.cause
    ]
    if state.errno and not reasons:
        reasons = [f"the kernel says {errno_words(state.errno)} to the removal of the cluster"]
    state.errno = 0
    s.do(ReleaseService())
    _remain(s, "; ".join(reasons) or "a node could not be removed in time")


def _stay(*_: object) -> None:
    """As it is. A further wish is noted, and answered with the first."""


def _stray(s: Step, cue: Cue, _: str) -> None:
    """An answer to what was not asked. A lock that came so is given back."""
    if cue is Cue.TAKEN:
        s.do(ReleaseService())
    s.surprise(s.state.ending.name, cue.name)


# What the rules share.


def _remain(s: Step, reason: str) -> None:
    """Law 15: no quiet exit. Everybody who asked is told, counted, and nothing is remembered."""
    if any(wish.signal == making_way.SIGNAL for wish in s.state.wishes):
        _make_way(s, reason)
        return
    totals = s.state.totals
    counts, last = dict(totals.refused_signals), totals.last_refusal
    for wish in s.state.wishes:
        if wish.question is not None:
            _answer(s, wish.question, reason, allow=False)
        else:
            counts[wish.signal], last = counts.get(wish.signal, 0) + 1, reason
            s.do(log(Event.SIGNAL_REFUSED, "warning", signal=wish.signal, cause=reason))
    s.state.ending, s.state.wishes = Ending.RUNNING, ()
    s.state.totals = replace(totals, refused_signals=tuple(sorted(counts.items())), last_refusal=last)


def _make_way(s: Step, reason: str) -> None:
    """We are needed, and the service manager will not watch us any longer: a successor has to come."""
    for wish in s.state.wishes:
        if wish.question is not None:
            _answer(s, wish.question, reason, allow=False)
    s.state.ending, s.state.wishes = Ending.ENDED, ()
    exiting = log(Event.EXITING, cause=making_way.cause(reason))
    s.do(log(Event.REPLACED, "warning"), exiting, Exit(making_way.MADE_WAY))


def _answer(s: Step, question: int, reason: str, *, allow: bool) -> None:
    """Answer the engine's question."""
    level = "info" if allow else "warning"
    s.do(
        AnswerShutdown(question, allow, reason),
        log(Event.SHUTDOWN_ANSWERED, level, question=question, allow=allow, cause=reason),
    )


def _end(s: Step) -> None:
    s.state.ending = Ending.ENDED
    s.do(log(Event.EXITING, cause="asked to end, and nothing needs this daemon"), Exit(0))


Rule: TypeAlias = Callable[[Step, Cue, str], None]
_E = Ending

ENDING: Table[Ending, Cue, Rule] = Table.of(
    "The end of o2cb_controld",
    Ending,
    {
        Cue.WISH: Row(
            _stay,
            {
                _E.RUNNING: to(_claim, _E.CLAIMING),
                _E.PROMISED: to(_look, _E.INSPECTING),
                _E.EMPTYING: to(_agree),
                _E.CLOSING: to(_agree),
            },
        ),
        Cue.TAKEN: Row(_stray, {_E.CLAIMING: to(_look, _E.INSPECTING), _E.ENDED: to(_stay)}),
        Cue.BUSY: Row(_stray, {_E.CLAIMING: to(_busy, _E.RUNNING, _E.ENDED), _E.ENDED: to(_stay)}),
        Cue.NEEDED: Row(_stray, {_E.INSPECTING: to(_needed, _E.RUNNING, _E.ENDED), _E.ENDED: to(_stay)}),
        Cue.FREE: Row(_stray, {_E.INSPECTING: to(_free, _E.PROMISED, _E.EMPTYING, _E.ENDED), _E.ENDED: to(_stay)}),
        Cue.EMPTY: Row(_stay, {_E.EMPTYING: to(_close, _E.CLOSING)}),
        Cue.REMOVED: Row(_stray, {_E.CLOSING: to(_closed, _E.ENDED), _E.ENDED: to(_stay)}),
        Cue.REFUSED: Row(_stray, {_E.CLOSING: to(_retry), _E.ENDED: to(_stay)}),
        Cue.AGAIN: Row(_stay, {_E.CLOSING: to(_close)}),
        Cue.LATE: Row(
            _stay,
            {
                _E.PROMISED: to(_lift, _E.RUNNING),
                _E.EMPTYING: to(_late, _E.RUNNING, _E.ENDED),
                _E.CLOSING: to(_late, _E.RUNNING, _E.ENDED),
            },
        ),
        Cue.ENGINE_GONE: Row(_stay, {_E.PROMISED: to(_lift, _E.RUNNING)}),
    },
)


def dispatch(s: Step, cue: Cue, reason: str = "") -> None:
    """Tell the ending something.

    Args:
        s: the step.
        cue: what.
        reason: why, for BUSY and NEEDED.
    """
    ENDING[s.state.ending, cue].rule(s, cue, reason)


def request_exit(s: Step, wish: ExitRequest) -> None:
    """A signal, or the engine's question. The same said again, before it was answered, is one wish."""
    if wish not in s.state.wishes:
        s.state.wishes += (wish,)
    dispatch(s, Cue.WISH)


def looks_unlocked(state: State) -> bool:
    """Whether to look for users of the kernel's tree although the service lock is busy."""
    return state.ending is Ending.CLAIMING and not DRIVERS[state.driver].service_lock_means_use()


def look_for_use(s: Step) -> None:
    """Ask what needs us."""
    s.do(LookForUse(None if s.state.tree is Tree.UNREAD else s.state.engine.cluster))


def found(s: Step, uses: tuple[str, ...]) -> None:
    """What LookForUse has found."""
    if looks_unlocked(s.state):
        if not uses:
            _agree(s)
        dispatch(
            s, Cue.BUSY, "; ".join(uses) or "ocfs2_controld runs, and needs this node in the kernel: stop it first"
        )
        return
    dispatch(s, Cue.NEEDED if uses else Cue.FREE, "; ".join(uses))


def cluster_refused(s: Step, errno: int) -> None:
    """The cluster cannot be removed; that it is gone already is as good."""
    if errno == ENOENT:
        dispatch(s, Cue.REMOVED)
    else:
        s.state.errno = errno
        dispatch(s, Cue.REFUSED)


def advance(s: Step) -> None:
    """What follows from the state alone: the last node is gone."""
    state = s.state
    if state.ending is Ending.EMPTYING and not state.standing and not any(x.in_flight for x in state.slots.values()):
        dispatch(s, Cue.EMPTY)


def due(s: Step) -> None:
    """What follows from the time alone."""
    state = s.state
    if _gives_up(state) and state.give_up_at <= s.now:
        dispatch(s, Cue.LATE)
    elif _tries_again(state) and state.retry_at <= s.now:
        state.errno = 0
        dispatch(s, Cue.AGAIN)


def alarms(state: State) -> list[float]:
    """When `due` has something to do."""
    return [state.give_up_at] * _gives_up(state) + [state.retry_at] * _tries_again(state)


def _gives_up(state: State) -> bool:
    return state.ending in (Ending.PROMISED, Ending.EMPTYING, Ending.CLOSING)


def _tries_again(state: State) -> bool:
    return state.ending is Ending.CLOSING and state.errno != 0
