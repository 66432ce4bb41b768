"""Stopping mount groups, the daemon, or the whole node."""

from libo2cb.events import Event, log
from ocfs2_controld.core.actions import Exit, LeaveChannel, Reset
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step


def is_running(state: State, fs: str) -> bool:
    """Whether the group is running here. That includes a lockspace that this daemon found running when it started."""
    local = state.local(fs)
    return local.running or (state.driver.rules.stop_freezes and local.found_running)


def stop_group(s: Step, fs: str, cause: str) -> None:
    """Stop a mount group on this node at once. Unlike a START, a STOP has no conditions (invariant 6)."""
    runs = is_running(s.state, fs)
    if runs:
        s.state.driver.stop(s, fs)
    if s.state.local(fs).found_running:
        s.local(fs).found_running = False
    if runs:
        local = s.local(fs)
        local.running = False
        local.stopped_at = s.now
        local.stop_cause = cause
        s.do(log(Event.GROUP_STOPPED, fs=fs, label=local.label or None, cause=cause))


def stop_all(s: Step, cause: str) -> None:
    """Stop every group, for example when quorum or corosync is lost."""
    for fs in s.state.locals:
        stop_group(s, fs, cause)


def stop_groups_of(s: Step, node: int, cause: str) -> None:
    """Stop each group that has this node as a member, or all groups if this daemon has no table yet."""
    if s.state.table is None:
        stop_all(s, cause)
        return
    for fs, g in s.state.table.groups.items():
        if fs in s.state.locals and any(x.node == node for x in g.members):
            stop_group(s, fs, cause)


def stop_after_departure(s: Step, node: int) -> None:
    """Stop the groups of a node that has left the cluster."""
    stop_groups_of(s, node, f"{s.state.engine.name(node)} has left the cluster")


def exit_daemon(s: Step, why: str) -> None:
    """Leave the CPG group and exit with an error."""
    s.state.shutdown = why
    s.do(LeaveChannel(), Exit(1, why))


def reset_node(s: Step, cause: str) -> None:
    """Reset this node, so that it cannot flush stale data after others have recovered it (invariant 9).

    If it has no mount group in its kernel, it has no such data, and only the daemon exits.
    """
    if s.state.reset is not None:
        return
    s.state.reset = cause
    s.do(log(Event.PUT_OUT, "error", cause=cause))
    if any(local.region for local in s.state.locals.values()):
        s.do(Reset(cause))
    else:
        s.do(LeaveChannel(), Exit(1, cause))


def reset_if_fenced(s: Step) -> None:
    """Reset a fenced node that has a mount: it cannot unmount, and its cache is stale. Any other may stay up."""
    why = s.state.fencing.self_fenced
    if why and any(local.region for local in s.state.locals.values()):
        reset_node(s, f"this node is fenced: {why}")
