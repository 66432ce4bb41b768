"""The driver "dlm": an entry in the kernel is made for one life of its node. All that this driver asks beyond others.

fs/dlm takes a lost member for failed, and has its journal replayed, only if the member's entry is gone, or was made
anew, when the lockspace starts. So an entry may have to go though it looks right, for one of two reasons:

    to forget   ocfs2_controld is about to start a lockspace without a lost life, and has said FORGET.
    to renew    this run did not make the entry since the node's last arrival: it may be that of an older life.

Either way it goes as every node does: under its lock, with no link standing. If the node is a member, it is made again.

FORGET always removes the entry:

    B dies and is back. ocfs2_controld of A has heard it, o2cb_controld has not: to it the entry is right. Were it to
    answer at once, A's F would start on the old entry, and B's journal would never be replayed.

A lock is granted only from a membership as new as the asker's (LOCKIN), and not for an entry that is to be renewed:

    B died and is back at the same address while o2cb_controld of A was down. The entry that it finds looks right.

But where B is linked the entry is good, since nobody asks for a lock while a start without an older life is owed:

    Both daemons of A restart while B runs in F. The entry cannot go, for F links it. B wants G, too, and would have to
    leave F first.

The links must be seen after the lock was asked for. What was seen earlier may have been those of the older life.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from o2cb_controld.actions import Say
from o2cb_controld.events import ForgetAsked
from protocol.frozen import EMPTY, FrozenMap, frozen, replace
from protocol.identity import Life, NodeIdentity
from protocol.ordering import Forgotten

if TYPE_CHECKING:
    from o2cb_controld.state import Request, State, Step

DRIVER: Final = "dlm"
MOST_FORGETS: Final = 16_384
"""Unanswered FORGETs that one connection may have: sixteen lost nodes in each of a thousand lockspaces."""


@frozen
class Lives:
    """What is known of the entries' lives.

    Attributes:
        made: numbers whose entry this run has made, or is making, since the node's last arrival.
        forgets: unanswered FORGETs by connection, life and lockspace: whether the entry was removed since.
    """

    made: frozenset[int] = frozenset()
    forgets: FrozenMap[tuple[int, Life, str], bool] = EMPTY

    def to_forget(self) -> frozenset[int]:
        """Numbers whose entry has to go before a lockspace may start."""
        return frozenset(life.node for (_, life, _), gone in self.forgets.items() if not gone)


def of(driver: str) -> Lives | None:
    """What a state with this driver begins with; None where an entry serves every life of its node."""
    return Lives() if driver == DRIVER else None


def directories(state: "State", wanted: tuple[NodeIdentity, ...]) -> tuple[NodeIdentity, ...]:
    """The wanted nodes as their directories are called: fs/dlm calls a node by its number."""
    return wanted if state.lives is None else tuple(replace(w, name=str(w.number)) for w in wanted)


def keeps_local(state: "State", number: int) -> bool:
    """Whether this is the local entry, which goes only at this daemon's end: then it holds the service lock.

    A gets another address. No lockspace stands, so the entry is removed; lvmlockd has made one just before the rmdir,
    and the kernel crashes.
    """
    standing = state.difference().holder(number)
    return state.lives is not None and not state.leaving and standing is not None and standing.local


# What happens to entries.


def arrived(s: "Step", numbers: Iterable[int]) -> None:
    """These nodes have joined the membership, perhaps in a new life."""
    _unmade(s, numbers)


def unheard(s: "Step") -> None:
    """The engine was away: whoever came meanwhile was not heard."""
    if s.state.lives is not None:
        _unmade(s, s.state.lives.made)


def making(s: "Step", number: int) -> None:
    """The entry is about to be made, for the life that is here now."""
    if (lives := s.state.lives) is not None:
        s.state.lives = replace(lives, made=lives.made | {number})


def refused(s: "Step", number: int) -> None:
    """The entry could not be made, or not be removed: what stands is not what this run has made."""
    _unmade(s, (number,))


def removed(s: "Step", number: int) -> None:
    """The entry is gone, for everybody who has asked so far."""
    if (lives := s.state.lives) is not None:
        gone = {key: True for key in lives.forgets if key[1].node == number}
        s.state.lives = Lives(lives.made - {number}, lives.forgets.merge(gone) if gone else lives.forgets)


def _unmade(s: "Step", numbers: Iterable[int]) -> None:
    if (lives := s.state.lives) is not None and not lives.made.isdisjoint(numbers):
        s.state.lives = replace(lives, made=lives.made.difference(numbers))


# FORGET and FORGOTTEN.


def why_not(state: "State", asked: ForgetAsked) -> str:
    """Why this FORGET breaks the rules; "" if it does not."""
    if state.lives is None:
        return f"FORGET is for the driver {DRIVER}, and kernel.driver is {state.driver} here"
    if asked.life.node == state.engine.local:
        return f"FORGET names this node itself, {asked.life.node}"
    if sum(key[0] == asked.connection for key in state.lives.forgets) >= MOST_FORGETS:
        return f"more than {MOST_FORGETS} unanswered FORGETs"
    return ""


def forget(s: "Step", asked: ForgetAsked) -> None:
    """Have the entry removed, from now on: an earlier removal does not count."""
    if (lives := s.state.lives) is not None:
        key = (asked.connection, asked.life, asked.lockspace)
        s.state.lives = replace(lives, forgets=lives.forgets.put(key, False))
        s.state.peers |= {asked.connection}
        _look_now(s, asked.life.node)


def answer(s: "Step") -> None:
    """Answer each FORGET whose entry is gone, and made again if that can be done at once.

    A start does not wait for a newcomer: where another node holds the address, or the kernel refuses, it goes on.
    """
    state, lives = s.state, s.state.lives
    if lives is None or not lives.forgets:
        return
    standing, left = {x.number for x in state.standing}, {}
    for key, gone in lives.forgets.items():
        connection, life, lockspace = key
        slot = state.slots.get(life.node)
        is_gone = gone or (state.acting and life.node not in standing)
        if is_gone and (slot is None or not slot.in_flight):
            s.do(Say(connection, Forgotten(life, lockspace)))
        else:
            left[key] = gone
    if len(left) != len(lives.forgets):
        state.lives = replace(lives, forgets=FrozenMap(left))


def closed(s: "Step", connection: int) -> None:
    """Nobody waits for this connection's answers any more."""
    if (lives := s.state.lives) is not None and lives.forgets:
        left = {key: gone for key, gone in lives.forgets.items() if key[0] != connection}
        s.state.lives = replace(lives, forgets=FrozenMap(left))


# Locks.


def looking(s: "Step", number: int) -> None:
    """The node's links are about to be looked for: what is found counts for the locks asked for so far."""
    if s.state.lives is not None:
        for r in s.state.requests.values():
            if r.identity.number == number and not r.looked:
                s.request(r).looked = True


def keeps_back(s: "Step", r: "Request") -> str:
    """Why a lock is not granted yet that another driver would grant; "" when it may be."""
    state, number = s.state, r.identity.number
    if state.lives is None:
        return ""
    if r.ring is not None:
        heard = state.engine.ring
        if heard is None or heard < r.ring:
            return f"it is asked for in ring {r.ring}, and this daemon has heard of {heard or 'none'} so far"
        s.request(r).ring = None  # heard, and no membership is older than the one before
    difference = state.difference()
    if number not in difference.old or (r.looked and s.linked == number and number not in state.lives.to_forget()):
        return ""
    if not r.looked:
        _look_now(s, number)
    return "its entry in the kernel may be that of an older life, and is made anew first"


def _look_now(s: "Step", number: int) -> None:
    """Whatever kept the change back, look again at once."""
    slot = s.state.slots.get(number)
    if slot is not None and slot.kept_back:
        s.slot(number).look_at = s.now
