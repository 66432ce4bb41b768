"""State machine for requests for node-entry locks.

A lock is granted for exactly one identity of a node. The requested, wanted and existing identities must be equal, or A
would link B's new boot to B's old address. No removal is allowed by a record of past grants: the kernel's flock is
that record, and it outlives both daemons.
"""

from collections.abc import Callable
from enum import Enum
from errno import EBUSY, EINVAL, ENOENT, ESHUTDOWN
from typing import TypeAlias

from libo2cb.daemon.machine import Row, Table, to
from libo2cb.events import Event, Log, log
from libo2cb.wording import errno_text, shown
from o2cb_controld.actions import DropConnection, Grant, SendMessage
from o2cb_controld.changes import retry_soon
from o2cb_controld.drivers import DRIVERS
from o2cb_controld.events import ForgetRequested, GrantSent, GrantUndeliverable, LockCancelled, LockRequested
from o2cb_controld.state import LockState, Pin, Request, Requests, State, Step
from o2cb_controld.status.reasons import BEING_CHANGED, describe_change, queue_reason, suspension
from o2cb_controld.topology import why_invalid
from protocol.frozen import frozen, replace
from protocol.identity import NodeIdentity, endpoint
from protocol.ordering import Queued
from protocol.ordering import Refused as LockRefused

MAX_REQUESTS = 4096
"""Limit on unfinished requests per connection; far above 254 nodes in a handful of joins."""
RETRY_SECONDS = 1.0
"""Seconds before a grant that got no descriptor is retried."""


@frozen
class Now:
    """The lock may be granted at once."""


@frozen
class Later:
    """The lock cannot be granted yet, and why."""

    reason: str


@frozen
class Never:
    """The lock can never be granted, and why."""

    errno: int
    reason: str


Verdict: TypeAlias = Now | Later | Never


def verdict(state: State, asked: NodeIdentity) -> Verdict:
    """Return the current verdict on a request for this identity."""
    if never := _impossible(state, asked):
        return never
    if suspended := suspension(state):
        return Later(suspended.why)
    number, difference = asked.number, state.difference()
    wanted = difference.wanted.get(number)
    if wanted is None:
        return Later(f"{asked} is not in this node's membership, or not yet")
    slot = state.slots.get(number)
    if DRIVERS[state.driver].keeps_local(state, number) and not difference.exists(wanted):
        return Never(EBUSY, f"this node's address was changed to {wanted.address}: {state.setup.restart_all}")
    is_pinned_by_a_group = slot is not None and slot.cause is not None and slot.cause.pin is not Pin.KERNEL
    if number in state.readdressed and is_pinned_by_a_group:
        # A reload changed B's address while B is running and linked. Its kernel still uses the old address, so the
        # change must wait until B has left the mount groups here. Another mount would make it wait forever.
        return Never(
            EBUSY,
            f"the address of {shown(asked.name)} was changed to {endpoint(wanted.address, wanted.port)} while it is in"
            " a mount group here: unmount its filesystems first, or reset it",
        )
    if wanted.key != asked.key:
        return Later(f"the request is for {asked}, but the nodelist here has {state.with_display_name(wanted)}")
    if not difference.exists(wanted):
        need = difference.need(number)
        return Later(f"{describe_change(state, number, need)} waits: {queue_reason(state, number, need).why}")
    if slot is not None and slot.in_flight:
        return Later(BEING_CHANGED)
    return Now()


def _impossible(state: State, asked: NodeIdentity) -> Never | None:
    if reason := why_invalid(asked, state.remedies, state.limits):
        return Never(EINVAL, reason)
    if state.shutting_down:
        return Never(ESHUTDOWN, "o2cb_controld is shutting down: start it again, then mount")
    if reason := DRIVERS[state.driver].refuses_locks():
        return Never(EINVAL, reason)
    if asked.port != state.port:
        return Never(EINVAL, f"{asked} uses port {asked.port}, but cluster.port here is {state.port}")
    if state.engine.up and all(c.number != asked.number for c in state.engine.configured):
        cluster = shown(state.engine.cluster)
        return Never(ENOENT, f"cluster {cluster} has no node {asked}: add it to the nodelist first")
    return None


class Input(Enum):
    """The inputs of a request."""

    GRANT = "it may be granted"
    WAIT = "not yet"
    NEVER = "never"
    CANCEL = "cancelled"
    SENT = "the descriptor is in the socket"
    SEND_FAILED = "no descriptor could be opened"


# Transitions.


def _grant(s: Step, r: Request, *_: object) -> None:
    """Send the lock."""
    r = s.request(r)
    r.phase, r.errno = LockState.GRANTED, 0
    s.do(Grant(r.connection, r.request, r.identity.number))


def _queue(s: Step, r: Request, _: Input, reason: str, *__: object) -> None:
    """Send QUEUED with the reason, and repeat it only when the reason changes."""
    if r.phase is not LockState.QUEUED or r.reason != reason:
        _wait(s, r, reason)


def _refuse(s: Step, r: Request, _: Input, reason: str, errno: int) -> None:
    """Refuse the request, with the reason."""
    s.drop_request(r)
    s.do(SendMessage(r.connection, LockRefused(r.request, errno, reason)), _log(Event.LOCK_REFUSED, r, reason, errno))


def _discard(s: Step, r: Request, *_: object) -> None:
    """Discard a cancelled request."""
    s.drop_request(r)
    s.do(_log(Event.LOCK_CANCELLED, r))


def _finish(s: Step, r: Request, *_: object) -> None:
    """Finish a request whose grant was sent."""
    s.drop_request(r)
    s.state.granted |= {(r.connection, r.identity.number)}
    s.do(_log(Event.LOCK_GRANTED, r))


def _schedule_retry(s: Step, r: Request, _: Input, __: str, errno: int) -> None:
    """Retry in a second, because no descriptor could be obtained."""
    r = s.request(r)
    r.errno, r.retry_at = errno, s.now + RETRY_SECONDS
    _wait(s, r, f"cannot open its lock file: {errno_text(errno)}; retrying every second", errno)


def _ignore(*_: object) -> None:
    """Do nothing. A grant in transit keeps the entry from changing, so it is valid whatever the verdict is now."""


def _unexpected(s: Step, r: Request, event: Input, *_: object) -> None:
    """Log the result of a grant that was never issued."""
    s.surprise(r.phase.name, f"{event.name} of request {r.request}")


def _wait(s: Step, r: Request, reason: str, errno: int | None = None) -> None:
    r = s.request(r)
    r.phase, r.reason = LockState.QUEUED, reason
    s.do(SendMessage(r.connection, Queued(r.request, reason)), _log(Event.LOCK_QUEUED, r, reason, errno))


def _log(event: Event, r: Request, cause: str | None = None, errno: int | None = None) -> Log:
    i = r.identity
    return log(event, number=i.number, address=i.address, port=i.port, request=r.request, errno=errno, cause=cause)


Rule: TypeAlias = Callable[[Step, Request, Input, str, int], None]
_OPEN = (LockState.ASKED, LockState.QUEUED)

REQUEST: Table[LockState, Input, Rule] = Table.of(
    "One lock request",
    LockState,
    {
        Input.GRANT: Row(_ignore, dict.fromkeys(_OPEN, to(_grant, LockState.GRANTED))),
        Input.WAIT: Row(_ignore, dict.fromkeys(_OPEN, to(_queue, LockState.QUEUED))),
        Input.NEVER: Row(_ignore, dict.fromkeys(_OPEN, to(_refuse, LockState.GONE))),
        # If CANCEL crosses the grant, the requester no longer knows the request and closes the descriptor.
        Input.CANCEL: Row(_ignore, dict.fromkeys((*_OPEN, LockState.GRANTED), to(_discard, LockState.GONE))),
        Input.SENT: Row(_unexpected, {LockState.GRANTED: to(_finish, LockState.GONE), LockState.GONE: to(_ignore)}),
        Input.SEND_FAILED: Row(
            _unexpected, {LockState.GRANTED: to(_schedule_retry, LockState.QUEUED), LockState.GONE: to(_ignore)}
        ),
    },
)


def handle_lock(s: Step, asked: LockRequested) -> None:
    """Record a request; `answer_all` answers it."""
    requests, peer = s.state.requests, asked.connection
    if (peer, asked.request) in requests:
        _drop_violator(s, peer, f"LOCK {asked.request} repeats an unanswered request")
    elif len(requests) >= MAX_REQUESTS <= sum(r.connection == peer for r in requests.values()):
        _drop_violator(s, peer, f"more than {MAX_REQUESTS} unanswered LOCKs")
    else:
        DRIVERS[s.state.driver].lock_asked(s, asked.identity.number)
        r = Request(peer, asked.request, asked.identity, ring=asked.ring)
        s.state.requests = requests.put((peer, asked.request), r)
        s.state.peers |= {peer}
        s.do(_log(Event.LOCK_ASKED, r))


def handle_forget(s: Step, asked: ForgetRequested) -> None:
    """Hand a FORGET to the driver, which answers it later."""
    if why := DRIVERS[s.state.driver].forget(s, asked):
        _drop_violator(s, asked.connection, why)


def dispatch(s: Step, r: Request, event: Input, reason: str = "", errno: int = 0) -> None:
    """Pass an input to a request.

    Args:
        reason: the explanation, for WAIT and NEVER.
        errno: the error, for NEVER and SEND_FAILED.
    """
    REQUEST[r.phase, event].rule(s, r, event, reason, errno)


def handle_event(s: Step, event: LockCancelled | GrantSent | GrantUndeliverable) -> None:
    """Handle a CANCEL or a grant's result. If the request is finished, CANCEL crossed the reply: ignore it."""
    r = s.state.requests.get((event.connection, event.request))
    if r is None:
        return
    match event:
        case LockCancelled():
            dispatch(s, r, Input.CANCEL)
        case GrantSent():
            dispatch(s, r, Input.SENT)
        case GrantUndeliverable(errno=errno):
            dispatch(s, r, Input.SEND_FAILED, errno=errno)


def answer_all(s: Step) -> None:
    """Re-evaluate every unfinished request, in order of arrival."""
    for r in s.state.requests.values():
        if r.phase is not LockState.GRANTED:
            _answer(s, r)


def _answer(s: Step, r: Request) -> None:
    found = verdict(s.state, r.identity)
    if isinstance(found, Now) and (reason := DRIVERS[s.state.driver].delays_lock(s, r)):
        found = Later(reason)
        # A listing of the links can grant a lock only in its own step, in which this one may still lack its ring.
        retry_soon(s, r.identity.number)
    match found:
        case Never(errno, reason):
            dispatch(s, r, Input.NEVER, reason, errno)
        case Later(reason):
            slot = s.state.slots.get(r.identity.number)
            if r.phase is LockState.QUEUED and slot is not None and slot.in_flight:
                reason = r.reason  # an operation is in progress; its result gives the next reason
            dispatch(s, r, Input.WAIT, reason)
        case Now() if r.errno and r.retry_at > s.now:
            dispatch(s, r, Input.WAIT, r.reason)
        case Now():
            dispatch(s, r, Input.GRANT)


def handle_disconnect(s: Step, connection: int) -> None:
    """Discard a closed connection's requests and grants. The kernel has closed whatever it held."""
    state = s.state
    state.requests = Requests({key: r for key, r in state.requests.items() if r.connection != connection})
    DRIVERS[state.driver].connection_closed(s, connection)
    state.peers -= {connection}
    state.granted = frozenset(g for g in state.granted if g[0] != connection)


def _drop_violator(s: Step, connection: int, cause: str) -> None:
    totals = s.state.totals
    s.state.totals = replace(totals, violations=totals.violations + 1)
    s.do(
        log(Event.VIOLATION, "warning", peer=f"connection {connection}", cause=cause), DropConnection(connection, cause)
    )
