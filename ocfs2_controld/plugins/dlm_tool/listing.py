"""`dlm_tool ls`: the lockspaces of this node. No I/O."""

from collections.abc import Callable
from errno import ENOENT

from ocfs2_controld.core.filesystem import Usage
from ocfs2_controld.core.state import State
from protocol import dlm_tool as wire
from protocol.dlm_tool import ChangeCounts, LockspaceFlag, NodeSet, ToolCommand, ToolRequest, WaitCondition
from protocol.group import Group, Phase


def exists(state: State, name: str) -> bool:
    """Return whether this node's kernel has the lockspace."""
    return state.local(name).region or state.local(name).usage is Usage.JOINING


def answer(state: State, request: ToolRequest, number: Callable[[str], int]) -> bytes:
    """Return the answer to LOCKSPACES, LOCKSPACE, NODES or NODE. `number` gives a lockspace's id."""
    name = request.name
    # The library copies as many records as the answer counts, whatever buffer size it announced.
    room = max(request.data, 0)
    if request.command == ToolCommand.LOCKSPACES:
        names = sorted(each for each in state.locals if exists(state, each))[: room or None]  # 0: no limit
        return wire.reply(request, len(names), b"".join(_lockspace(state, each, number(each)) for each in names))
    group = state.group(name)
    if exists(state, name) and request.command == ToolCommand.NODES:
        nodes = sorted(_nodes(state, name, request.option))[:room]
        return wire.reply(request, len(nodes), b"".join(_member(state, group, node) for node in nodes))
    if exists(state, name) and request.command == ToolCommand.LOCKSPACE:
        return wire.reply(request, 0, _lockspace(state, name, number(name)))
    if exists(state, name) and request.data in _nodes(state, name, NodeSet.ALL):
        return wire.reply(request, 0, _member(state, group, request.data))
    # The library reads a whole record before it looks at the result.
    return wire.reply(request, -ENOENT, wire.lockspace("", 0, 0, ChangeCounts(), ChangeCounts()))


def _upcoming(group: Group) -> set[int]:
    return {boot.node for boot in (*group.members, group.joiner) if boot is not None}


def _nodes(state: State, name: str, which: int) -> set[int]:
    group, linked = state.group(name), set(state.local(name).links)
    if which == NodeSet.MEMBERS:
        return linked
    if which == NodeSet.NEXT:
        return _upcoming(group)
    return linked | _upcoming(group) | {boot.node for boot in group.lost}


def _unfenced(state: State, group: Group) -> set[int]:
    fenced = state.table.fenced if state.table is not None else ()
    return {boot.node for boot in group.lost if boot not in fenced}


def _member(state: State, group: Group, node: int) -> bytes:
    answered = group.members if group.phase is Phase.RUN else group.answers
    started = any(boot.node == node for boot in answered)
    return wire.member(node, alive=node in _upcoming(group), started=started, unfenced=node in _unfenced(state, group))


def _condition(state: State, group: Group) -> WaitCondition:
    if not (state.engine.up and state.engine.quorate):
        return WaitCondition.QUORUM
    if not state.has_quorum:
        return WaitCondition.RING
    return WaitCondition.FENCING if _unfenced(state, group) else WaitCondition.NONE


def _lockspace(state: State, name: str, number: int) -> bytes:
    local, group = state.local(name), state.group(name)
    linked, upcoming = set(local.links), _upcoming(group)
    flags = (
        LockspaceFlag.JOINING * (local.usage is Usage.JOINING)
        | LockspaceFlag.LEAVING * (local.usage is Usage.LEAVING)
        | LockspaceFlag.STOPPED * (local.held or not (local.running or local.found_running))
    )
    last = ChangeCounts(len(linked), sequence=local.started.count)
    pending = ChangeCounts()
    if flags & LockspaceFlag.STOPPED or group.phase is not Phase.RUN:
        condition = _condition(state, group)
        pending = ChangeCounts(
            members=len(upcoming),
            joined=len(upcoming - linked),
            removed=len(linked - upcoming),
            failed=len({boot.node for boot in group.lost}),
            condition=condition,
            messages=condition is WaitCondition.NONE,
            sequence=last.sequence + 1,
        )
    return wire.lockspace(name, number, flags, last, pending)
