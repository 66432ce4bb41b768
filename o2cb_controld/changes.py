"""State machine that turns one node's existing configfs entry into the wanted one.

The transitions, in order:

    bar         it may not start yet: corosync is down, or another entry still has the name or address
    lock        it may start: request the node-entry lock exclusively
    pin         the lock is busy, or links exist: wait, and retry every second
    list_links  the lock is held: list the links
    release     the change is no longer needed or allowed: release the lock
    change      no link exists: remove the obsolete directory, or create the wanted one
    refused     the kernel returned an error: release the lock, and retry after a delay
    made_room   the directory is removed: create its replacement under the same lock
    done        the wanted entry exists: release the lock
    cancel      the existing entry became wanted again while the change waited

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
from libo2cb.kernel.port import StandingNode
from libo2cb.wording import errno_words
from o2cb_controld.actions import ListLinks, MakeNode, ReadKernel, RemoveNode, Say, TryLock, Unlock
from o2cb_controld.drivers import DRIVERS
from o2cb_controld.events import Answer, CallFailed, LinksListed, LockBusy, LockTaken, Made, Removed
from o2cb_controld.state import AT_REST, IN_FLIGHT, KEPT_BACK, Cause, Node, Pin, State, Step
from o2cb_controld.status.reasons import of_cause, what, why
from o2cb_controld.topology import ORPHANS, Held, Make, Need, Nothing, Remove
from protocol.ordering import Waiting

LOOK_AGAIN = 1.0
"""Retry interval in seconds, and so the longest delay that a lost UNLOCKED can cause."""
LOOK_AT_LEISURE = 600.0
"""Retry interval in seconds when nothing is waiting for the change."""
LONGEST_PAUSE = 5.0
"""Cap in seconds on the backoff after kernel errors."""
LOCKED = Cause(Pin.LOCK)


class Cue(Enum):
    """The inputs of a change."""

    AGREES = "wanted and standing agree"
    DIFFERS = "they differ, and the change may be tried"
    BARS = "they differ, and the change may not be tried"
    LOOK = "the pause is over, or the lock was given up"
    TAKEN = "exclusive lock taken"
    BUSY = "exclusive lock not to be had"
    FREE = "no link to it"
    LINKED = "links to it"
    REMOVED = "rmdir done"
    MADE = "mkdir done"
    FAILED = "refused"


# Transitions.


def bar(s: Step, number: int, *_: object) -> None:
    """Defer the change. Log once if another entry blocks it; an outage of corosync is logged elsewhere, for all."""
    slot, need = s.slot(number), s.state.need(number)
    slot.phase, slot.cause = Node.BARRED, None
    if not isinstance(need, Held) or not s.state.acting:
        return
    reason = _sentence(s.state, number, why(s.state, number, need))
    if reason != slot.told:
        slot.told = reason
        name = s.state.called(need.identity.name)
        s.do(log(Event.CHANGE_QUEUED, number=number, name=name, links=[], cause=reason))


def lock(s: Step, number: int, *_: object) -> None:
    """Request the exclusive lock."""
    DRIVERS[s.state.driver].listing_links(s, number)
    s.slot(number).phase = Node.LOCKING
    s.do(TryLock(number))


def pin(s: Step, number: int, _: Cue, cause: Cause) -> None:
    """Wait for the lock or links to be released. Report that once, in the log and to the possible holders."""
    slot = s.slot(number)
    _unlock(s, number)
    if isinstance(s.state.need(number), Nothing):
        s.rest(number)
        s.do(log(Event.CHANGE_CANCELLED, number=number))
        return
    # ocfs2_controld may drop a grant without sending UNLOCKED, so retry soon if a newer request is waiting.
    asked = cause.pin is Pin.LOCK and any(r.identity.number == number for r in s.state.requests.values())
    unawaited = number in s.state.difference().renewed() and not asked
    if cause != slot.cause:
        s.do(_queued(s.state, number, cause))
    slot.phase, slot.cause, slot.look_at = Node.PINNED, cause, s.now + (LOOK_AT_LEISURE if unawaited else LOOK_AGAIN)
    reason = _sentence(s.state, number, of_cause(cause))
    if number != ORPHANS and reason != slot.told and not unawaited:
        slot.told = reason
        s.do(*[Say(peer, Waiting(number, reason)) for peer in sorted(s.state.peers)])


def list_links(s: Step, number: int, *_: object) -> None:
    """List the links under the lock, if there is still something to change."""
    directory = _directory(s.state.need(number))
    if directory is None or not s.state.acting:
        release(s, number)
        return
    slot = s.slot(number)
    slot.phase, slot.directory = Node.LOOKING, directory
    s.do(ListLinks(number, directory))


def release(s: Step, number: int) -> None:
    """Release the lock: the existing entry is wanted again, or the change is not allowed for now."""
    s.do(Unlock(number))
    if isinstance(s.state.need(number), Nothing):
        s.rest(number)
        s.do(log(Event.CHANGE_CANCELLED, number=number))
    else:
        slot = s.slot(number)
        slot.phase, slot.cause = Node.BARRED, None


def change(s: Step, number: int, *_: object) -> None:
    """Remove or create the entry, if the directory whose links were listed is still the one to change."""
    slot, need = s.slot(number), s.state.need(number)
    if _directory(need) != slot.directory or not s.state.acting:
        list_links(s, number)
    elif isinstance(need, Remove):
        slot.phase = Node.REMOVING
        s.do(RemoveNode(number, need.name))
    elif isinstance(need, Make):
        DRIVERS[s.state.driver].creating(s, number)
        slot.phase = Node.MAKING
        s.do(MakeNode(need.identity, local=number == s.state.engine.local))


def refused(s: Step, number: int, _: Cue, cause: Cause) -> None:
    """Handle a kernel error: release the lock and retry with backoff."""
    slot = s.slot(number)
    DRIVERS[s.state.driver].change_failed(s, number)
    _unlock(s, number)
    if cause != slot.cause:
        name, words = _name(s.state, number), errno_words(cause.errno)
        s.do(
            log(Event.NODE_REFUSED, "warning", number=number, name=name, errno=cause.errno, cause=words),
            _queued(s.state, number, cause),
        )
    slot.pause = min(slot.pause * 2 or LOOK_AGAIN, LONGEST_PAUSE)
    slot.phase, slot.cause, slot.look_at = Node.REFUSED, cause, s.now + slot.pause
    if cause.errno != EBUSY:  # our view of configfs is out of date
        s.do(ReadKernel(s.state.engine.cluster))


def made_room(s: Step, number: int, *_: object) -> None:
    """Recreate the entry at once if it is wanted; nobody can have linked it while the lock is held."""
    slot = s.slot(number)
    slot.cause, slot.pause = None, 0.0
    if isinstance(s.state.need(number), Make):
        change(s, number)
    else:
        done(s, number)


def done(s: Step, number: int, *_: object) -> None:
    """Release the lock after a change. If something else is wanted by now, list the links again instead."""
    if isinstance(s.state.need(number), Nothing):
        s.rest(number)
        s.do(Unlock(number))
    else:
        list_links(s, number)


def cancel(s: Step, number: int, *_: object) -> None:
    """Drop the change, because the existing entry is wanted again. Log that if the change was logged."""
    slot = s.state.slots[number]
    s.rest(number)
    if slot.cause is not None or slot.told:
        s.do(log(Event.CHANGE_CANCELLED, number=number))


# Inputs that cause no transition.


def _stay(*_: object) -> None:
    """Do nothing."""


def _stray(s: Step, number: int, cue: Cue, _: Cause) -> None:
    """Log an unexpected result, and release the lock if it came with one."""
    if cue is Cue.TAKEN:
        s.do(Unlock(number))
    s.surprise(s.state.phase(number).name, f"{cue.name} of number {number}")


# Helpers.


def _unlock(s: Step, number: int) -> None:
    """Release the lock, unless it was only requested."""
    if s.state.phase(number) is not Node.LOCKING:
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
    return state.called(directory) if directory else state.name_of(number)


def _sentence(state: State, number: int, reason: str) -> str:
    return f"{what(state, number, state.need(number))} waits: {reason}"


def _queued(state: State, number: int, cause: Cause) -> Log:
    sentence = _sentence(state, number, of_cause(cause))
    name, links = _name(state, number), list(cause.regions)
    return log(Event.CHANGE_QUEUED, number=number, name=name, links=links, cause=sentence)


Rule: TypeAlias = Callable[[Step, int, Cue, Cause], None]
_FREE = (*AT_REST, Node.BARRED)
"""Phases with no pending result and no known obstacle."""

NODE: Table[Node, Cue, Rule] = Table.of(
    "One number's change",
    Node,
    {
        Cue.AGREES: Row(_stay, dict.fromkeys((Node.BARRED, *KEPT_BACK), to(cancel, *AT_REST))),
        # PINNED and REFUSED wait for LOOK, so that unrelated events do not cause kernel calls.
        Cue.DIFFERS: Row(_stay, dict.fromkeys(_FREE, to(lock, Node.LOCKING))),
        Cue.BARS: Row(_stay, dict.fromkeys((*_FREE, *KEPT_BACK), to(bar, Node.BARRED))),
        Cue.LOOK: Row(_stay, dict.fromkeys(KEPT_BACK, to(lock, Node.LOCKING))),
        Cue.TAKEN: Row(_stray, {Node.LOCKING: to(list_links, Node.LOOKING, *_FREE)}),
        Cue.BUSY: Row(_stray, {Node.LOCKING: to(pin, Node.PINNED, *AT_REST)}),
        Cue.FREE: Row(_stray, {Node.LOOKING: to(change, Node.REMOVING, Node.MAKING, *_FREE)}),
        Cue.LINKED: Row(_stray, {Node.LOOKING: to(pin, Node.PINNED, *AT_REST)}),
        Cue.REMOVED: Row(_stray, {Node.REMOVING: to(made_room, Node.MAKING, Node.LOOKING, *_FREE)}),
        Cue.MADE: Row(_stray, {Node.MAKING: to(done, Node.LOOKING, *_FREE)}),
        Cue.FAILED: Row(_stray, dict.fromkeys(IN_FLIGHT, to(refused, Node.REFUSED))),
    },
)


def dispatch(s: Step, number: int, cue: Cue, cause: Cause = LOCKED) -> None:
    """Pass an input to one node's change.

    Args:
        s: the step.
        number: the node number, or ORPHANS.
        cue: the input.
        cause: the obstacle, for BUSY, LINKED and FAILED.
    """
    NODE[s.state.phase(number), cue].rule(s, number, cue, cause)


def handle_result(s: Step, answer: Answer) -> None:
    """Handle the result of a kernel or lock operation."""
    match answer:
        case LockTaken(number):
            dispatch(s, number, Cue.TAKEN)
        case LockBusy(number):
            dispatch(s, number, Cue.BUSY)
        case LinksListed(number, regions, blind):
            _listed(s, number, regions, blind=blind)
        case CallFailed(number, errno):
            dispatch(s, number, Cue.FAILED, Cause(Pin.KERNEL, errno=errno))
        case Removed(number, name):
            unknown = StandingNode(name, number, "0.0.0.0", 0, local=False)  # noqa: S104 (not set)
            gone = next((x for x in s.state.standing if x.name == name), unknown)
            s.state.standing = tuple(x for x in s.state.standing if x.name != name)
            DRIVERS[s.state.driver].removed(s, number)
            called = s.state.called(name)
            s.do(log(Event.NODE_REMOVED, number=gone.number, name=called, address=gone.address, port=gone.port))
            dispatch(s, number, Cue.REMOVED)
        case Made(number, i, local):
            new = StandingNode(i.name, i.number, i.address, i.port, local)
            s.state.standing = tuple(sorted((*(x for x in s.state.standing if x.name != i.name), new)))
            called = s.state.called(i.name)
            s.do(log(Event.NODE_MADE, number=number, name=called, address=i.address, port=i.port))
            dispatch(s, number, Cue.MADE)


def _listed(s: Step, number: int, regions: tuple[str, ...], *, blind: bool) -> None:
    """Handle the list of regions in which a node is linked, or heartbeats."""
    cause = DRIVERS[s.state.driver].pin(s.state, number, tuple(sorted(regions)), blind=blind)
    if cause is None:
        dispatch(s, number, Cue.FREE)
        return
    if regions:
        s.linked = number
    dispatch(s, number, Cue.LINKED, cause)


def reconcile(s: Step) -> None:
    """Compare each wanted entry with the existing one, and start the changes that may start."""
    difference, acting = s.state.difference(), s.state.acting
    slots = s.state.slots
    for number in sorted({*difference.differing(), *slots}):
        need, slot = difference.need(number), slots.get(number)
        if slot is None and not acting:
            continue
        if isinstance(need, Nothing):
            wish = Cue.AGREES
        else:
            wish = Cue.DIFFERS if acting and not isinstance(need, Held) else Cue.BARS
        dispatch(s, number, wish)


def hurry(s: Step) -> None:
    """Bring forward the slow retries (LOOK_AT_LEISURE) of changes that something is now waiting for."""
    renewed = s.state.difference().renewed()
    for number, slot in s.state.slots.items():
        if slot.kept_back and slot.look_at > s.now + LONGEST_PAUSE and number not in renewed:
            s.slot(number).look_at = s.now


def look(s: Step) -> None:
    """Retry the blocked changes that are due."""
    for number, slot in sorted(s.state.slots.items()):
        if slot.kept_back and slot.look_at <= s.now:
            dispatch(s, number, Cue.LOOK)
