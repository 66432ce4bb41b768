"""State machine that turns one node's existing configfs entry into the wanted one.

The transitions, in order:

    defer       it may not start yet: corosync is down, or another entry still has the name or address
    lock        it may start: request the node-entry lock exclusively
    wait        the lock is busy, or links exist: wait, and retry every second
    list_links  the lock is held: list the links
    release     the change is no longer needed or allowed: release the lock
    apply       no link exists: remove the obsolete directory, or create the wanted one
    back_off    the kernel returned an error: release the lock, and retry after a delay
    recreate    the directory is removed: create its replacement under the same lock
    finish      the wanted entry exists: release the lock
    cancel      the existing entry became wanted again while the change waited

Why an entry cannot be removed early: the two daemons learn of a node's failure in no fixed order. If the entry goes
while a filesystem still refers to it, a stock kernel hangs applications or crashes. A kernel with heartbeat links
refuses the removal, and keeps the old address when the node returns.

Rule 1: an entry is changed only while its lock is held, and only after a listing under that lock found no links.
Neither check is enough alone:

    A link made before ocfs2_controld was restarted is not covered by a lock. A link that is about to be made has a
    lock, but is not listed yet.

Rule 2: each function recomputes what is needed. While A waits for the links to node B to go, B may be wanted again, and
a moment later with another address.

Rule 3: while a result is pending, only that result advances the change.

A new address for a configured node is handled the same way: the old identity has left the configuration, and is removed
once the kernel considers it dead.
"""

from collections.abc import Callable
from enum import Enum
from errno import EBUSY
from typing import TypeAlias

from libo2cb.daemon.machine import Row, Table, to
from libo2cb.events import Event, Log, log
from libo2cb.kernel.o2cb.port import NodeEntry
from libo2cb.wording import errno_text
from o2cb_controld.actions import ListLinks, MakeNode, ReadKernel, RemoveNode, SendMessage, TryLock, Unlock
from o2cb_controld.drivers import DRIVERS
from o2cb_controld.events import CallFailed, LinksListed, LockBusy, LockTaken, NodeMade, NodeRemoved, NodeResult
from o2cb_controld.state import BLOCKED, IN_FLIGHT, SETTLED, Cause, Phase, Pin, State, Step
from o2cb_controld.status.reasons import describe_cause, describe_change, queue_reason
from o2cb_controld.topology import ORPHANS, Conflict, Make, Need, Nothing, Remove
from protocol.ordering import Waiting

RETRY_SECONDS = 1.0
"""Retry interval in seconds, and so the longest delay that a lost UNLOCKED can cause."""
IDLE_RETRY_SECONDS = 600.0
"""Retry interval in seconds when nothing is waiting for the change."""
MAX_BACKOFF_SECONDS = 5.0
"""Cap in seconds on the backoff after kernel errors."""
LOCKED = Cause(Pin.LOCK)


class Input(Enum):
    """The inputs of a change."""

    MATCHES = "the existing entry is the wanted one"
    DIFFERS = "they differ, and the change may be attempted"
    DEFERRED = "they differ, and the change must wait"
    RETRY = "the retry is due, or the lock was released"
    TAKEN = "exclusive lock taken"
    BUSY = "exclusive lock is busy"
    FREE = "no link to it"
    LINKED = "links to it"
    REMOVED = "rmdir done"
    MADE = "mkdir done"
    FAILED = "refused"


# Transitions.


def defer(s: Step, number: int, *_: object) -> None:
    """Defer the change. Log once if another entry blocks it; an outage of corosync is logged elsewhere, for all."""
    slot, need = s.slot(number), s.state.need(number)
    slot.phase, slot.cause = Phase.DEFERRED, None
    if not isinstance(need, Conflict) or not s.state.may_change:
        return
    reason = _wait_message(s.state, number, queue_reason(s.state, number, need).why)
    if reason != slot.last_reason:
        slot.last_reason = reason
        name = s.state.display_name(need.identity.name)
        s.do(log(Event.CHANGE_QUEUED, number=number, name=name, links=[], cause=reason))


def lock(s: Step, number: int, *_: object) -> None:
    """Request the exclusive lock."""
    DRIVERS[s.state.driver].listing_links(s, number)
    s.slot(number).phase = Phase.LOCKING
    s.do(TryLock(number))


def wait(s: Step, number: int, _: Input, cause: Cause) -> None:
    """Wait for the lock or links to be released. Report that once, in the log and to the possible holders."""
    slot = s.slot(number)
    _unlock(s, number)
    if isinstance(s.state.need(number), Nothing):
        s.clear_slot(number)
        s.do(log(Event.CHANGE_CANCELLED, number=number))
        return
    # ocfs2_controld may drop a grant without sending UNLOCKED, so retry soon if a newer request is waiting.
    asked = cause.pin is Pin.LOCK and any(r.identity.number == number for r in s.state.requests.values())
    unawaited = number in s.state.difference().renewed() and not asked
    if cause != slot.cause:
        s.do(_queued_log(s.state, number, cause))
    slot.phase = Phase.PINNED
    slot.cause = cause
    slot.retry_at = s.now + (IDLE_RETRY_SECONDS if unawaited else RETRY_SECONDS)
    reason = _wait_message(s.state, number, describe_cause(cause))
    if number != ORPHANS and reason != slot.last_reason and not unawaited:
        slot.last_reason = reason
        s.do(*[SendMessage(peer, Waiting(number, reason)) for peer in sorted(s.state.peers)])


def list_links(s: Step, number: int, *_: object) -> None:
    """List the links under the lock, if there is still something to change."""
    directory = _directory(s.state.need(number))
    if directory is None or not s.state.may_change:
        release(s, number)
        return
    slot = s.slot(number)
    slot.phase, slot.directory = Phase.LISTING, directory
    s.do(ListLinks(number, directory))


def release(s: Step, number: int) -> None:
    """Release the lock: the existing entry is wanted again, or the change is not allowed for now."""
    s.do(Unlock(number))
    if isinstance(s.state.need(number), Nothing):
        s.clear_slot(number)
        s.do(log(Event.CHANGE_CANCELLED, number=number))
    else:
        slot = s.slot(number)
        slot.phase, slot.cause = Phase.DEFERRED, None


def apply(s: Step, number: int, *_: object) -> None:
    """Remove or create the entry, if the directory whose links were listed is still the one to change."""
    slot, need = s.slot(number), s.state.need(number)
    if _directory(need) != slot.directory or not s.state.may_change:
        list_links(s, number)
    elif isinstance(need, Remove):
        slot.phase = Phase.REMOVING
        s.do(RemoveNode(number, need.name))
    elif isinstance(need, Make):
        DRIVERS[s.state.driver].creating(s, number)
        slot.phase = Phase.MAKING
        s.do(MakeNode(need.identity, local=number == s.state.engine.local))


def back_off(s: Step, number: int, _: Input, cause: Cause) -> None:
    """Handle a kernel error: release the lock and retry with backoff."""
    slot = s.slot(number)
    DRIVERS[s.state.driver].change_failed(s, number)
    _unlock(s, number)
    if cause != slot.cause:
        name, error = _name(s.state, number), errno_text(cause.errno)
        s.do(
            log(Event.NODE_REFUSED, "warning", number=number, name=name, errno=cause.errno, cause=error),
            _queued_log(s.state, number, cause),
        )
    slot.backoff = min(slot.backoff * 2 or RETRY_SECONDS, MAX_BACKOFF_SECONDS)
    slot.phase = Phase.REFUSED
    slot.cause = cause
    slot.retry_at = s.now + slot.backoff
    if cause.errno != EBUSY:  # our view of configfs is out of date
        s.do(ReadKernel(s.state.engine.cluster))


def recreate(s: Step, number: int, *_: object) -> None:
    """Recreate the entry at once if it is wanted; nobody can have linked it while the lock is held."""
    slot = s.slot(number)
    slot.cause, slot.backoff = None, 0.0
    if isinstance(s.state.need(number), Make):
        apply(s, number)
    else:
        finish(s, number)


def finish(s: Step, number: int, *_: object) -> None:
    """Release the lock after a change. If something else is wanted by now, list the links again instead."""
    if isinstance(s.state.need(number), Nothing):
        s.clear_slot(number)
        s.do(Unlock(number))
    else:
        list_links(s, number)


def cancel(s: Step, number: int, *_: object) -> None:
    """Drop the change, because the existing entry is wanted again. Log that if the change was logged."""
    slot = s.state.slots[number]
    s.clear_slot(number)
    if slot.cause is not None or slot.last_reason:
        s.do(log(Event.CHANGE_CANCELLED, number=number))


# Inputs that cause no transition.


def _ignore(*_: object) -> None:
    """Do nothing."""


def _unexpected(s: Step, number: int, event: Input, _: Cause) -> None:
    """Log an unexpected result, and release the lock if it came with one."""
    if event is Input.TAKEN:
        s.do(Unlock(number))
    s.surprise(s.state.phase(number).name, f"{event.name} of number {number}")


# Helpers.


def _unlock(s: Step, number: int) -> None:
    """Release the lock, unless it was only requested."""
    if s.state.phase(number) is not Phase.LOCKING:
        s.do(Unlock(number))


def _directory(need: Need) -> str | None:
    """Return the directory to remove or create."""
    match need:
        case Remove(name):
            return name
        case Make(identity):
            return identity.name
        case _:
            return None


def _name(state: State, number: int) -> str:
    directory = state.slots[number].directory
    return state.display_name(directory) if directory else state.name_of(number)


def _wait_message(state: State, number: int, reason: str) -> str:
    return f"{describe_change(state, number, state.need(number))} waits: {reason}"


def _queued_log(state: State, number: int, cause: Cause) -> Log:
    sentence = _wait_message(state, number, describe_cause(cause))
    name, links = _name(state, number), list(cause.regions)
    return log(Event.CHANGE_QUEUED, number=number, name=name, links=links, cause=sentence)


Rule: TypeAlias = Callable[[Step, int, Input, Cause], None]
_FREE = (*SETTLED, Phase.DEFERRED)
"""Phases with no pending result and no known obstacle."""

NODE: Table[Phase, Input, Rule] = Table.of(
    "The change of one node entry",
    Phase,
    {
        Input.MATCHES: Row(_ignore, dict.fromkeys((Phase.DEFERRED, *BLOCKED), to(cancel, *SETTLED))),
        # PINNED and REFUSED wait for RETRY, so that unrelated events do not cause kernel calls.
        Input.DIFFERS: Row(_ignore, dict.fromkeys(_FREE, to(lock, Phase.LOCKING))),
        Input.DEFERRED: Row(_ignore, dict.fromkeys((*_FREE, *BLOCKED), to(defer, Phase.DEFERRED))),
        Input.RETRY: Row(_ignore, dict.fromkeys(BLOCKED, to(lock, Phase.LOCKING))),
        Input.TAKEN: Row(_unexpected, {Phase.LOCKING: to(list_links, Phase.LISTING, *_FREE)}),
        Input.BUSY: Row(_unexpected, {Phase.LOCKING: to(wait, Phase.PINNED, *SETTLED)}),
        Input.FREE: Row(_unexpected, {Phase.LISTING: to(apply, Phase.REMOVING, Phase.MAKING, *_FREE)}),
        Input.LINKED: Row(_unexpected, {Phase.LISTING: to(wait, Phase.PINNED, *SETTLED)}),
        Input.REMOVED: Row(_unexpected, {Phase.REMOVING: to(recreate, Phase.MAKING, Phase.LISTING, *_FREE)}),
        Input.MADE: Row(_unexpected, {Phase.MAKING: to(finish, Phase.LISTING, *_FREE)}),
        Input.FAILED: Row(_unexpected, dict.fromkeys(IN_FLIGHT, to(back_off, Phase.REFUSED))),
    },
)


def dispatch(s: Step, number: int, event: Input, cause: Cause = LOCKED) -> None:
    """Pass an input to one node's change.

    Args:
        number: the node number, or ORPHANS.
        cause: the obstacle, for BUSY, LINKED and FAILED.
    """
    NODE[s.state.phase(number), event].rule(s, number, event, cause)


def handle_result(s: Step, answer: NodeResult) -> None:
    """Handle the result of a kernel or lock operation."""
    match answer:
        case LockTaken(number):
            dispatch(s, number, Input.TAKEN)
        case LockBusy(number):
            dispatch(s, number, Input.BUSY)
        case LinksListed(number, regions, blind):
            _handle_links(s, number, regions, blind=blind)
        case CallFailed(number, errno):
            dispatch(s, number, Input.FAILED, Cause(Pin.KERNEL, errno=errno))
        case NodeRemoved(number, name):
            unknown = NodeEntry(name, number, "0.0.0.0", 0, local=False)  # noqa: S104 (not set)
            gone = next((x for x in s.state.entries if x.name == name), unknown)
            s.state.entries = tuple(x for x in s.state.entries if x.name != name)
            DRIVERS[s.state.driver].removed(s, number)
            called = s.state.display_name(name)
            s.do(log(Event.NODE_REMOVED, number=gone.number, name=called, address=gone.address, port=gone.port))
            dispatch(s, number, Input.REMOVED)
        case NodeMade(number, i, local):
            new = NodeEntry(i.name, i.number, i.address, i.port, local)
            s.state.entries = tuple(sorted((*(x for x in s.state.entries if x.name != i.name), new)))
            called = s.state.display_name(i.name)
            s.do(log(Event.NODE_MADE, number=number, name=called, address=i.address, port=i.port))
            dispatch(s, number, Input.MADE)


def _handle_links(s: Step, number: int, regions: tuple[str, ...], *, blind: bool) -> None:
    """Handle the list of regions in which a node is linked, or heartbeats."""
    cause = DRIVERS[s.state.driver].pin(s.state, number, tuple(sorted(regions)), blind=blind)
    if cause is None:
        dispatch(s, number, Input.FREE)
        return
    if regions:
        s.linked = number
    dispatch(s, number, Input.LINKED, cause)


def reconcile(s: Step) -> None:
    """Compare each wanted entry with the existing one, and start the changes that may start."""
    difference, acting = s.state.difference(), s.state.may_change
    slots = s.state.slots
    for number in sorted({*difference.differing(), *slots}):
        need, slot = difference.need(number), slots.get(number)
        if slot is None and not acting:
            continue
        if isinstance(need, Nothing):
            request = Input.MATCHES
        else:
            request = Input.DIFFERS if acting and not isinstance(need, Conflict) else Input.DEFERRED
        dispatch(s, number, request)


def expedite_retries(s: Step) -> None:
    """Bring forward the slow retries (IDLE_RETRY_SECONDS) of changes that something is now waiting for."""
    renewed = s.state.difference().renewed() if s.state.slots else ()
    for number, slot in s.state.slots.items():
        if slot.blocked and slot.retry_at > s.now + MAX_BACKOFF_SECONDS and number not in renewed:
            s.slot(number).retry_at = s.now


def retry_soon(s: Step, number: int) -> None:
    """Replace the slow retry of a change for which a lock request is waiting."""
    slot = s.state.slots.get(number)
    if slot is not None and slot.blocked and slot.retry_at > s.now + MAX_BACKOFF_SECONDS:
        s.slot(number).retry_at = s.now + RETRY_SECONDS


def run_timers(s: Step) -> None:
    """Retry the blocked changes that are due."""
    for number, slot in sorted(s.state.slots.items()):
        if slot.blocked and slot.retry_at <= s.now:
            dispatch(s, number, Input.RETRY)
