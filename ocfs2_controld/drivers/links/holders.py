"""The services of a filesystem on this node: its references, by name. Pure.

Mounts are counted by the mount table. Every other reference is a holder. A tool's ends with its process at the latest.
A manual start of a region ends only with UNMOUNT, so it is counted in the kernel (libo2cb.kernel.o2cb.semaphores) for a
later run of the daemon. That count has no names: after a restart such holders are unnamed, and an UNMOUNT of any
unknown name releases one of them.
"""

from collections.abc import Iterable

from ocfs2_controld.core.events import Tool
from ocfs2_controld.core.filesystem import Service, ServiceKind
from protocol.client import MOUNT_SERVICE
from protocol.frozen import FrozenMap

TOOLS = frozenset({"fsck.ocfs2", "tunefs.ocfs2", "mkfs.ocfs2", "debugfs.ocfs2", "defragfs.ocfs2"})
UNNAMED = "manual reference from before the restart"
"""The display name of a manual reference from before the restart. A number is appended."""


def kind_of(service: str) -> ServiceKind:
    """Classify a service by name. A mount is "ocfs2" for clients of 1.8.7, and a mount point for those of 2007."""
    if service == MOUNT_SERVICE or service.startswith("/"):
        return ServiceKind.MOUNT
    return ServiceKind.TOOL if service in TOOLS else ServiceKind.MANUAL


def mounts(services: FrozenMap[str, Service]) -> list[str]:
    """The services that are mounts."""
    return [name for name, service in services.items() if service.kind is ServiceKind.MOUNT]


def holders(services: FrozenMap[str, Service]) -> FrozenMap[str, Service]:
    """The services that are not mounts, and that outlast them."""
    return FrozenMap({name: x for name, x in services.items() if x.kind is not ServiceKind.MOUNT})


def count_manual(services: FrozenMap[str, Service]) -> int:
    """Count the manual references."""
    return sum(service.kind is ServiceKind.MANUAL for service in services.values())


def released_by(services: FrozenMap[str, Service], service_name: str) -> str | None:
    """Return the holder that an UNMOUNT releases: the one it names or, for a manual reference, an unnamed one."""
    if service_name in services:
        return service_name
    if kind_of(service_name) is not ServiceKind.MANUAL:
        return None
    return next((name for name, service in sorted(services.items()) if not service.named), None)


def adopted(tools: Iterable[Tool], count: int) -> FrozenMap[str, Service]:
    """Return the holders found at startup: the running tools, and `count` unnamed manual references."""
    known = {t.service: Service(ServiceKind.TOOL, t.pid, t.started, t.service) for t in tools}
    unnamed = Service(ServiceKind.MANUAL, 0, 0.0, "", named=False)
    return FrozenMap({**known, **{f"{UNNAMED} #{n}": unnamed for n in range(1, count + 1)}})
