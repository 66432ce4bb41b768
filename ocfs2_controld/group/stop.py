"""Stopping mount groups, the daemon, or the whole node."""

from libo2cb.events import Event, log
from ocfs2_controld.core.actions import Exit, LeaveChannel, Reset
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step


def is_running(state: State, fs: str) -> bool:
    """Rule `found`: a lockspace that this daemon has found running, and has not stopped, runs too."""
    local = state.local(fs)
    return local.running or (state.driver.rules.stop_freezes and local.found)


def stop_group(s: Step, fs: str, cause: str) -> None:
    """STOP at once, whatever else is going on (invariant 6)."""
    runs = is_running(s.state, fs)
    if runs:
        s.state.driver.stop(s, fs)
    if s.state.local(fs).found:
        s.local(fs).found = False
    if runs:
        local = s.local(fs)
        local.running, local.stopped_at, local.stop_cause = False, s.now, cause
        s.do(log(Event.GROUP_STOPPED, fs=fs, cause=cause))


def stop_all(s: Step, cause: str) -> None:
    """STOP of every group: quorum or the engine is lost."""
    for fs in s.state.locals:
        stop_group(s, fs, cause)


def stop_groups_of(s: Step, node: int, cause: str) -> None:
    """STOP of each group that has this node as a member; of all while this daemon does not know its groups."""
    if s.state.table is None:
        stop_all(s, cause)
        return
    for fs, g in s.state.table.groups.items():
        if fs in s.state.locals and any(x.node == node for x in g.members):
            stop_group(s, fs, cause)


def exit_daemon(s: Step, why: str) -> None:
    """Leave the CPG group and exit with an error."""
    s.state.ending = why
    s.do(LeaveChannel(), Exit(1, why))


def reset_node(s: Step, cause: str) -> None:
    """No way back in without a reset (law 9): a node whose filesystem others have recovered would flush stale data."""
    if s.state.reset is not None:
        return
    s.state.reset = cause
    s.do(log(Event.PUT_OUT, "error", cause=cause))
    if any(local.region for local in s.state.locals.values()):
        s.do(Reset(cause))
    else:
        s.do(LeaveChannel(), Exit(1, cause))


def reset_if_fenced(s: Step) -> None:
    """A node that has lost the storage cannot unmount, and its cache is stale. One without a mount may stay up."""
    why = s.state.fencing.self_fenced
    if why and any(local.region for local in s.state.locals.values()):
        reset_node(s, f"this node is fenced: {why}")
