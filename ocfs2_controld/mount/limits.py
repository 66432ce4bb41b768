"""Limits on the number of filesystems and of their services. Pure."""

from errno import ENOSPC

from ocfs2_controld.core.state import State
from ocfs2_controld.core.table import MAX_GROUPS
from ocfs2_controld.mount.requests import MAX_FILESYSTEMS, MAX_SERVICES


def check_limits(state: State, fs: str, service: str) -> tuple[int, str] | None:
    """Return an errno and message if one more filesystem, or one more service of it, would exceed a limit."""
    if fs in state.locals:
        services = state.driver.services(state, fs)
        if service in services or len(services) < MAX_SERVICES:
            return None
        return (
            ENOSPC,
            f"Filesystem {fs} has {MAX_SERVICES} services on this node, which is the limit: release one first",
        )
    if len(state.locals) >= MAX_FILESYSTEMS:
        return (
            ENOSPC,
            f"This node uses {len(state.locals)} filesystems, and the limit is {MAX_FILESYSTEMS}: unmount one first",
        )
    # This includes local joins in progress. Each node counts alone, so concurrent mounts may overshoot slightly.
    groups = {*state.table.groups, *state.locals} if state.table is not None else set(state.locals)
    if fs not in groups and len(groups) >= MAX_GROUPS:
        return (
            ENOSPC,
            f"The cluster uses {len(groups)} filesystems, and the limit is {MAX_GROUPS}: unmount one everywhere first",
        )
    return None
