"""`dlm_tool ls`: the lockspaces of this node. Pure."""

from collections.abc import Callable
from errno import ENOENT

from ocfs2_controld.core.filesystem import Usage
from ocfs2_controld.core.state import State
from protocol import dlm_tool as wire
from protocol.dlm_tool import ChangeCounts, LockspaceFlag, NodeSet, ToolCommand, ToolRequest, WaitCondition
from protocol.group import Group, Phase


def stands(state: State, name: str) -> bool:
    """Whether this node's kernel has the lockspace."""
    return state.local(name).region or state.local(name).usage is Usage.JOINING


def answer(state: State, request: ToolRequest, number: Callable[[str], int]) -> bytes:
    """The answer to LOCKSPACES, LOCKSPACE, NODES or NODE. `number` gives a lockspace's id."""
    name = request.name
    # The library copies as many records as the answer counts, whatever room it has said that it has.
    room = max(request.data, 0)
    if request.command == ToolCommand.LOCKSPACES:
        names = sorted(each for each in state.locals if stands(state, each))[: room or None]  # 0: it makes room
        return wire.reply(request, len(names), b"".join(_lockspace(state, each, number(each)) for each in names))
    group = state.group(name)
    if stands(state, name) and request.command == ToolCommand.NODES:
        nodes = sorted(_nodes(state, name, request.option))[:room]
        return wire.reply(request, len(nodes), b"".join(_member(state, group, node) for node in nodes))
    if stands(state, name) and request.command == ToolCommand.LOCKSPACE:
        return wire.reply(request, 0, _lockspace(state, name, number(name)))
    if stands(state, name) and request.data in _nodes(state, name, NodeSet.ALL):
        return wire.reply(request, 0, _member(state, group, request.data))
    # It reads a whole record before it looks at the result.
    return wire.reply(request, -ENOENT, wire.lockspace("", 0, 0, ChangeCounts(), ChangeCounts()))


def _coming(group: Group) -> set[int]:
    return {life.node for life in (*group.members, group.joiner) if life is not None}


def _nodes(state: State, name: str, which: int) -> set[int]:
    group, linked = state.group(name), set(state.local(name).links)
    if which == NodeSet.MEMBERS:
        return linked
    if which == NodeSet.NEXT:
        return _coming(group)
    return linked | _coming(group) | {life.node for life in group.lost}


def _unfenced(state: State, group: Group) -> set[int]:
    fenced = state.table.fenced if state.table is not None else ()
    return {life.node for life in group.lost if life not in fenced}


def _member(state: State, group: Group, node: int) -> bytes:
    answered = group.members if group.phase is Phase.RUN else group.answers
    started = any(life.node == node for life in answered)
    return wire.member(node, alive=node in _coming(group), started=started, unfenced=node in _unfenced(state, group))


def _condition(state: State, group: Group) -> WaitCondition:
    if not (state.engine.up and state.engine.quorate):
        return WaitCondition.QUORUM
    if not state.good:
        return WaitCondition.RING
    return WaitCondition.FENCING if _unfenced(state, group) else WaitCondition.NONE


def _lockspace(state: State, name: str, number: int) -> bytes:
    local, group = state.local(name), state.group(name)
    linked, coming = set(local.links), _coming(group)
    flags = (
        LockspaceFlag.JOINING * (local.usage is Usage.JOINING)
        | LockspaceFlag.LEAVING * (local.usage is Usage.LEAVING)
        | LockspaceFlag.STOPPED * (not local.running and not local.found)
    )
    last = ChangeCounts(len(linked), sequence=local.started.count)
    under_way = ChangeCounts()
    if flags & LockspaceFlag.STOPPED or group.phase is not Phase.RUN:
        condition = _condition(state, group)
        under_way = ChangeCounts(
            members=len(coming),
            joined=len(coming - linked),
            removed=len(linked - coming),
            failed=len({life.node for life in group.lost}),
            condition=condition,
            messages=condition is WaitCondition.NONE,
            sequence=last.sequence + 1,
        )
    return wire.lockspace(name, number, flags, last, under_way)
