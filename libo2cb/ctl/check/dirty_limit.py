"""Notes the OCFS2 volumes whose dirty data is not limited, although kernel.dirty_limit_mib asks for it."""

from collections.abc import Iterable, Iterator

from libo2cb.config import Kernel
from libo2cb.human import some
from libo2cb.kernel.disks.dirty_limit import is_supported, settings_of
from libo2cb.status.check_line import CheckLine, note
from libo2cb.volumes import table
from libo2cb.volumes.fstab import FstabLine


def check_dirty_limit(kernel: Kernel, mounts: Iterable[FstabLine]) -> Iterator[CheckLine]:
    """One note for all mounts whose kernel is too old for the limit. o2cb_controld logs any other cause."""
    devices = {mount.mount_point: table.device_of(mount.source) for mount in mounts if mount.fstype == "ocfs2"}
    points = [point for point, device in devices.items() if device and not is_supported(settings_of(device))]
    if points and kernel.dirty_limit_mib:
        what = "this kernel has no strict_limit for dirty data, so a flush can wait long for other writers"
        yield note(
            "volumes", f"{some(points)}: {what}", "if guests or databases share a volume, use Linux 6.2 or later"
        )
