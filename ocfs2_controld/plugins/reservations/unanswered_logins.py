"""Remembers the nodes for which a fence's login has been unanswered, until their fence is over. Pure.

1. A's login for C is unanswered, and A then fails, or gets a new daemon. Whoever fences C next finds its key gone, and
   would count the fence after the usual wait. So each member announces and records what it has heard of such logins.
2. If C is fenced as a member, no volume waits for that fence yet, and only A knows of it. So A names C's boot, and the
   members remember the login for as long as that boot has a volume.
3. That boot cannot read that its key is gone, because its own logins wait too. So it learns that from the announcement,
   and resets. From then on it is fenced like any failed node.
"""

import shlex
from collections.abc import Collection, Iterator
from enum import Enum, auto
from typing import Final, NamedTuple

from libo2cb.fence.scsi.sessions import HeldWrite, port_of
from libo2cb.status.reason import Reason, action, waiting
from ocfs2_controld.core.cluster import FencePhase
from ocfs2_controld.core.state import State
from ocfs2_controld.core.table import needs_fence
from protocol.frozen import FrozenMap
from protocol.identity import Life
from protocol.reservations import Unanswered

PATIENCE_SECONDS: Final = 60.0
"""After this time status asks for an operator."""

HeldWrites = FrozenMap[int, HeldWrite]
"""By node id."""


def add(held: HeldWrites, node: int, new: HeldWrite) -> HeldWrites:
    """Add an unanswered login. The time of the first one stays."""
    known = held.get(node, new)
    return held.put(node, HeldWrite(known.sessions | new.sessions, known.since, new.boot or known.boot))


def announced(held: HeldWrites) -> tuple[Unanswered, ...]:
    """The form in which the other members hear of them."""
    found = []
    for node, write in sorted(held.items()):
        found.append(Unanswered(node, tuple(sorted(write.sessions, key=port_of)), write.boot))
    return tuple(found)


def fenced_member(state: State, node: int) -> str:
    """Rule 2: the boot of that node which this one is fencing as stuck, or on request; empty if there is none."""
    for life, fence in state.fences.items():
        if life.node == node and not life.unknown and fence.is_direct and fence.phase is FencePhase.RUNNING:
            return life.boot
    return ""


def is_still_member(state: State, node: int, write: HeldWrite) -> bool:
    """Rule 2: whether the boot that was fenced as a member still has a volume."""
    if state.table is None or not write.boot:
        return False
    return any(Life(node, write.boot) in group.members for group in state.table.groups.values())


def shows_fence_of(life: Life, unanswered: Collection[Unanswered]) -> bool:
    """Rule 3: whether these logins show that this boot's key has been removed from all disks."""
    return any(Life(each.node, each.boot) == life for each in unanswered if each.boot)


def still_needed(held: HeldWrites, state: State) -> HeldWrites:
    """Leave out the nodes that are fenced or acknowledged. Only a complete table tells that."""
    if state.table is None or not state.complete:
        return held
    unfenced = set(_unfenced(state))
    unfenced.update(node for node, write in held.items() if is_still_member(state, node, write))
    return FrozenMap({node: write for node, write in held.items() if node in unfenced})


def _unfenced(state: State) -> Iterator[int]:
    if state.table is not None:
        for life in (*needs_fence(state.table), *state.table.unseen, *state.table.begun):
            yield life.node
    for life, fence in state.fences.items():
        if (fence.is_direct or fence.again) and fence.phase is not FencePhase.DONE:
            yield life.node


class Comeback(Enum):
    """Whether a node whose fence a volume waits for is in the cluster again."""

    NONE = auto()
    WITHOUT_DAEMON = auto()  # it announces no sessions, so no login is sent
    WITH_DAEMON = auto()


def comeback(state: State, node: int, announcing: Collection[int]) -> Comeback:
    """Tell that from the state, and from the other nodes whose daemon has announced itself."""
    awaited = needs_fence(state.table) if state.table is not None else ()
    if node not in state.engine.members or all(life.node != node for life in awaited):
        return Comeback.NONE
    return Comeback.WITH_DAEMON if node in announcing or node == state.engine.local else Comeback.WITHOUT_DAEMON


class Explanation(NamedTuple):
    """What status says of such a fence."""

    summary: str
    reason: Reason


def explain(name: str, seconds: float, back: Comeback = Comeback.NONE, *, answered: bool = False) -> Explanation:
    """Say no more than is known: a login waits for any command of its session, whichever LUN that is for.

    Args:
        answered: a login has succeeded since, but further sessions have to end.
    """
    quoted = shlex.quote(name)
    ack = f"If {name} is off or has rebooted, and the target has no write of it to this cluster's disks left:"
    ack += f" ocfs2_ctl fence ack {quoted}"
    if back is Comeback.WITHOUT_DAEMON:
        summary = f"{name} is in the cluster without ocfs2_controld"
        if answered:
            why = f"the target has answered, and the fence only waits for that node: {summary}, as after a new boot"
        else:
            why = f"{summary}, so no further login can show whether the target has finished its last command"
        do = f"on {name}: systemctl start ocfs2_controld; the fence then goes on by itself. {ack}"
    elif answered and back is Comeback.WITH_DAEMON:
        summary = f"the fence waits for the new boot of {name}"
        why = f"the target has answered, and the fence only waits until the new boot of {name} has logged in"
        do = f"on {name}, see why a session is not logged in: iscsiadm -m session -P 1. {ack}"
    elif answered:
        summary = f"a session of {name} has not ended yet"
        why = f"the target has answered a login for {name}, but none for another of its sessions"
        do = f"see in the target's log why that login fails. {ack}"
    else:
        summary = f"the target has not finished a command of {name}"
        why = f"{summary}, perhaps on another LUN: no login under that name has been answered for {seconds:.0f} s"
        do = (
            "repair the disk that hangs in the target, whichever LUN it serves. Or restart the target: that stops all"
            " its LUNs meanwhile, and if its write cache is volatile, it resets each node with a writable volume there."
            f" The fence then ends by itself. {ack}"
        )
    reason = waiting("write_held", why) if seconds < PATIENCE_SECONDS else action("write_held", why, do)
    return Explanation(summary, reason)
