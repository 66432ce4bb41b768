"""Requests node-entry locks from o2cb_controld, holds them, and releases them. Pure.

While this daemon holds the lock on a node, o2cb_controld does not change or remove that node's entry in configfs. A
node is added to a mount group in the kernel (linked) only under a lock for exactly its id, address and port, and the
lock is kept until no group lists the node. Links that are found after a restart need no lock, because o2cb_controld
looks for links before each change.
"""

from errno import EINVAL

from libo2cb.engine.kinds import remedies_for
from libo2cb.errors import O2cbError
from libo2cb.events import Event, log
from libo2cb.kernel.limits import MIN_NODE, check_identity
from ocfs2_controld.core.actions import CloseLock, DropLock, KeepLock, SendOrdering
from ocfs2_controld.core.cluster import LockKey, Locks
from ocfs2_controld.core.events import OrderingReceived
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from protocol.framing import BadMessage, TextTooLong
from protocol.frozen import EMPTY, FrozenMap, replace
from protocol.identity import Life, NodeIdentity
from protocol.ordering import Cancel, Lock, Locked, LockIn, Queued, Refused, Unlocked, Waiting, encode


def _set_locks(s: Step, locks: Locks) -> None:
    """Store the new state of the node-entry locks, and have each group that needs one looked at again in this step."""
    s.state.locks = locks
    s.dirty.update(fs for fs, local in s.state.locals.items() if local.needs)


def connected(s: Step) -> None:
    """Handle a new connection to o2cb_controld. The locks that are needed are requested at the end of the step."""
    _set_locks(s, replace(s.state.locks, connected=True, why="", pending=EMPTY, queued=EMPTY, refused=EMPTY))
    s.state.driver.ordering_reset(s)
    s.needs_changed = True


def disconnected(s: Step, why: str) -> None:
    """Handle the loss of o2cb_controld. The locks that we hold stay valid, because they are descriptors."""
    _set_locks(s, replace(s.state.locks, connected=False, why=why, pending=EMPTY, queued=EMPTY))
    s.state.driver.ordering_reset(s)


def _wanted(s: Step) -> dict[tuple[int, str, int], NodeIdentity]:
    return {x.key: x for local in s.state.locals.values() for x in local.needs}


def linked(s: Step, number: int) -> bool:
    """Whether this node's kernel lists that node as a member of any mount group."""
    return any(number in local.links for local in s.state.locals.values())


def handle_message(s: Step, event: OrderingReceived) -> None:
    """Handle a message from o2cb_controld."""
    message, locks = event.message, s.state.locks
    match message:
        case Locked():
            _granted(s, message.request, event.descriptor)
        case Queued() if message.request in locks.pending:
            key = locks.pending[message.request].key
            s.do(log(Event.LOCK_QUEUED, number=key[0], request=message.request, cause=message.reason))
            _set_locks(s, replace(locks, queued=locks.queued.put(key, message.reason)))
        case Refused() if message.request in locks.pending:
            identity = locks.pending[message.request]
            s.do(
                log(
                    Event.LOCK_REFUSED,
                    "warning",
                    number=identity.number,
                    request=message.request,
                    errno=message.errno,
                    cause=message.reason,
                )
            )
            refused = locks.refused.put(identity.key, (message.errno, message.reason))
            _set_locks(s, replace(_answered(locks, message.request, identity), refused=refused))
        case Waiting() if MIN_NODE <= message.number <= s.state.driver.rules.limits.max_node:
            pass  # a change is queued behind our lock, which is released as soon as possible anyway
        case Queued() | Refused():
            pass  # an answer to a cancelled request
        case Waiting():
            _violation(s, f"there is no node {message.number}")
        case _:
            _violation(s, f"{message.word} is not a message that it may send")


def _violation(s: Step, cause: str) -> None:
    s.count("violations")
    s.do(log(Event.VIOLATION, "warning", peer="o2cb_controld", cause=cause))


def _granted(s: Step, request: int, descriptor: bool) -> None:
    """Keep a node-entry lock that o2cb_controld has granted, or drop it if it is no longer wanted.

    A grant is matched by its request id: if this daemon asks, cancels and asks again, the first answer must not count.
    """
    locks = s.state.locks
    identity = locks.pending.get(request)
    if not descriptor:
        _violation(s, "LOCKED arrived without a descriptor, so it grants nothing")
        if identity is not None:
            _set_locks(s, replace(locks, pending=locks.pending.without(request)))
            s.needs_changed = True
        return
    wanted = identity is not None and (identity.key in _wanted(s) or linked(s, identity.number))
    if identity is None or not wanted or identity.key in locks.held:
        s.do(DropLock())
        if identity is not None:
            _set_locks(s, _answered(locks, request, identity))
        return
    number, address, port = identity.key
    s.do(KeepLock(identity.key), log(Event.LOCK_HELD, number=number, address=address, port=port))
    _set_locks(s, replace(_answered(locks, request, identity), held=locks.held | {identity.key}))


def _answered(locks: Locks, request: int, identity: NodeIdentity) -> Locks:
    return replace(locks, pending=locks.pending.without(request), queued=locks.queued.without(identity.key))


def _why_not_encodable(identity: NodeIdentity, state: State) -> str:
    """Return why a node's name or address does not fit into a request for its node-entry lock; empty if it fits.

    o2cb_controld would refuse such a node anyway, but the request must not even be tried. B has a name of 65 bytes and
    asks to join. The error from encoding it would crash the daemon of every member, each of which has mounts.
    """
    try:
        encode(Lock(0, identity))
    except (BadMessage, TextTooLong) as error:
        try:
            setup = state.settings.setup
            check_identity(identity, remedies_for(setup.engine, setup.driver), state.driver.rules.limits)
        except O2cbError as refusal:
            # Omit the subject: the caller names the node, and a name of 255 bytes would leave no room for the reason.
            return f"{refusal.why}; {refusal.do}"
        return str(error)
    return ""


def _ask(locks: Locks, identity: NodeIdentity, s: Step) -> Locks:
    if why := _why_not_encodable(identity, s.state):
        return replace(locks, refused=locks.refused.put(identity.key, (EINVAL, why)))
    request = locks.next_request
    number, address, port = identity.key
    ring = s.state.channel.ring if s.state.driver.rules.locks_per_boot else None
    s.do(
        SendOrdering(Lock(request, identity) if ring is None else LockIn(request, identity, ring)),
        log(Event.LOCK_ASKED, "debug", number=number, address=address, port=port, request=request),
    )
    return replace(locks, pending=locks.pending.put(request, identity), next_request=request + 1)


def _cancel(s: Step, locks: Locks, request: int) -> Locks:
    identity = locks.pending[request]
    s.do(SendOrdering(Cancel(request)), log(Event.LOCK_CANCELLED, number=identity.number, request=request))
    if s.state.driver.rules.locks_per_boot:
        # The grant may be on its way. o2cb_controld must not count it as held, or it misses the next first lockspace.
        s.do(SendOrdering(Unlocked(identity.number)))
    return _answered(locks, request, identity)


def _close(s: Step, locks: Locks, key: LockKey) -> Locks:
    number, address, port = key
    s.do(CloseLock(key), log(Event.LOCK_CLOSED, number=number, address=address, port=port))
    if locks.connected:
        s.do(SendOrdering(Unlocked(number)))
    return replace(locks, held=locks.held - {key})


def release_for_new_boots(s: Step, lives: set[Life]) -> None:
    """Release the node-entry locks of nodes that have newly appeared, because they may be for an earlier boot.

    With fs/dlm each boot of a node needs a new entry. A holds B's lock for a join. B dies, returns at the same address,
    and joins again. The old lock would keep the old boot's entry in place, and A would use it for the new boot. If B
    was only partitioned, and A's kernel still lists the same boot as a member, the lock is kept.
    """
    locks, spaces = s.state.locks, s.state.locals.values()
    new = {x.node for x in lives if not any(local.links.get(x.node) == x for local in spaces)}
    for request, identity in locks.pending.items():
        if identity.number in new:
            locks = _cancel(s, locks, request)
    for key in sorted(locks.held):
        if key[0] in new:
            locks = _close(s, locks, key)
    s.state.locks = locks


def settle(s: Step) -> None:
    """Request the node-entry locks that are needed, and give up those that no join and no member entry needs."""
    locks, wanted = s.state.locks, _wanted(s)
    for request, identity in locks.pending.items():
        if identity.key not in wanted:
            locks = _cancel(s, locks, request)
    for key in sorted(locks.held):
        if key not in wanted and not linked(s, key[0]):
            locks = _close(s, locks, key)
    refused = {k: v for k, v in locks.refused.items() if k in wanted}
    if len(refused) != len(locks.refused):
        locks = replace(locks, refused=FrozenMap(refused))
    asked = {x.key for x in locks.pending.values()}
    # With fs/dlm a lock is for one boot, and a node's boot is unknown during a state exchange.
    if locks.connected and (s.state.complete or not s.state.driver.rules.locks_per_boot):
        for key, identity in sorted(wanted.items()):
            if key not in locks.held and key not in asked and key not in locks.refused:
                locks = _ask(locks, identity, s)
    s.state.locks = locks
    s.needs_changed = False


def notify_unlinked(s: Step, number: int) -> None:
    """Tell o2cb_controld when the last link to a node is gone. It is only a hint: losing it costs a second."""
    held = any(key[0] == number for key in s.state.locks.held)
    if s.state.locks.connected and not held and not linked(s, number):
        s.do(SendOrdering(Unlocked(number)))
