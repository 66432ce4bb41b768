"""`ocfs2_ctl fence now`: a fence that an operator asks for. Pure.

It runs on the node that was asked, at once: no hold or delay applies, and quorum from lowered expected votes is enough.
The target may be a healthy member. The client is answered when the fence method has returned.
"""

from errno import EBUSY, EINVAL, ENOENT, ENOTCONN, EOPNOTSUPP, EPERM

from libo2cb.events import Event, log
from ocfs2_controld.core.actions import Answer
from ocfs2_controld.core.fence_conditions import busy_nodes
from ocfs2_controld.core.machines import is_displaced, is_replaced
from ocfs2_controld.core.settings import FencingKind
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.core.table import needs_fence
from ocfs2_controld.fence import coordinator
from protocol.identity import UNKNOWN_BOOT, Life


def fence_now(s: Step, connection: int, name: str) -> None:
    """Fence the node of this name, or tell the client why not."""
    state = s.state
    former = _former_machine(state, name)
    node = _nodeid(state, name) if former is None else former.node
    if refusal := _refusal(state, name, node):
        s.do(Answer(connection, *refusal))
        return
    assert node is not None  # noqa: S101 (refused above)
    life = former or _target(state, node)
    s.do(log(Event.FENCE_REQUESTED, "warning", life=str(life), uid=state.sessions[connection].peer.uid))
    coordinator.request(s, life, connection)


def _former_machine(state: State, name: str) -> Life | None:
    """Return the unfenced boot of a machine of this name that is no longer in the nodelist."""
    if state.table is None or any(node.name == name for node in state.engine.nodes):
        return None
    owed = (x for x in (*needs_fence(state.table), *state.table.unseen) if not is_displaced(state, x))
    return next((x for x in owed if (machine := state.fencing.machines.get(x)) and machine.name == name), None)


def _nodeid(state: State, name: str) -> int | None:
    """Look a node up by name only: a mistyped name must not be taken for another node's id."""
    nodes = (*state.engine.nodes, *state.engine.former.values())
    return next((node.number for node in nodes if node.name == name), None)


def _refusal(state: State, name: str, node: int | None) -> tuple[int, str] | None:
    if state.settings.diskless:
        return EOPNOTSUPP, "This node has no shared disk, and fences nobody; run the command on another node"
    if state.settings.fencing is not FencingKind.AUTOMATIC:
        return EOPNOTSUPP, f"No fence method is configured. Power {name} off, then run ocfs2_ctl fence ack"
    if not state.complete:
        return EBUSY, "The cluster membership is changing or unavailable; try again in a moment"
    if node is None:
        return ENOENT, f"The cluster has no node named {name}"
    if node == state.engine.local:
        return EINVAL, f"{name} is this node; run the command on another node"
    if not state.has_quorum:
        return ENOTCONN, f"This node has no quorum, so {name} may be running with the majority"
    if (obstacle := state.fencing.fence_obstacle) is not None:
        return EPERM, f"This node cannot fence: {obstacle.why}"
    if node in busy_nodes(state):
        return EBUSY, f"{name} is being fenced already; see ocfs2_ctl status"
    return None


def _target(state: State, node: int) -> Life:
    """Return which boot of a node an operator's fence is recorded for.

    A lost boot is preferred, then a member of a mount group, then that of the node's present daemon. If none is known,
    it is the node's unknown boot.
    """
    table = state.table
    lives = [*needs_fence(table), *(x for g in table.groups.values() for x in g.members)] if table else []
    if node in state.present:
        lives.append(state.present[node].life)
    return next(
        (x for x in lives if x.node == node and not x.unknown and not is_replaced(state, x)), Life(node, UNKNOWN_BOOT)
    )
