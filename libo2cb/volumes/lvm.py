"""What LVM knows of a volume group's logical volumes, and what they hold. Nothing here takes a volume's lock."""

import asyncio
import json
import mmap
import os
import re
import shlex
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from libo2cb.command.common import Failure
from libo2cb.human import listed
from libo2cb.kernel.disks import silent_disks
from libo2cb.kernel.disks.gfs2_superblock import read_gfs2_superblock
from libo2cb.kernel.disks.superblock import SuperblockError, read_superblock
from libo2cb.programs import run_program
from libo2cb.threads import in_thread
from libo2cb.volumes import fstab
from libo2cb.volumes.index import Volume, type_of
from protocol.frozen import frozen

_COLUMNS: Final = (
    "lv_name,lv_uuid,vg_uuid,vg_lock_type,lv_attr,lv_tags,lv_size,seg_start,seg_pe_ranges,stripe_size,vg_extent_size"
)
_ALL_COLUMNS: Final = "--config=report/compact_output=0"
_HEAD_BYTES: Final = 1 << 20
"""The superblocks of all common filesystems lie within this."""
_NO_SIGNATURE: Final = 2
_SEVERAL_SIGNATURES: Final = 8
"""Exit codes of blkid."""


@frozen
class Content:
    """What a logical volume holds.

    Attributes:
        fstype: as blkid names it; empty if it has no signature.
        local: it is a filesystem or swap space for a single node.
        volume: its superblock, if it is OCFS2 or GFS2.
    """

    fstype: str = ""
    uuid: str = ""
    label: str = ""
    local: bool = False
    volume: Volume | None = None


@frozen
class LogicalVolume:
    """A logical volume, by the metadata that is on the disks now.

    Attributes:
        mapper_uuid: its UUID in the device mapper.
        in_shared_group: lvmlockd coordinates its group.
        attributes: the column lv_attr of lvs(8).
        size: in bytes, like the offsets.
        segments: for each, the physical volume and the offset of each of its stripes.
        stripe_size: that of the first segment; 0 if it is linear.
    """

    group: str
    name: str
    uuid: str
    mapper_uuid: str = ""
    in_shared_group: bool = True
    attributes: str = "-wi-------"
    tags: tuple[str, ...] = ()
    size: int = 0
    segments: tuple[tuple[tuple[str, int], ...], ...] = ()
    stripe_size: int = 0

    @property
    def full_name(self) -> str:
        """As LVM's commands take it."""
        return f"{self.group}/{self.name}"

    @property
    def active(self) -> bool:
        """Whether it is active on this node."""
        return self.attributes[4] != "-"

    @property
    def plain(self) -> bool:
        """Whether it is linear or striped, and has no snapshot. Only those can be active on several nodes."""
        return self.attributes[0] == "-"

    def sources(self, content: Content) -> set[str]:
        """The names by which fstab can mean it, as `fstab.device_path` spells them."""
        mapped = f"{self.group.replace('-', '--')}-{self.name.replace('-', '--')}"
        tags = (("ID", f"dm-name-{mapped}"), ("ID", f"dm-uuid-{self.mapper_uuid}"))
        links = (fstab.udev_link(*tag) for tag in (*tags, ("UUID", content.uuid), ("LABEL", content.label)) if tag[1])
        return {f"/dev/{self.full_name}", f"/dev/mapper/{mapped}", *links}

    def content(self) -> Content:
        """Read it afresh. An inactive volume is read from its disks, because an activation would take its lock.

        Raises:
            Failure: it cannot be read.
        """
        stripes = ((f"/dev/{self.full_name}", 0),) if self.active else self.segments[0]
        if not stripes:
            raise Failure(f"cannot read {self.full_name} while it is inactive")
        step = min(self.stripe_size, _HEAD_BYTES) if len(stripes) > 1 else _HEAD_BYTES
        try:
            with os.fdopen(os.memfd_create("head"), "wb", buffering=0) as copy:
                for index in range(_HEAD_BYTES // step):
                    device, start = stripes[index % len(stripes)]
                    copy.write(_read_direct(device, start + index // len(stripes) * step, step))
                copy.truncate(self.size)  # blkid does not look for a filesystem that would not fit
                return _probe(f"/proc/{os.getpid()}/fd/{copy.fileno()}")
        except OSError as error:
            raise Failure(f"cannot read {self.full_name}: {error.strerror or error}") from None


def run(*command: str) -> str:
    """Run one of LVM's programs, and return its output. It waits for as long as the cluster is frozen.

    Raises:
        Failure: it has failed.
    """
    try:
        done = run_program(command)
    except OSError as error:
        raise Failure(f"cannot run {command[0]}: {error.strerror}") from None
    if done.code:
        raise Failure(f"`{shlex.join(command[:2])}` failed: {' '.join(done.stderr.split())}")
    return done.stdout


def logical_volumes(group: str = "") -> list[LogicalVolume]:
    """The logical volumes of one group, or of all. The group's lockspace need not be started.

    Raises:
        Failure: LVM cannot list them.
    """
    which = ("--", group) if group else ()
    starts = {row["pv_name"]: int(row["pe_start"]) for row in _report("vgs", "pv_name,pe_start", *which)}
    segments: dict[str, list[dict[str, str]]] = {}
    for row in _report("lvs", f"vg_name,{_COLUMNS}", "--segments", "--sort=seg_start", *which):
        segments.setdefault(row["lv_uuid"], []).append(row)
    return [_volume(rows, starts) for rows in segments.values()]


def lock_modes() -> dict[str, str]:
    """The locks that this node holds, "sh" or "ex", by the logical volume's UUID.

    Raises:
        Failure: lvmlockd does not answer.
    """
    return {uuid: mode for mode, uuid in re.findall(r"(?m)^LK LV (sh|ex) (\S+)", run("lvmlockctl", "--info"))}


def _report(command: str, columns: str, *more: str) -> list[dict[str, str]]:
    form = ("--reportformat=json", "--units=b", "--nosuffix", f"--options={columns}", _ALL_COLUMNS)
    try:
        report = json.loads(_scan("lvm", command, "--nolocking", "--shared", *form, *more))["report"]
    except (ValueError, KeyError):
        raise Failure(f"the output of {command} is not understood: check the section report of lvm.conf") from None
    return [row for part in report for rows in part.values() for row in rows]


def _scan(*command: str) -> str:
    """Run a program that reads all disks. Beside one that is known to be silent, it is left behind if it hangs."""
    if not (silent := silent_disks.known()):
        return run(*command)

    async def limited() -> str:
        async with asyncio.timeout(silent_disks.SCAN_SECONDS):
            return await in_thread(partial(run, *command))

    try:
        return asyncio.run(limited())
    except TimeoutError:
        raise Failure(f"LVM hangs on {listed(silent)}, which does not answer: {silent_disks.REMEDY}") from None


def _volume(rows: Sequence[Mapping[str, str]], starts: Mapping[str, int]) -> LogicalVolume:
    def stripes(row: Mapping[str, str]) -> tuple[tuple[str, int], ...]:
        ranges = re.findall(r"([^\s,]+):(\d+)-\d+", row["seg_pe_ranges"])
        if not all(device in starts for device, _ in ranges):  # it is made of other logical volumes
            return ()
        return tuple((device, starts[device] + int(extent) * int(row["vg_extent_size"])) for device, extent in ranges)

    first = rows[0]
    return LogicalVolume(
        group=first["vg_name"],
        name=first["lv_name"],
        uuid=first["lv_uuid"],
        mapper_uuid="LVM-" + f"{first['vg_uuid']}{first['lv_uuid']}".replace("-", ""),
        in_shared_group=first["vg_lock_type"] == "dlm",
        attributes=first["lv_attr"],
        tags=tuple(filter(None, first["lv_tags"].split(","))),
        size=int(first["lv_size"]),
        segments=tuple(map(stripes, rows)),
        stripe_size=int(first["stripe_size"] or 0),
    )


def _read_direct(device: str, offset: int, count: int) -> bytes:
    descriptor = os.open(device, os.O_RDONLY | os.O_DIRECT)
    try:
        with mmap.mmap(-1, count) as buffer:  # aligned, as O_DIRECT requires
            return buffer[: os.preadv(descriptor, [buffer], offset)]
    finally:
        os.close(descriptor)


def _cluster_volume(image: str) -> Volume | None:
    with suppress(SuperblockError):
        return read_gfs2_superblock(image) or read_superblock(image)
    return None


def _probe(image: str) -> Content:
    done = run_program(("blkid", "--probe", "--output=udev", image))
    if done.code == _SEVERAL_SIGNATURES:  # mkfs.ocfs2 does not erase all of an earlier filesystem
        volume = _cluster_volume(image)
        return Content(
            type_of(volume) if volume else "several filesystems", local=not volume or volume.local, volume=volume
        )
    if done.code not in {0, _NO_SIGNATURE}:
        raise OSError(0, done.stderr.strip())
    values = dict(re.findall(r"(?m)^ID_FS_(\w+)=(.*)", done.stdout))
    fstype = values.get("TYPE", "")
    volume = _cluster_volume(image) if fstype in fstab.CLUSTER_TYPES else None
    local = volume.local if volume else values.get("USAGE") == "filesystem" or fstype == "swap"
    return Content(fstype, values.get("UUID", ""), fstab.hex_unescaped(values.get("LABEL_ENC", "")), local, volume)
