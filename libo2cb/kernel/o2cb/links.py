"""Detects whether this kernel allows heartbeat links, without creating one.

Stock kernels refuse them with EPERM, because a region item allows no links. configfs checks that before it looks up the
target. So a link to a nonexistent node, in a region of our own, fails with EPERM if links are unsupported and with
ENOENT if they are supported. Neither changes anything or runs a heartbeat callback.
"""

import contextlib
import errno
import threading
from typing import Final

from libo2cb.errors import AlreadyThere, KernelRefusal
from libo2cb.kernel.o2cb.port import KernelPort

PROBE: Final = "controld_links_probe"
"""Name of the temporary probe region. It cannot clash with a UUID."""
IMPOSSIBLE_NAME: Final = "n" * 65
"""No node can have this name: 64 bytes is the kernel's limit."""

LINKS_REFUSED: Final = (
    "this kernel refuses heartbeat links (EPERM), and kernel.driver is links: use a kernel whose regions support"
    ' them, or set kernel.driver = "dlm" on all nodes, which works on stock kernels (docs/other-drivers.md)'
)
"""The error message for a kernel without heartbeat links."""


def supports_links(kernel: KernelPort, cluster: str) -> bool:
    """Return whether this kernel allows heartbeat links. Probes must not run concurrently, even across processes.

    Raises:
        KernelRefusal: the probe failed: the cluster does not exist, or the kernel has no room.
    """
    # The region exists already if an earlier probe was killed before removing it.
    with contextlib.suppress(AlreadyThere):
        kernel.create_region(cluster, PROBE)
    try:
        kernel.link(cluster, PROBE, IMPOSSIBLE_NAME)
    except KernelRefusal as refusal:
        if refusal.errno not in {errno.EPERM, errno.ENOENT}:
            raise
        return refusal.errno == errno.ENOENT
    else:
        kernel.unlink(cluster, PROBE, IMPOSSIBLE_NAME)  # the tree is not configfs
        return True
    finally:
        kernel.remove_region(cluster, PROBE)


class LinksProbe:
    """Thread-safe probe. It caches nothing, since the module can be replaced while nothing is mounted."""

    def __init__(self, kernel: KernelPort) -> None:
        self._kernel = kernel
        self._one = threading.Lock()  # all probes share one region

    def refusal(self) -> tuple[int, str] | None:
        """Return errno and message if this kernel refuses links; None if it allows them or the probe fails."""
        try:
            with self._one:
                refused = any(not supports_links(self._kernel, cluster) for cluster in self._kernel.clusters())
        except KernelRefusal:
            return None
        return (errno.EPERM, LINKS_REFUSED) if refused else None
