"""Moves an idle node to the cluster name, node id or address with which corosync has restarted (driver dlm). Pure.

Only a starting daemon can replace the local entry; runtime/local_node.py says why. So a running one restarts itself,
and its successor removes the entries before it adopts them. Neither is possible while a lockspace exists, not even one
whose join is about to be refused. The move then stays due, and is tried again until the last lockspace has gone.
ocfs2_controld holds mounts back meanwhile (drivers/dlm/local_entry.py).

A move that fails for another reason is given up until corosync restarts again, or the daemon would restart for ever.
Status then asks for a restart of both daemons, as it does after a mere reload.
"""

from typing import Final

from libo2cb.drivers import traits
from libo2cb.events import Event, log
from libo2cb.kernel.o2cb.port import NodeEntry
from libo2cb.wording import shown
from o2cb_controld.actions import CheckRestart, Exit, ReadKernel, RemoveEntries
from o2cb_controld.events import KernelRead, MoveOutcome
from o2cb_controld.state import Move, ShutdownPhase, State, Step, Tree
from o2cb_controld.topology import wanted_nodes

RETRY_SECONDS: Final = 1.0


def _is_outdated(state: State, entries: tuple[NodeEntry, ...]) -> bool:
    """Whether the local entry has another id or address than corosync's. An unusable address leaves the old one."""
    engine = state.engine
    if not (engine.up and traits(state.driver).lockspaces):
        return False
    wanted = wanted_nodes(state.port, engine.configured, (), engine.local, state.limits)
    local = [entry for entry in entries if entry.local and entry.complete]
    return any((entry.number, entry.address) != (node.number, node.address) for entry in local for node in wanted)


def _is_needed(state: State) -> bool:
    has_other_name = not state.engine.up and bool(state.engine.do)
    return has_other_name or _is_outdated(state, state.entries)


def engine_restarted(s: Step) -> None:
    """Make the move due, if corosync has come back with another identity for this node."""
    if s.state.move is Move.NONE and traits(s.state.driver).lockspaces and _is_needed(s.state):
        s.state.move, s.state.move_at = Move.DUE, s.now
        _check(s)


def delays_adoption(s: Step, event: KernelRead) -> bool:
    """Have outdated entries removed when they are first read. Return whether this reading has to be ignored."""
    state = s.state
    if state.move is Move.UNREAD and state.tree is Tree.READING:
        state.move = Move.REMOVING if _is_outdated(state, event.nodes) else Move.NONE
        if state.move is Move.REMOVING:
            s.do(RemoveEntries())
    return state.move is Move.REMOVING


def handle_removal(s: Step, outcome: MoveOutcome) -> None:
    """Read the kernel again, whatever has become of the entries."""
    if outcome is MoveOutcome.POSSIBLE:
        s.do(log(Event.NOTE, cause=f"{_change(s.state)}: the kernel's old node entries were removed"))
    _retry_if_busy(s, outcome)
    s.do(ReadKernel(s.state.engine.cluster))


def handle_check(s: Step, outcome: MoveOutcome) -> None:
    """Make way for a successor, if systemd would start one and no lockspace would keep it from moving."""
    state = s.state
    if outcome is not MoveOutcome.POSSIBLE:
        _retry_if_busy(s, outcome)
    elif not _is_needed(state):
        state.move = Move.NONE
    elif state.shutdown is not ShutdownPhase.RUNNING:  # a request to stop may yet be refused
        _retry_if_busy(s, MoveOutcome.BUSY)
    else:
        state.shutdown = ShutdownPhase.ENDED
        s.do(
            log(Event.NOTE, cause=f"{_change(state)}, and nothing is mounted: restarting"),
            log(Event.REPLACED),
            log(Event.EXITING, cause="being replaced; node entries and mounts are kept"),
            Exit(0),
        )


def run_timers(s: Step) -> None:
    """Try a move again that is due."""
    if s.state.move is Move.DUE and s.state.move_at <= s.now:
        _check(s)


def deadlines(state: State) -> list[float]:
    """Return the times at which `run_timers` has work. The kernel sends this daemon no event when a lockspace ends."""
    return [state.move_at] if state.move is Move.DUE else []


def _check(s: Step) -> None:
    if s.state.tree is Tree.READING:  # the entries are not known yet
        _retry_if_busy(s, MoveOutcome.BUSY)
    elif _is_needed(s.state):
        s.state.move = Move.CHECKING
        s.do(CheckRestart())
    else:
        s.state.move = Move.NONE


def _retry_if_busy(s: Step, outcome: MoveOutcome) -> None:
    s.state.move, s.state.move_at = Move.DUE if outcome is MoveOutcome.BUSY else Move.NONE, s.now + RETRY_SECONDS


def _change(state: State) -> str:
    engine = state.engine
    if not engine.up:
        return "the cluster has another name now"
    address = next((node.address for node in engine.configured if node.number == engine.local), "")
    return f"this node is now number {engine.local} at {shown(address)} in cluster {shown(engine.cluster)}"
