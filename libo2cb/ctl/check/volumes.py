"""Checks the OCFS2 and GFS2 volumes that this node sees, and has entries.py check what mounts them."""

import asyncio
import os
import shlex
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from libo2cb.ctl.check.copies import find_duplicates
from libo2cb.ctl.check.entries import check_entries
from libo2cb.drivers import traits
from libo2cb.human import counted
from libo2cb.kernel.disks import block, silent_disks
from libo2cb.kernel.disks.gfs2_superblock import read_gfs2_superblock
from libo2cb.kernel.disks.logical_volumes import started_groups
from libo2cb.kernel.disks.superblock import (
    MAX_SHORT_NODE_ID,
    Corrupt,
    NotOcfs2,
    Superblock,
    SuperblockError,
    Unreadable,
    read_superblock,
    relabel_offline_command,
)
from libo2cb.kernel.dlm.calls import LOCKSPACES_DIRECTORY
from libo2cb.status.check_line import CheckLine, failed, note, passed
from libo2cb.threads import in_thread
from libo2cb.volumes import copies, profile
from libo2cb.volumes import fstab as fstab_rules
from libo2cb.volumes.fstab import FSTAB_OPTIONS, FstabLine, Mistake, device_path
from libo2cb.volumes.index import Seen, Volume, VolumeIndex, tag_of
from protocol.frozen import EMPTY

__all__ = ["FSTAB_OPTIONS", "FstabLine", "Volume", "block_devices", "check_volumes", "read_all"]


class Silent(Unreadable):
    """A read of it does not return, as when all its paths are down."""


def fstab_devices(fstab: Iterable[FstabLine]) -> list[str]:
    """Return the devices of fstab that are safe to read. A bind mount's source may be on a frozen volume."""
    paths = ((device_path(line.source), line.fstype in fstab_rules.CLUSTER_TYPES) for line in fstab)
    return [path for path, clustered in paths if path.startswith("/" if clustered else "/dev/")]


def block_devices() -> Iterator[str]:
    """This machine's block devices, except those under another one, such as the paths of a multipath device."""
    for entry in sorted(block.BY_NAME.glob("*")):
        with suppress(OSError):
            if not block.has_holders(entry) and int((entry / "size").read_text()):
                name = entry / "dm" / "name"
                mapped = Path("/dev/mapper", name.read_text().strip()) if name.exists() else None
                yield os.fspath(mapped) if mapped and mapped.exists() else block.device_node(entry.name)


def identities(paths: Iterable[str]) -> dict[str, object]:
    """A value for each path that is equal for all names of one device or image."""
    found: dict[str, object] = {}
    for path in paths:
        with suppress(OSError, ValueError):
            about = Path(path).stat()
            found[path] = about.st_rdev or (about.st_dev, about.st_ino)
    return found


def shared_volume_groups() -> list[str]:
    """The volume groups for which lvmlockd has a lockspace on this node."""
    return started_groups(space.name for space in Path("/", LOCKSPACES_DIRECTORY).glob("*"))


async def read_all(paths: Iterable[str]) -> Seen:
    """Read the superblocks of these devices, each in a thread of its own."""
    paths = list(dict.fromkeys(paths))
    silent = set(await in_thread(partial(silent_disks.among, paths)))

    def no_answer(path: str) -> Silent:
        return Silent(path, says=f"does not answer within {silent_disks.READ_SECONDS:g} s", do="repair the path to it")

    async def read(path: str) -> tuple[str, Volume | SuperblockError]:
        if path in silent:
            return path, no_answer(path)
        try:
            if path.startswith("/dev/") and not os.access(path, os.F_OK):  # this cannot hang, so it needs no thread
                return path, _read_volume(path)
            async with asyncio.timeout(silent_disks.READ_SECONDS):
                return path, await in_thread(partial(_read_volume, path))
        except SuperblockError as error:
            return path, error
        except TimeoutError:
            return path, no_answer(path)

    return dict(await asyncio.gather(*map(read, paths)))


def _read_volume(path: str) -> Volume:
    try:
        return read_superblock(path)
    except NotOcfs2:
        if volume := read_gfs2_superblock(path):
            return volume
        raise


def check_volumes(
    seen: Seen,
    fstab: Sequence[FstabLine],
    mounted: Collection[str],
    *,
    driver: str,
    cluster: str,
    nodes: int,
    devices: Mapping[str, object] = EMPTY,
    shared_groups: Collection[str] = (),
    classic_volumes: bool = False,
    largest_id: int = 0,
) -> Iterator[CheckLine]:
    """A line for each volume, and for each mistake in fstab. Pure.

    Args:
        seen: what the devices hold.
        fstab: its entries, of any type.
        mounted: paths of the devices that are mounted.
        cluster: its name; empty if it is not known.
        nodes: how many are configured.
        devices: see `identities`. Other paths with the same UUID count as names of one device.
        shared_groups: see `shared_volume_groups`.
        classic_volumes: O2CB serves the OCFS2 volumes, and the driver only GFS2 and LVM.
        largest_id: of the configured nodes.
    """
    disks = _disks(seen, devices)
    volumes = {paths[0]: volume for paths in disks.values() if isinstance(volume := seen[paths[0]], Volume)}
    index, named = VolumeIndex(seen), {tag_of(line.source): line for line in reversed(fstab)}
    sources = [*mounted, *(line.source for line in fstab)]
    used = dict.fromkeys(volume for source in sources for volume in index.matching(source))
    ocfs2_driver = "classic" if classic_volumes else driver
    stacks = traits(ocfs2_driver).stacks
    stack = next((volume.stack for volume in used if isinstance(volume, Superblock) and volume.stack in stacks), "")
    labels = {volume.label for volume in volumes.values()}
    misfits = {
        path: _why_unmountable(path, volume, ocfs2_driver, stack, cluster, labels=labels)
        for path, volume in volumes.items()
    }
    duplicates = find_duplicates(volumes, disks, named)
    for path, volume in sorted(volumes.items()):
        title = f"{volume.label or volume.uuid[:8]} on {path}"
        if path in duplicates:
            yield duplicates[path]
        if misfit := misfits[path]:
            # An unused volume may be a guest's disk, or belong to another cluster.
            grade = failed if volume in used else note
            yield grade("volumes", f"{title} {misfit[0]}", misfit[1])
        elif volume.local:
            yield note("volumes", f"{title} is a local volume: mounting it on two nodes destroys it")
        elif isinstance(volume, Superblock) and not volume.extended_slot_map and largest_id > MAX_SHORT_NODE_ID:
            what = f"{title} cannot record node id {largest_id}: the journal of that node would not be replayed"
            do = f"unmount it everywhere; tunefs.ocfs2 --fs-features=extended-slotmap {shlex.quote(path)}"
            yield failed("volumes", what, do)
        elif shortage := too_few_slots(volume, path, nodes):
            yield note("volumes", f"{title} {shortage[0]}", shortage[1])
        elif path not in duplicates:
            slots = f", {counted(volume.slots, 'slot')}" if isinstance(volume, Superblock) else ""
            kind = volume.stack if isinstance(volume, Superblock) else "GFS2"
            yield passed("volumes", f"{title}: {kind}, cluster {volume.cluster or '-'}{slots}")
    yield from _unreadable(seen)
    if not volumes:
        by_hand = profile.mkfs_advice(stacks[0], cluster or "CLUSTER", "DEVICE")
        do = "ocfs2_ctl setup volume --format DEVICE MOUNTPOINT" if traits(ocfs2_driver).lockspaces else by_hand
        yield note("volumes", "no OCFS2 or GFS2 volume is visible here", f"attach the storage, or create one: {do}")
    yield from check_entries(fstab, index, cluster, shared_groups, driver=driver, ocfs2_driver=ocfs2_driver)


def _unreadable(seen: Seen) -> Iterator[CheckLine]:
    for error in seen.values():
        if isinstance(error, Corrupt):
            yield failed("volumes", f"{error.head()}: {error.why}", error.do)
        elif isinstance(error, Silent):  # if the cluster needs it, the checks of fstab and of the paths fail
            yield note("volumes", f"{error.head()}, and LVM's commands can hang on it", silent_disks.REMEDY)


def too_few_slots(volume: Volume, path: str, nodes: int) -> Mistake | None:
    """Why not all of so many nodes can mount a volume at the same time; None if they can."""
    if not 0 < volume.slots < nodes:
        return None
    if isinstance(volume, Superblock):
        word, do = "slot", f"unmount it everywhere; tunefs.ocfs2 -N {nodes} {shlex.quote(path)}"
    else:
        word, do = "journal", f"on a node that has it mounted: gfs2_jadd -j {nodes - volume.slots} {shlex.quote(path)}"
    return f"has {counted(volume.slots, word)} for {nodes} nodes: not all can mount it", do


def _disks(seen: Seen, devices: Mapping[str, object]) -> dict[str, list[str]]:
    """For each UUID, one path of every device that has it."""
    found: defaultdict[str, dict[object, str]] = defaultdict(dict)
    for path, volume in seen.items():
        if isinstance(volume, Volume):
            found[volume.uuid].setdefault(devices.get(path), path)
    return {uuid: list(paths.values()) for uuid, paths in found.items()}


def _why_unmountable(
    path: str, volume: Volume, driver: str, stack: str, cluster: str, *, labels: Collection[str]
) -> Mistake | None:
    """Why this cluster cannot mount a volume. `stack` is that of the OCFS2 volumes in use, if there are any."""
    if volume.local:
        return None
    stacks, name = traits(driver).stacks, cluster or "CLUSTER"
    if isinstance(volume, Superblock):
        command = relabel_offline_command(path, stack or stacks[0], name)
        command = command.replace(",none", ",local") if traits(driver).disk_heartbeat else command
    else:
        table = copies.free_lock_table(name, volume.label.partition(":")[2], labels)
        command = shlex.join(("tunegfs2", "-o", f"locktable={table}", path))
    do = f"if it belongs to this cluster, unmount it everywhere; {command}; {copies.IF_REPLICA}"
    if isinstance(volume, Superblock) and volume.stack not in stacks:
        return f"has the cluster stack {volume.stack}", do
    if cluster and volume.cluster and volume.cluster != cluster:
        return f"belongs to cluster {volume.cluster}, not {cluster}", do
    if isinstance(volume, Superblock) and stack and volume.stack != stack:
        return f"has the cluster stack {volume.stack}, another volume {stack}; the kernel uses one stack at a time", do
    return None
