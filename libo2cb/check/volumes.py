"""Checks the OCFS2 and GFS2 volumes that this node sees, and the fstab lines that need the cluster."""

import asyncio
import os
import re
import shlex
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final, TypeAlias
from uuid import UUID

from libo2cb.check import fstab as fstab_rules
from libo2cb.check.fstab import FSTAB_OPTIONS, FstabLine, Mistake
from libo2cb.config import system_files
from libo2cb.drivers import traits
from libo2cb.kernel import block
from libo2cb.kernel.gfs2_superblock import Gfs2Superblock, read_gfs2_superblock
from libo2cb.kernel.superblock import (
    MAX_SHORT_NODE_ID,
    Corrupt,
    NotOcfs2,
    Superblock,
    SuperblockError,
    Unreadable,
    read_superblock,
    relabel_offline_command,
)
from libo2cb.status.check_line import CheckLine, failed, note, passed
from libo2cb.status.human import counted
from libo2cb.threads import in_thread
from protocol.frozen import EMPTY, replace

__all__ = ["FSTAB_OPTIONS", "FstabLine", "block_devices", "check_volumes", "parse_fstab", "read_all"]

READ_SECONDS: Final = 20.0
"""The limit for all devices together. A device whose paths are down never answers."""

Volume: TypeAlias = Superblock | Gfs2Superblock
Seen: TypeAlias = Mapping[str, Volume | SuperblockError]
"""What each device holds, by path."""


def parse_fstab(text: str) -> list[FstabLine]:
    """The entries of type ocfs2."""
    return [line for line in fstab_rules.parse(text) if line.fstype == "ocfs2"]


def device_path(source: str) -> str:
    """The path of a source. That of a label or a UUID is udev's link."""
    tag, _, value = source.partition("=")
    return fstab_rules.udev_link(tag, value) if tag in {"LABEL", "UUID"} else source


def read_fstab(path: Path = Path("/etc/fstab")) -> list[FstabLine]:
    """All entries, each with the volume group that the kernel shows for its device.

    Raises:
        ConfigError: the file cannot be read.
    """
    found = []
    for line in fstab_rules.parse(system_files.read(path)):
        source = device_path(line.source)
        device = block.in_sysfs(source) if source.startswith("/dev/") else None
        found.append(replace(line, group=block.volume_group(device)) if device else line)
    return found


def fstab_devices(fstab: Iterable[FstabLine]) -> list[str]:
    """The sources that may be read. Others are left alone: that of a bind mount may be on a frozen volume."""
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
    return [space.name.removeprefix("lvm_") for space in Path("/sys/kernel/dlm").glob("lvm_*")]


async def read_all(paths: Iterable[str]) -> Seen:
    """Read the superblocks of these devices, each in a thread of its own."""

    async def read(path: str) -> tuple[str, Volume | SuperblockError]:
        try:
            async with asyncio.timeout(READ_SECONDS):
                return path, await in_thread(partial(_read_volume, path))
        except SuperblockError as error:
            return path, error
        except TimeoutError:
            return path, Unreadable(path, says=f"does not answer within {READ_SECONDS:g} s", do="repair the path to it")

    return dict(await asyncio.gather(*map(read, dict.fromkeys(paths))))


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
    volumes = {paths[0]: it for paths in disks.values() if isinstance(it := seen[paths[0]], Volume)}
    used = [it for source in (*mounted, *(line.source for line in fstab)) for it in _matching(source, seen)]
    ocfs2_driver = "classic" if classic_volumes else driver
    stacks = traits(ocfs2_driver).stacks
    stack = next((it.stack for it in used if isinstance(it, Superblock) and it.stack in stacks), "")
    misfits = {path: _why_unmountable(path, it, ocfs2_driver, stack, cluster) for path, it in volumes.items()}
    for path, it in sorted(volumes.items()):
        title = f"{it.label or it.uuid[:8]} on {path}"
        if len(disks[it.uuid]) > 1:
            yield _duplicate(it, disks[it.uuid], fstab)
        if misfit := misfits[path]:
            # An unused volume beside good ones may be a guest's disk, or belong to another cluster.
            grade = failed if it in used or all(misfits.values()) else note
            yield grade("volumes", f"{title} {misfit[0]}", misfit[1])
        elif it.local:
            yield note("volumes", f"{title} is a local volume: mounting it on two nodes destroys it")
        elif isinstance(it, Superblock) and not it.extended_slot_map and largest_id > MAX_SHORT_NODE_ID:
            what = f"{title} cannot record node id {largest_id}: the journal of that node would not be replayed"
            do = f"unmount it everywhere; tunefs.ocfs2 --fs-features=extended-slotmap {shlex.quote(path)}"
            yield failed("volumes", what, do)
        elif isinstance(it, Superblock) and it.slots < nodes:
            what = f"{title} has {counted(it.slots, 'slot')} for {nodes} nodes: not all can mount it"
            yield note("volumes", what, f"unmount it everywhere; tunefs.ocfs2 -N {nodes} {shlex.quote(path)}")
        elif len(disks[it.uuid]) == 1:
            slots = f", {counted(it.slots, 'slot')}" if isinstance(it, Superblock) else ""
            kind = it.stack if isinstance(it, Superblock) else "GFS2"
            yield passed("volumes", f"{title}: {kind}, cluster {it.cluster or '-'}{slots}")
    yield from (failed("volumes", f"{it.head()}: {it.why}", it.do) for it in seen.values() if isinstance(it, Corrupt))
    if not volumes:
        do = f"mkfs.ocfs2 --cluster-stack={stacks[0]} --cluster-name={shlex.quote(cluster or 'CLUSTER')} DEVICE"
        yield note("volumes", "no OCFS2 or GFS2 volume is visible here", f"attach the storage, or create one: {do}")
    yield from _check_fstab(fstab, seen, cluster, shared_groups, driver=driver, ocfs2_driver=ocfs2_driver)


def _disks(seen: Seen, devices: Mapping[str, object]) -> dict[str, list[str]]:
    """For each UUID, one path of every device that has it."""
    found: defaultdict[str, dict[object, str]] = defaultdict(dict)
    for path, it in seen.items():
        if isinstance(it, Volume):
            found[it.uuid].setdefault(devices.get(path), path)
    return {uuid: list(paths.values()) for uuid, paths in found.items()}


def _duplicate(volume: Volume, paths: Sequence[str], fstab: Sequence[FstabLine]) -> CheckLine:
    """Two nodes that mount different copies share their locks but not their data."""
    what = f"{' and '.join(paths)} have the same UUID {UUID(volume.uuid)}"
    new_uuid = "tunefs.ocfs2 --cloned-volume" if isinstance(volume, Superblock) else "tunegfs2 -U $(uuidgen)"
    do = f"if they are paths to one disk, start multipathd; if one is a copy, hide it, or run {new_uuid} on the copy"
    for line in fstab:
        if _has_tag(volume, line.source):
            return failed(
                "volumes", f"{what}: /etc/fstab line {line.number} may mount a different one on each node", do
            )
    return note("volumes", f"{what}: mounting different ones on two nodes corrupts both", do)


def _why_unmountable(path: str, volume: Volume, driver: str, stack: str, cluster: str) -> Mistake | None:
    """Why this cluster cannot mount a volume. `stack` is that of the OCFS2 volumes in use, if there are any."""
    if volume.local:
        return None
    stacks, name = traits(driver).stacks, cluster or "CLUSTER"
    if isinstance(volume, Superblock):
        command = relabel_offline_command(path, stack or stacks[0], name)
        command = command.replace(",none", ",local") if traits(driver).disk_heartbeat else command
    else:
        command = shlex.join(("tunegfs2", "-o", f"locktable={name}:{volume.label.partition(':')[2]}", path))
    do = f"if it belongs to this cluster, unmount it everywhere; {command}"
    if isinstance(volume, Superblock) and volume.stack not in stacks:
        return f"has the cluster stack {volume.stack}", do
    if cluster and volume.cluster and volume.cluster != cluster:
        return f"belongs to cluster {volume.cluster}, not {cluster}", do
    if isinstance(volume, Superblock) and stack and volume.stack != stack:
        return f"has the cluster stack {volume.stack}, another volume {stack}; the kernel uses one stack at a time", do
    return None


def _has_tag(volume: Volume, source: str) -> bool:
    """Whether a source names the volume by label or by UUID, however the UUID is spelled."""
    uuid = re.sub(r"^(UUID=|/dev/disk/by-uuid/)(.*)", lambda m: "UUID=" + m[2].replace("-", "").upper(), source)
    labels = {f"LABEL={volume.label}", fstab_rules.udev_link("LABEL", volume.label)}
    return uuid == f"UUID={volume.uuid}" or source in labels


def _matching(source: str, seen: Seen) -> list[Volume]:
    """The volumes that a source in fstab may mean."""
    found = (it for path, it in seen.items() if isinstance(it, Volume) and (source == path or _has_tag(it, source)))
    return list({it.uuid: it for it in found}.values())


def _check_fstab(
    fstab: Sequence[FstabLine],
    seen: Seen,
    cluster: str,
    shared_groups: Collection[str],
    *,
    driver: str,
    ocfs2_driver: str,
) -> Iterator[CheckLine]:
    clustered: list[FstabLine] = []
    for typed in fstab:
        if typed.garbled:
            yield failed("fstab", f"/etc/fstab line {typed.number}: {typed.garbled[0]}", typed.garbled[1])
            continue
        found = _matching(typed.source, seen)
        line = _with_group(typed, found, seen)
        if not (line.names_the_cluster or found or line.volume_group in shared_groups):
            continue
        volume = found[0] if found else None
        if volume is None:
            yield from _missing_source(line, seen)
        mistakes = [*fstab_rules.syntax_mistakes(line), *_source_mistakes(line, found, cluster)]
        if volume is None or not volume.local:
            fstype, stack = _type_of(volume) if volume else line.fstype, getattr(volume, "stack", "")
            mistakes += fstab_rules.option_mistakes(line, fstype, driver=ocfs2_driver, stack=stack)
            on_shared_lvm = line.started_groups or line.volume_group in shared_groups
            # The o2cb service alone serves a classic volume on a plain disk.
            if ocfs2_driver == driver or fstype != "ocfs2" or on_shared_lvm:
                mistakes += fstab_rules.ordering_mistakes(line, driver=driver, shared_groups=shared_groups)
            clustered.append(line)
        yield from (failed("fstab", f"/etc/fstab line {line.number}: {what}", do) for what, do in mistakes)
    for line in fstab:
        if not line.garbled and (mistake := next(_overlaps(line, clustered), None)):
            yield failed("fstab", f"/etc/fstab line {line.number}: {mistake[0]}", mistake[1])
    if any("nofail" in line.options and line.fstype == "ocfs2" for line in fstab):
        what = "a manual mount may fail: ocfs2-tools 1.8.7 passes nofail to the kernel, which refuses it"
        yield note("fstab", what, "mount with: systemctl start MOUNTPOINT")


def _with_group(line: FstabLine, found: Sequence[Volume], seen: Seen) -> FstabLine:
    """A UUID, a label or /dev/dm-3 names no volume group, but another path to the same volume does."""
    groups = {fstab_rules.group_of(path) for path, it in seen.items() if it in found} - {""}
    return replace(line, group=groups.pop()) if len(groups) == 1 and not line.volume_group else line


def _type_of(volume: Volume) -> str:
    return "ocfs2" if isinstance(volume, Superblock) else "gfs2"


def _missing_source(line: FstabLine, seen: Seen) -> Iterator[CheckLine]:
    """Superblocks of other types than ocfs2 and gfs2 are not read, so of those only a missing device is known."""
    error = seen.get(device_path(line.source))
    if line.fstype not in fstab_rules.CLUSTER_TYPES and not isinstance(error, Unreadable):
        return
    if isinstance(error, NotOcfs2):
        why = f"{line.source} contains no {line.fstype} filesystem"
    elif isinstance(error, SuperblockError) and line.source.startswith("/"):
        why = error.head()
    else:
        why = f"no device here has {line.source}"
    units = [f"ocfs2-lvm@{group}.service" for group in line.started_groups if not isinstance(error, NotOcfs2)]
    do = f"systemctl start {shlex.join(units)}" if units else "attach the storage"
    grade = failed if line.automatic and not units else note
    yield grade("fstab", f"/etc/fstab line {line.number}: {why}", f"{do}, or correct the line")


def _source_mistakes(line: FstabLine, found: Sequence[Volume], cluster: str) -> Iterator[Mistake]:
    if len(found) > 1:
        yield f"{len(found)} volumes have {line.source}", "write UUID=, as blkid shows it"
    elif found:
        fstype, uuid = _type_of(found[0]), str(UUID(found[0].uuid))
        if line.source.startswith(("UUID=", "/dev/disk/by-uuid/")) and not line.source.endswith(uuid):
            yield "blkid and udev recognize a UUID only in lower case, with hyphens", f"write UUID={uuid}"
        if not {fstype, "auto"} & {*line.fstype.split(",")}:
            yield f"the type is {line.fstype}, but the volume is {fstype}", f"write {fstype} in the third field"
    for table in line.values("locktable"):
        if cluster and table.partition(":")[0] != cluster:
            yield f"locktable={table} does not name cluster {cluster}", "remove the option, or correct it"


def _overlaps(line: FstabLine, clustered: Sequence[FstabLine]) -> Iterator[Mistake]:
    """Conflicts of any line with those that need the cluster."""
    numbers = {each.number for each in clustered}
    for other in (each for each in clustered if each.number != line.number):
        same_place = Path(line.mount_point) == Path(other.mount_point)
        if same_place and (line.number not in numbers or other.number < line.number):
            yield f"line {other.number} has the same mount point, and systemd uses only the first", "remove one of them"
        elif line.automatic and not line.is_remote and line.is_below(other):
            what = f"it depends on the cluster mount {other.mount_point}, but systemd orders it before the network"
            yield what, "add the options _netdev,nofail"
