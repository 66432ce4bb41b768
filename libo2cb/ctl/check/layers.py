"""Checks that no volume of this node lies on a layer that each node manages by itself."""

from collections.abc import Iterable, Iterator
from pathlib import Path

from libo2cb.ctl.check.volumes import fstab_devices
from libo2cb.fence import shared_disk
from libo2cb.kernel.disks import block
from libo2cb.status.check_line import CheckLine, failed
from libo2cb.volumes.fstab import FstabLine
from libo2cb.volumes.index import Seen, Volume, tag_of, tags_of


def check_layers(seen: Seen, entries: Iterable[FstabLine], nodes: int) -> Iterator[CheckLine]:
    """Fail for each cluster volume in use or in fstab that lies on a thin pool, a cache or a local mirror.

    Args:
        seen: what the devices hold.
        entries: the lines of fstab, and the mounts.
        nodes: the number of configured nodes.
    """
    if nodes <= 1:
        return
    sources = {path: block.in_sysfs(path) for path in fstab_devices(entry for entry in entries if not entry.lockless)}
    # udev has no link yet for a volume that another node has made.
    unresolved = {tag_of(path) for path, device in sources.items() if device is None}
    for device, volume in _cluster_volumes(seen).items():
        is_used = device in sources.values() or not unresolved.isdisjoint(tags_of(volume))
        if is_used and (why := shared_disk.why_unshareable(device)):
            do = f"unmount it on all nodes but one, and copy its files to a new volume on {shared_disk.SHAREABLE}"
            yield failed("volumes", f"{block.title(device)} cannot be shared: {why}", do)


def _cluster_volumes(seen: Seen) -> dict[Path, Volume]:
    """Return the cluster volumes among those that were read, by their device's directory in sysfs."""
    found = {}
    for path, volume in seen.items():
        if isinstance(volume, Volume) and not volume.local and (device := block.in_sysfs(path)):
            found[device] = volume
    return found
