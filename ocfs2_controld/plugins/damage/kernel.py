"""Identifies this node's volumes. Every function here may block, so none runs on the event loop."""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from libo2cb.kernel import gfs2_sysfs
from libo2cb.kernel.disks import block
from libo2cb.kernel.disks.disk_names import stable_path
from libo2cb.kernel.disks.labels import DISKS
from libo2cb.kernel.disks.superblock import SuperblockError, read_superblock
from libo2cb.volumes import fstab, pending, table
from libo2cb.volumes.damage import backing_of
from ocfs2_controld.core.filesystem import Local
from ocfs2_controld.plugins.damage.signs import Sign
from protocol.backing import SameDisks
from protocol.damage import Place
from protocol.frozen import replace


def places(sign: Sign, cluster: str, in_use: Mapping[str, Local]) -> list[Place]:
    """The cluster volumes that a logged error may concern. They need not be mounted: damage can fail a mount."""
    if sign.table:
        its_cluster = sign.table.partition(":")[0]
        directory = gfs2_sysfs.directory_of(sign.table)
        if its_cluster != cluster or gfs2_sysfs.is_lockless(directory):
            return []
        return [gfs2_place(directory)]
    mounted = {device: fs for fs, it in in_use.items() if it.mount_points and (device := block.in_sysfs(it.path))}
    found = []
    for device in [(block.BY_NAME / sign.device).resolve()] if sign.device else _ocfs2_devices():
        if fs := mounted.get(device):
            found.append(place_of(fs, in_use[fs].label, device))
            continue
        with suppress(SuperblockError):
            if not (volume := read_superblock(block.device_node(device.name))).local:
                found.append(place_of(volume.uuid, volume.label, device))
    return found


def use_of(volume: Place, cluster: str, same_disks: SameDisks) -> tuple[bool, bool, tuple[str, ...]]:
    """Whether a volume is mounted here, whether the boot is trying to mount it, and what else it may be trying.

    These are the fields `mounted`, `trying` and `unknown_sources` of an Answer. No disk is read.
    """
    lock_table, uuids = f"{cluster}:{volume.lockspace}", uuids_by_device()
    devices = {device for device, uuid in uuids.items() if uuid == volume.lockspace}
    devices = {*devices, block.in_sysfs(fstab.udev_link("LABEL", lock_table))} - {None}
    sources = {mount.source: table.device_of(mount.source) for mount in pending.load()}
    by_uuid = replace(volume, lockspace="")
    renamed = any(by_uuid.may_be(gfs2_place(it.directory, uuids), same_disks) for it in gfs2_sysfs.filesystems())
    return (
        gfs2_sysfs.directory_of(lock_table).exists() or renamed or not devices.isdisjoint(_ocfs2_devices()),
        not devices.isdisjoint(sources.values()),
        tuple(source for source, device in sources.items() if device is None or device not in uuids),
    )


def uuids_by_device() -> dict[Path | None, str]:
    """The UUIDs that udev knows, as the superblocks' readers write them."""
    return {block.in_sysfs(str(link)): link.name.replace("-", "").upper() for link in DISKS.glob("by-uuid/*")}


def gfs2_place(directory: Path, uuids: Mapping[Path | None, str] | None = None) -> Place:
    """The GFS2 volume that has, or had, this directory in sysfs."""
    name = directory.name.partition(":")[2] or directory.name
    device = _gfs2_device(directory) or table.device_of(f"LABEL={directory.name}")
    uuid = block.attribute(directory, "uuid").replace("-", "").upper()
    if device and not uuid:  # a mount with both lockproto= and locktable= joins before it reads the superblock
        uuid = (uuids_by_device() if uuids is None else uuids).get(device, "")
    return replace(place_of(name, name, device), uuid=uuid)


def place_of(lockspace: str, label: str, device: Path | None) -> Place:
    """A volume with its device's lasting path and disks."""
    if device is None:
        return Place(lockspace, label)
    return Place(lockspace, label, stable_path(block.title(device)), (backing_of(device),))


def _gfs2_device(directory: Path) -> Path | None:
    number = block.attribute(directory, "id")
    return (block.BY_NUMBER / number).resolve() if number else None


def _ocfs2_devices() -> Iterator[Path]:
    """The devices of all mounted OCFS2 volumes. Unlike the mount table, sysfs has those of other namespaces."""
    return ((block.BY_NAME / each.parent.name).resolve() for each in Path("/sys/fs/ocfs2").glob("*/filecheck"))
