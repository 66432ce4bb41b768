"""State machine for the shutdown of this daemon (invariant 15).

A signal and corosync's shutdown request are treated alike. Either is accepted only after the service lock was taken
exclusively and a check under that lock found nothing that needs this daemon. The order matters:

    ocfs2_controld on A was just killed: nobody holds the service lock, but A1B2 is still mounted. The check finds it.
    Or it was just started for a mount: it takes the lock before it makes its first link, so the lock is busy.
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
"""Seconds after which an entry that cannot be removed aborts the shutdown, with the reason (invariant 18)."""
PROMISE = 10.0
"""Seconds within which corosync stops after a yes, unless another client vetoed."""
TRY_AGAIN = 1.0
"""Seconds between attempts to remove the cluster directory."""


class Cue(Enum):
    """The inputs of the shutdown."""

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


# Transitions.


def _claim(s: Step, *_: object) -> None:
    """Request the service lock, so that no new user can appear during the check."""
    s.state.ending = Ending.CLAIMING
    s.do(ClaimService())


def _busy(s: Step, _: Cue, reason: str) -> None:
    """Refuse to exit, because a mount group is active or joining."""
    _remain(s, reason)


def _look(s: Step, *_: object) -> None:
    """Check for users, now that the lock is held."""
    s.state.ending = Ending.INSPECTING
    look_for_use(s)


def _needed(s: Step, _: Cue, reason: str) -> None:
    """Refuse to exit, because links, regions or mounts exist although nobody held the lock."""
    s.do(ReleaseService())
    _remain(s, reason)


def _free(s: Step, *_: object) -> None:
    """Allow corosync to stop, since no user was found. After a signal, also remove the entries."""
    _agree(s)
    if not s.state.wishes:
        s.state.ending, s.state.give_up_at = Ending.PROMISED, s.now + PROMISE
    elif s.state.tree is Tree.STANDS:
        s.state.ending, s.state.give_up_at = Ending.EMPTYING, s.now + LONGEST
    else:
        # Any existing cluster directory may not be ours, so leave it alone.
        _end(s)


def _agree(s: Step, *_: object) -> None:
    """Accept corosync's pending shutdown requests."""
    for wish in s.state.wishes:
        if wish.question is not None:
            _answer(s, wish.question, "nothing here needs the engine", allow=True)
    s.state.wishes = tuple(w for w in s.state.wishes if w.signal)


def _lift(s: Step, *_: object) -> None:
    """Release the service lock, because corosync has stopped or is not going to."""
    s.state.ending = Ending.RUNNING
    s.do(ReleaseService())


def _close(s: Step, *_: object) -> None:
    """Remove the cluster directory, now that the last entry (the local one) is gone."""
    s.state.ending = Ending.CLOSING
    s.do(RemoveCluster(s.state.engine.cluster))


def _retry(s: Step, *_: object) -> None:
    """Schedule a retry, until the timeout: the directory contains something other than a node."""
    s.state.retry_at = s.now + TRY_AGAIN


def _closed(s: Step, *_: object) -> None:
    """Exit, now that the cluster directory is removed."""
    s.state.tree, s.state.errno = Tree.GONE, 0
    s.do(log(Event.CLUSTER_REMOVED, cluster=s.state.engine.cluster))
    _end(s)


def _late(s: Step, *_: object) -> None:
    """Abandon the shutdown; the removed entries are then recreated."""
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
    """Do nothing. A further request to exit is recorded, and answered with the first."""


def _stray(s: Step, cue: Cue, _: str) -> None:
    """Log an unexpected result, and release the lock if it came with one."""
    if cue is Cue.TAKEN:
        s.do(ReleaseService())
    s.surprise(s.state.ending.name, cue.name)


# Helpers.


def _remain(s: Step, reason: str) -> None:
    """Refuse and discard all requests to exit, giving the reason and counting signals (invariant 15)."""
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
    """Exit for a successor: the daemon is still needed, but the service manager would no longer supervise it."""
    for wish in s.state.wishes:
        if wish.question is not None:
            _answer(s, wish.question, reason, allow=False)
    s.state.ending, s.state.wishes = Ending.ENDED, ()
    exiting = log(Event.EXITING, cause=making_way.cause(reason))
    s.do(log(Event.REPLACED, "warning"), exiting, Exit(making_way.MADE_WAY))


def _answer(s: Step, question: int, reason: str, *, allow: bool) -> None:
    """Reply to corosync's shutdown request."""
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
    """Pass an input to the shutdown.

    Args:
        s: the step.
        cue: the input.
        reason: the explanation, for BUSY and NEEDED.
    """
    ENDING[s.state.ending, cue].rule(s, cue, reason)


def request_exit(s: Step, wish: ExitRequest) -> None:
    """Handle a signal or corosync's shutdown request. Repeats of an unanswered request count once."""
    if wish not in s.state.wishes:
        s.state.wishes += (wish,)
    dispatch(s, Cue.WISH)


def looks_unlocked(state: State) -> bool:
    """Whether to look for users of the kernel's tree although the service lock is busy."""
    return state.ending is Ending.CLAIMING and not DRIVERS[state.driver].service_lock_means_use()


def look_for_use(s: Step) -> None:
    """Start the check for users of this daemon."""
    s.do(LookForUse(None if s.state.tree is Tree.UNREAD else s.state.engine.cluster))


def found(s: Step, uses: tuple[str, ...]) -> None:
    """Handle the result of LookForUse."""
    if looks_unlocked(s.state):
        if not uses:
            _agree(s)
        dispatch(
            s, Cue.BUSY, "; ".join(uses) or "ocfs2_controld runs, and needs this node in the kernel: stop it first"
        )
        return
    dispatch(s, Cue.NEEDED if uses else Cue.FREE, "; ".join(uses))


def cluster_refused(s: Step, errno: int) -> None:
    """Handle a failed removal of the cluster directory. ENOENT counts as success."""
    if errno == ENOENT:
        dispatch(s, Cue.REMOVED)
    else:
        s.state.errno = errno
        dispatch(s, Cue.REFUSED)


def advance(s: Step) -> None:
    """Advance the shutdown once the last entry is gone."""
    state = s.state
    if state.ending is Ending.EMPTYING and not state.standing and not any(x.in_flight for x in state.slots.values()):
        dispatch(s, Cue.EMPTY)


def due(s: Step) -> None:
    """Handle an expired timeout or retry timer."""
    state = s.state
    if _gives_up(state) and state.give_up_at <= s.now:
        dispatch(s, Cue.LATE)
    elif _tries_again(state) and state.retry_at <= s.now:
        state.errno = 0
        dispatch(s, Cue.AGAIN)


def alarms(state: State) -> list[float]:
    """Return the times at which `due` has work."""
    return [state.give_up_at] * _gives_up(state) + [state.retry_at] * _tries_again(state)


def _gives_up(state: State) -> bool:
    return state.ending in (Ending.PROMISED, Ending.EMPTYING, Ending.CLOSING)


def _tries_again(state: State) -> bool:
    return state.ending is Ending.CLOSING and state.errno != 0
