"""Fencing: which lost lives are made sure to be off, by whom, and when. Pure.

That a life is fenced is a replicated fact, and that its fence is begun is another. One node acts, the lowest number in
the quorate channel: it says to all that it begins, and has the device act when it has heard that itself, if it is still
needed then. So nobody begins a second time while the first is at work, also when there is a new lowest; and a life that
is being fenced does not go on when the network is healed meanwhile. When the one that acts is lost its successor begins
anew, and a device that finds the node off already says so at once. Only a verified answer of the device, an operator's
word, or a newer life of the node counts (law 11).
"""

from collections.abc import Callable
from enum import Enum, auto
from typing import TypeAlias

from libo2cb.daemon.machine import Row, Table, to
from libo2cb.events import Event, log
from libo2cb.fence.two_nodes import survivor
from ocfs2_controld.core.actions import RunFence
from ocfs2_controld.core.cluster import Fence, FencePhase
from ocfs2_controld.core.events import FenceDone, Proof
from ocfs2_controld.core.settings import FencingKind
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.core.table import needs_fence
from protocol.group import NOBODY, FenceBegun, Fenced, FenceFailed
from protocol.identity import Life

MOST_DOUBLINGS = 64
"""Of the pause between two tries. A power switch is away for a weekend: after 1025 tries no float would be so long."""


class Prod(Enum):
    """What moves a fencing on."""

    DUE = auto()  # its time has come, and this node acts
    HEARD = auto()  # this node has heard its own word that it begins
    TAKEN = auto()  # another node acts
    OFF = auto()  # the device says: verified off
    FAILURE = auto()  # the device could not
    NEEDLESS = auto()  # nobody asks for it any more


def _announce(s: Step, life: Life, _: str) -> None:
    fence, kind = s.fence(life), s.state.settings.fencing
    if kind is FencingKind.COMMAND:
        fence.phase = FencePhase.ANNOUNCED
        s.say(FenceBegun(life, s.state.member))
    elif kind is FencingKind.NONE:
        fence.attempts += 1
        s.do(log(Event.FENCE_BEGUN, "warning", life=str(life), attempt=fence.attempts))
        fence.phase, fence.text = FencePhase.DONE, "assumed: fencing is none, which is unsafe"


def _begin(s: Step, life: Life, _: str) -> None:
    fence, node = s.fence(life), s.state.engine.known(life.node)
    fence.phase = FencePhase.RUNNING
    fence.attempts += 1
    s.do(log(Event.FENCE_BEGUN, "warning", life=str(life), attempt=fence.attempts))
    s.do(RunFence(life, node.name, node.address) if node is not None else RunFence(life, "", ""))


def _off(s: Step, life: Life, text: str) -> None:
    fence = s.fence(life)
    fence.phase, fence.text = FencePhase.DONE, text


def _retry(s: Step, life: Life, text: str) -> None:
    fence, settings = s.fence(life), s.state.settings
    doublings = min(fence.attempts - 1, MOST_DOUBLINGS)
    pause = min(settings.fence_retry_most, settings.fence_retry_seconds * 2**doublings)
    s.do(log(Event.FENCE_FAILED, "error", life=str(life), attempt=fence.attempts, cause=text, retry=pause))
    fence.phase, fence.text, fence.due = FencePhase.FAILED, text, s.now + pause


def _drop(s: Step, life: Life, _: str) -> None:
    s.state.fences = s.state.fences.without(life)


def _keep(_s: Step, _life: Life, _: str) -> None:
    """A device that acts cannot be called back; its answer is heard out."""


def _nothing(_s: Step, _life: Life, _: str) -> None:
    """It is under way, or done."""


Rule: TypeAlias = Callable[[Step, Life, str], None]
_P, _D = FencePhase, Prod
FENCING: Table[FencePhase, Prod, Rule] = Table.of(
    "The fencing of a lost life, on the node that acts",
    FencePhase,
    {
        _D.DUE: Row(
            _nothing,
            {
                _P.WAITING: to(_announce, _P.ANNOUNCED, _P.DONE),
                _P.ANNOUNCED: to(_announce),
                _P.FAILED: to(_announce, _P.ANNOUNCED),
            },
        ),
        _D.HEARD: Row(_nothing, {_P.ANNOUNCED: to(_begin, _P.RUNNING)}),
        _D.TAKEN: Row(_drop, {_P.RUNNING: to(_keep), _P.DONE: to(_nothing)}),
        _D.OFF: Row(_nothing, {p: to(_off, _P.DONE) for p in _P if p is not _P.DONE}),
        _D.FAILURE: Row(_nothing, {_P.RUNNING: to(_retry, _P.FAILED)}),
        _D.NEEDLESS: Row(_drop, {_P.RUNNING: to(_keep)}),
    },
)


def _prod(s: Step, life: Life, prod: Prod, text: str = "") -> None:
    FENCING[s.state.fences[life].phase, prod].rule(s, life, text)


def answered(s: Step, event: FenceDone) -> None:
    """The device's answer. It acted on the node, so it speaks for each life that was being fenced there."""
    for life, fence in s.state.fences.items():
        if life.node == event.number and fence.phase is FencePhase.RUNNING:
            _prod(s, life, Prod.OFF if event.proof in (Proof.OFF, Proof.STORAGE_LOST) else Prod.FAILURE, event.text)
    settle(s)


def due_at(state: State, life: Life, now: float) -> float:
    """When this life may be fenced at the earliest.

    A device acts on a node, not on a life. B dies and boots again; its new life is in the engine, and its daemon is
    about to say that the old one is over. To power B off now would kill the wrong life: such a node is given the grace
    time from its appearance. An unknown life is given the join delay: the node may only be slow to come up.
    """
    due = now
    if life.node in state.engine.members and life.node not in state.present:
        due = max(due, state.engine.appeared.get(life.node, now) + state.settings.grace_seconds)
    if life.unknown and state.engine.quorate_since is not None:
        due = max(due, state.engine.quorate_since + state.settings.join_delay_seconds)
    return max(due, _after_delay(state, life, now))


def _after_delay(state: State, life: Life, now: float) -> float:
    """When the survivor's head start is over; now for every other node.

    The cable between A and B goes. With two_node each has quorum and switches the other off, and both are off. So B
    waits. If A lives, B is off before the wait ends. It counts from when A may begin, so it follows the join delay.
    """
    engine, settings = state.engine, state.settings
    if not (settings.fence_delay_seconds and engine.two_node) or life.node in engine.members:
        return now
    if life.node != survivor({n.number: n.name for n in engine.nodes}, settings.survivor):
        return now
    fence = state.fences.get(life)
    begins = max(now if fence is None else fence.since, engine.gone_at.get(life.node, 0.0))
    if life.unknown and engine.quorate_since is not None:
        begins = max(begins, engine.quorate_since + settings.join_delay_seconds)
    return begins + settings.fence_delay_seconds


def settle(s: Step) -> None:
    """Begin what this node has to fence, say what is proven, drop what nobody asks for."""
    state = s.state
    asked = needs_fence(state.table) if state.table is not None else ()
    if not asked and not state.fences:
        return
    for life, fence in state.fences.items():
        if life not in asked and (state.complete or fence.phase is FencePhase.RUNNING):
            _prod(s, life, Prod.NEEDLESS)
    if not state.complete or state.table is None:
        return
    for life in s.state.fences:
        if _elsewhere(state, life) or (state.good and not state.acts and not _ours(state, life)):
            _prod(s, life, Prod.TAKEN)
    if state.acts:
        _begin_due(s, asked)
    for life, fence in s.state.fences.items():
        _follow(s, life, fence, asked)


def _ours(state: State, life: Life) -> bool:
    """Whether this daemon has said that it begins. What was dropped with its change was said to nobody."""
    by = state.table.begun.get(life) if state.table is not None else None
    return by == state.member or FenceBegun(life, state.member) in state.said


def _elsewhere(state: State, life: Life) -> bool:
    """Whether another daemon has the device act already."""
    by = state.table.begun.get(life, NOBODY) if state.table is not None else NOBODY
    return by not in (NOBODY, state.member)


def _spared(state: State, life: Life) -> bool:
    """B has never been seen by A's daemon because it runs dlm_controld. It is well, and A may join nothing anyway."""
    return life.unknown and state.barred is not None


def _follow(s: Step, life: Life, fence: Fence, asked: tuple[Life, ...]) -> None:
    """What is said of one fencing, until all have heard it; and the look just before the device acts."""
    state = s.state
    heard = state.table is not None and state.table.begun.get(life) == state.member
    match fence.phase:
        case FencePhase.ANNOUNCED if heard and state.good and not _spared(state, life):
            due = due_at(state, life, s.now)
            if due <= s.now and life.node not in _busy(s, besides=life):
                _prod(s, life, Prod.HEARD)
            else:
                s.fence(life).due = due
        case FencePhase.RUNNING if not heard and life in asked and not _elsewhere(state, life):
            # It was not asked for any more, and is again: the node came back, and is lost once more.
            s.say(FenceBegun(life, state.member))
        case FencePhase.FAILED if heard:
            s.say(FenceFailed(life))
        case FencePhase.DONE if life in asked:
            s.say(Fenced(life, fence.text))
        case _:
            pass


def _busy(s: Step, besides: Life | None = None) -> set[int]:
    """Nodes on which a device acts, one at a time over the whole cluster, or has acted: all are about to hear of it."""
    acting = (FencePhase.RUNNING, FencePhase.DONE)
    here = {x.node for x, f in s.state.fences.items() if f.phase in acting and x != besides}
    begun = s.state.table.begun if s.state.table is not None else {}
    return here | {x.node for x in begun if _elsewhere(s.state, x)}


def _begin_due(s: Step, asked: tuple[Life, ...]) -> None:
    busy = _busy(s)
    # Known lives first: a node that was seen off has no unknown life either.
    for life in sorted(asked, key=lambda x: (x.unknown, x)):
        if _elsewhere(s.state, life) or _spared(s.state, life):
            continue
        due = due_at(s.state, life, s.now)
        is_new = life not in s.state.fences
        fence = s.fence(life)
        if is_new:
            fence.since = s.now
        if fence.phase is FencePhase.WAITING:
            fence.due = due
        if fence.phase is FencePhase.ANNOUNCED and _ours(s.state, life):
            continue
        if fence.due <= s.now and life.node not in busy:
            _prod(s, life, Prod.DUE)
            busy.add(life.node)
