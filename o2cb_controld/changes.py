"""The change of one number: the node that stands becomes the one that is wanted.

What happens to a change, in this order:

    bar         it may not be tried yet: the engine is away, or another node still has the name or the address
    lock        it may be tried: ask for the number's lock, exclusively
    pin         the lock is busy, or links stand: wait, and look again each second
    list_links  the lock is ours: ask which links stand
    release     nothing can be changed any more: give the lock back
    change      no link stands: remove the directory that is in the way, or make the one that is wanted
    refused     the kernel said no: give the lock back, and look again after a pause
    made_room   it is removed: make what is wanted in its place, under the same lock
    done        what is wanted stands: give the lock back
    cancel      what stands was wanted again while the change waited

Rule 1: a node is changed only while its lock is held, and only after its links were listed under that lock and none was
found. One of the two would not do:

    A link that stood before ocfs2_controld was restarted has no lock behind it. A link that is about to be made has a
    lock, and is not listed yet.

Rule 2: each function asks anew what is needed. While A waits for the links to node B, B may be wanted again, and a
moment later with another address.

Rule 3: while an answer is due, only that answer moves the change on.

A configured node with a new address is the same: its old identity has left the configuration, and goes once the kernel
holds it for dead.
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
"""Seconds: what a lost hint costs at most."""
LOOK_AT_LEISURE = 600.0
"""Seconds, where nobody waits for the change."""
LONGEST_PAUSE = 5.0
"""Seconds: the pauses after refusals of the kernel grow up to this."""
LOCKED = Cause(Pin.LOCK)


class Cue(Enum):
    """What a change can be told."""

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


# What happens to a change.


def bar(s: Step, number: int, *_: object) -> None:
    """Not yet. What another node holds up is said once; what the engine holds up is said of all at once, elsewhere."""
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
    """Try for the exclusive lock."""
    DRIVERS[s.state.driver].listing_links(s, number)
    s.slot(number).phase = Node.LOCKING
    s.do(TryLock(number))


def pin(s: Step, number: int, _: Cue, cause: Cause) -> None:
    """Wait for the lock or for the links, and say so once: in the log, and to those who may have them."""
    slot = s.slot(number)
    _unlock(s, number)
    if isinstance(s.state.need(number), Nothing):
        s.rest(number)
        s.do(log(Event.CHANGE_CANCELLED, number=number))
        return
    # The lock may be busy with a grant that ocfs2_controld drops without a word: who has asked since then needs a look.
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
    """Give the lock back: what stands is wanted again, or the change may not be made for now."""
    s.do(Unlock(number))
    if isinstance(s.state.need(number), Nothing):
        s.rest(number)
        s.do(log(Event.CHANGE_CANCELLED, number=number))
    else:
        slot = s.slot(number)
        slot.phase, slot.cause = Node.BARRED, None


def change(s: Step, number: int, *_: object) -> None:
    """Change it, if the directory whose links were listed is still the one to change."""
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
    """The kernel said no. That is an answer: look again later, with growing pauses."""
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
    if cause.errno != EBUSY:  # the tree is not what we took it for
        s.do(ReadKernel(s.state.engine.cluster))


def made_room(s: Step, number: int, *_: object) -> None:
    """Make the node again in the same breath, if it is wanted; nobody can have linked it under our lock."""
    slot = s.slot(number)
    slot.cause, slot.pause = None, 0.0
    if isinstance(s.state.need(number), Make):
        change(s, number)
    else:
        done(s, number)


def done(s: Step, number: int, *_: object) -> None:
    """The change is made: give the lock back. If something else is wanted by now, begin again with the list."""
    if isinstance(s.state.need(number), Nothing):
        s.rest(number)
        s.do(Unlock(number))
    else:
        list_links(s, number)


def cancel(s: Step, number: int, *_: object) -> None:
    """The engine wants again what stands. That is said if the change was."""
    slot = s.state.slots[number]
    s.rest(number)
    if slot.cause is not None or slot.told:
        s.do(log(Event.CHANGE_CANCELLED, number=number))


# Where nothing happens to it.


def _stay(*_: object) -> None:
    """As it is."""


def _stray(s: Step, number: int, cue: Cue, _: Cause) -> None:
    """An answer that nobody waits for. A lock that came so is given back."""
    if cue is Cue.TAKEN:
        s.do(Unlock(number))
    s.surprise(s.state.phase(number).name, f"{cue.name} of number {number}")


# What the functions above share.


def _unlock(s: Step, number: int) -> None:
    """Give the lock back, unless it was only asked for."""
    if s.state.phase(number) is not Node.LOCKING:
        s.do(Unlock(number))


def _directory(need: Need) -> str | None:
    """The directory that is to be removed or made."""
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
"""No answer is due, and nothing was found in the way."""

NODE: Table[Node, Cue, Rule] = Table.of(
    "One number's change",
    Node,
    {
        Cue.AGREES: Row(_stay, dict.fromkeys((Node.BARRED, *KEPT_BACK), to(cancel, *AT_REST))),
        # PINNED and REFUSED wait for LOOK: an event about something else is no reason to ask the kernel again.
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
    """Tell a number's change something.

    Args:
        s: the step.
        number: the node's, or ORPHANS.
        cue: what.
        cause: what is in the way, for BUSY, LINKED and FAILED.
    """
    NODE[s.state.phase(number), cue].rule(s, number, cue, cause)


def handle_result(s: Step, answer: Answer) -> None:
    """Take in an answer of the shell."""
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
    """Hold every number's wish against what stands, and set going what may go."""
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
    """Somebody waits by now for what was to be looked at some time."""
    renewed = s.state.difference().renewed()
    for number, slot in s.state.slots.items():
        if slot.kept_back and slot.look_at > s.now + LONGEST_PAUSE and number not in renewed:
            s.slot(number).look_at = s.now


def look(s: Step) -> None:
    """Look again at what is due."""
    for number, slot in sorted(s.state.slots.items()):
        if slot.kept_back and slot.look_at <= s.now:
            dispatch(s, number, Cue.LOOK)
