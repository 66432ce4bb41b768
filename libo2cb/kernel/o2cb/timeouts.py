"""Reads and writes the heartbeat and network time-outs of an o2cb cluster in configfs."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from libo2cb.errors import KernelRefusal
from libo2cb.kernel.tree import TreeKernel

_PLACES: Final = {
    "dead_threshold": ("heartbeat", "dead_threshold"),
    "idle_timeout_ms": ("idle_timeout_ms",),
    "keepalive_delay_ms": ("keepalive_delay_ms",),
    "reconnect_delay_ms": ("reconnect_delay_ms",),
}


def read_timeouts(kernel: TreeKernel, cluster: str) -> dict[str, int]:
    """Return the time-outs by name. A kernel without disk heartbeat has no dead_threshold."""
    found = {}
    for key, place in _PLACES.items():
        with suppress(KernelRefusal, ValueError):
            found[key] = int(kernel.cluster_attribute(cluster, *place))
    return found


def write_timeouts(kernel: TreeKernel, cluster: str, wanted: Mapping[str, int]) -> None:
    """Set the time-outs that differ, unless a heartbeat region exists.

    With a region the kernel silently ignores dead_threshold, and refuses the others once a peer is connected. Half of
    a change would be worse than none. Errors are not raised, because they must not keep the daemon from serving its
    mounts: only reading the values back shows what the kernel has accepted.
    """
    if not wanted or kernel.regions(cluster):
        return
    now = read_timeouts(kernel, cluster)
    due = [key for key in _PLACES if key in wanted and wanted[key] != now.get(key)]
    # The keepalive delay must stay below the idle time-out after each write.
    if wanted.get("idle_timeout_ms", 0) < now.get("idle_timeout_ms", 0):
        due.reverse()
    for key in due:
        with suppress(KernelRefusal):
            kernel.set_cluster_attribute(cluster, *_PLACES[key], value=str(wanted[key]))
