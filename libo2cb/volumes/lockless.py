"""Finds the cluster volumes that are mounted here without cluster locks, as after a rescue. No daemon hears of them."""

import asyncio
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from libo2cb.kernel import block
from libo2cb.kernel.gfs2_superblock import read_gfs2_superblock
from libo2cb.threads import in_thread
from libo2cb.volumes import table

GFS2: Final = Path("/sys/fs/gfs2")
READ_SECONDS: Final = 2.0


class LocklessMount(NamedTuple):
    """One such mount. It has no mount point if it is in another namespace, or was unmounted lazily."""

    device: str
    mount_point: str


def lockless_mounts() -> list[LocklessMount]:
    """All of them. It reads a disk only for a GFS2 without locks, which may have been made for a single node."""
    mounts = [mount for mount in table.mounted().values() if mount.meant_type]
    # The kernel shows these options only if they were given, so they count even if the disk does not answer.
    given = {mount.source: mount.mount_point for mount in mounts if mount.lockless}
    points = {table.device_of(mount.source): mount for mount in mounts}
    found = dict(given)
    for each in GFS2.glob("*"):
        if block.attribute(each, "lock_module/proto_name") == "lock_nolock":
            device = (block.BY_NUMBER / block.attribute(each, "id")).resolve()
            mount = points.get(device)
            found[mount.source if mount else block.title(device)] = mount.mount_point if mount else ""
    local = asyncio.run(_are_local(list(found))) if found else {}
    return [LocklessMount(*each) for each in sorted(found.items()) if not local.get(each[0], each[0] not in given)]


async def _are_local(devices: list[str]) -> dict[str, bool]:
    """For each device whose GFS2 superblock can be read, whether it is for a single node."""
    reads = {device: in_thread(partial(read_gfs2_superblock, device)) for device in devices}
    await asyncio.wait(reads.values(), timeout=READ_SECONDS)
    return {device: volume.local for device, read in reads.items() if read.done() and (volume := read.result())}
