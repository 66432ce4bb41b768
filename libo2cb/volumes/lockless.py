"""Finds the cluster volumes that are mounted here without cluster locks, as after a rescue. No daemon hears of them."""

import threading
import time
from collections.abc import Iterable
from typing import Final, NamedTuple

from libo2cb.kernel import gfs2_sysfs
from libo2cb.kernel.disks import block
from libo2cb.kernel.disks.gfs2_superblock import read_gfs2_superblock
from libo2cb.volumes import table

READ_SECONDS: Final = 2.0


class LocklessMount(NamedTuple):
    """A mount without cluster locks. It has no mount point in another namespace, or after a lazy unmount."""

    device: str
    mount_point: str


def lockless_mounts() -> list[LocklessMount]:
    """All cluster volumes that are mounted here without locks.

    A disk is read only for a GFS2 without locks, which may have been made for a single node.
    """
    mounts = [mount for mount in table.mounted().values() if mount.meant_type]
    # The kernel shows these options only if they were given, so they count even if the disk does not answer.
    given = {mount.source: mount.mount_point for mount in mounts if mount.lockless}
    points = {table.device_of(mount.source): mount for mount in mounts}
    found = dict(given)
    for each in gfs2_sysfs.filesystems():
        if each.lockless:
            device = (block.BY_NUMBER / each.device_number).resolve()
            mount = points.get(device)
            found[mount.source if mount else block.title(device)] = mount.mount_point if mount else ""
    local = _are_local(found)
    return [LocklessMount(*each) for each in sorted(found.items()) if not local.get(each[0], each[0] not in given)]


def _are_local(devices: Iterable[str]) -> dict[str, bool]:
    """For each device whose GFS2 superblock can be read in time, whether it is for a single node."""
    found, deadline = {}, time.monotonic() + READ_SECONDS

    def read(device: str) -> None:
        if volume := read_gfs2_superblock(device):
            found[device] = volume.local

    threads = [threading.Thread(target=read, args=(device,), daemon=True) for device in devices]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(max(0.0, deadline - time.monotonic()))
    return dict(found)
