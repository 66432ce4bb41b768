"""Whether there is room for one more filesystem. Pure."""

from errno import ENOSPC

from ocfs2_controld.core.state import State
from ocfs2_controld.core.table import MAX_GROUPS
from ocfs2_controld.mount.requests import MAX_FILESYSTEMS, MAX_SERVICES


def no_room(state: State, fs: str, service: str) -> tuple[int, str] | None:
    """Errno and sentence where one more filesystem, or service of it, would be past a limit."""
    local = state.locals.get(fs)
    if local is not None:
        if service in local.services or len(local.services) < MAX_SERVICES:
            return None
        return ENOSPC, f"Filesystem {fs} has {MAX_SERVICES} services on this node, the most it can have: end one first"
    if len(state.locals) >= MAX_FILESYSTEMS:
        return ENOSPC, f"This node uses {len(state.locals)} filesystems, {MAX_FILESYSTEMS} at most: unmount one first"
    # Counted with what is on its way. Each node counts for itself, so several at once may come to a few more.
    groups = {*state.table.groups, *state.locals} if state.table is not None else set(state.locals)
    if fs not in groups and len(groups) >= MAX_GROUPS:
        return (
            ENOSPC,
            f"The cluster uses {len(groups)} filesystems, {MAX_GROUPS} at most: unmount one everywhere first",
        )
    return None
