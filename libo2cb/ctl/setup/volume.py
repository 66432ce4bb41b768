"""Plans `ocfs2_ctl setup volume`: the volume on a disk, its line in fstab, and its mount."""

import os
import re
import uuid
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.check import fstab
from libo2cb.check.volumes import Volume
from libo2cb.ctl.setup import fstab_edit
from libo2cb.ctl.setup.changes import Change, Command, FileChange, edit_file, require_programs
from libo2cb.ctl.setup.disk import Disk
from libo2cb.ctl.setup.mkfs import NewVolume, format_disk
from libo2cb.ctl.setup.sbd import stable_path
from libo2cb.drivers import traits
from libo2cb.kernel.superblock import Superblock
from libo2cb.tools.common import Failure
from protocol.frozen import frozen

FSTAB: Final = Path("/etc/fstab")
_MIGRATION: Final = "/usr/share/doc/ocfs2-controld/docs/migration.md"
_PACKAGES: Final = {"ocfs2": "ocfs2-tools", "gfs2": "gfs2-utils"}
_WAIT_FOR_DEVICE: Final = "x-systemd.device-timeout=0"
_CLUSTER_DEPENDENCY: Final = re.compile(r"x-systemd\.(requires|after|wants)=(ocfs2|o2cb|dlm\b).*")


@frozen
class Request:
    """What the operator asks for.

    Attributes:
        mount_point: an absolute path without links.
        new_type: the filesystem to create; empty to use the one that is there.
        small_files: see NewVolume.
    """

    disk: Disk
    mount_point: Path
    new_type: str = ""
    small_files: bool = False


@frozen
class Node:
    """What is known of this node and its cluster.

    Attributes:
        nodes: how many are configured.
        stack: the cluster stack of the OCFS2 volumes that are mounted here; empty if none is.
        mounts: the source of everything that is mounted here, by mount point.
        shared_groups: the shared volume groups that are started here.
        classic_volumes: O2CB serves the OCFS2 volumes, and the daemons only GFS2 and LVM.
        late_disks: disks may appear long after the boot has begun.
    """

    cluster: str
    nodes: int
    stack: str
    mounts: Mapping[str, str]
    shared_groups: Collection[str] = ()
    classic_volumes: bool = False
    late_disks: bool = False


def plan(request: Request, node: Node) -> list[Change]:
    """Return the changes for this node, in order; none if the volume is set up. Nothing is changed.

    Raises:
        Failure, O2cbError: the disk, its volume or the mount point does not fit.
    """
    disk, point = request.disk, request.mount_point
    volume = disk.volume()
    old = edit_file(FSTAB, str)
    own = _own_line(fstab.parse(old.text), request, volume)
    changes: list[Change] = []
    if volume is None:
        new = _new_volume(request, node)
        fstype, identity = new.fstype, new.identity
        changes.append(format_disk(disk, new))
    else:
        _check_volume(disk, volume, node)
        if request.new_type and own is None:  # with its own line, this is a repetition of the command
            what = f"{disk.title} is not formatted: it holds the volume {volume.label or volume.uuid} of this cluster"
            raise Failure(f"{what}. To mount that, leave out --format")
        fstype, identity = "ocfs2" if isinstance(volume, Superblock) else "gfs2", uuid.UUID(volume.uuid)
    if own is not None and own.fstype not in {fstype, "auto"}:
        raise Failure(f"{FSTAB} line {own.number} mounts {disk.path} as {own.fstype}: correct that line, or remove it")
    mounted = _is_mounted(request, node)

    group, name = disk.logical_volume
    shared = group if group in node.shared_groups else ""
    # The disk's own identifier is preferred to the volume's UUID, which a snapshot of the disk would have too.
    source = portable_path(disk)
    if not group and not source.startswith("/dev/disk/by-id/"):
        source = f"UUID={identity}"
    text = _fstab(old.text, own, (source, point, fstype), shared, late=node.late_disks)
    changes.append(FileChange(FSTAB, old.before, text))
    if text != old.text or not mounted:
        changes.append(Command("Read the new fstab", ("systemctl", "daemon-reload")))
    if not mounted:
        if shared:  # lvcreate leaves a volume active in exclusive mode
            changes.append(Command("Share the logical volume", ("lvchange", "--activate", "sy", f"{group}/{name}")))
        changes.append(Command("Let udev see the volume", ("udevadm", "trigger", "--settle", disk.path)))
        changes.append(Command("Mount it", ("systemctl", "start", str(point))))
    return changes


def _own_line(lines: list[fstab.FstabLine], request: Request, volume: Volume | None) -> fstab.FstabLine | None:
    """The line that mounts this disk at this mount point. One that has only one of the two is refused."""
    own = None
    for line in lines:
        same_disk = fstab_edit.mounts(line, request.disk.path, volume)
        if same_disk != (Path(line.mount_point) == request.mount_point):
            what = f"{FSTAB} line {line.number} mounts {line.source} on {line.mount_point}"
            raise Failure(f"{what}: remove that line, or name {'that' if same_disk else 'another'} mount point")
        own = own or (line if same_disk else None)
    return own


def _new_volume(request: Request, node: Node) -> NewVolume:
    disk, fstype = request.disk, request.new_type
    if not fstype:
        do = "if it is a new disk, add --format on one node; otherwise make sure that it is the disk that you mean"
        raise Failure(f"{disk.title} holds no OCFS2 or GFS2 volume: {do}")
    if fstype == "ocfs2" and node.classic_volumes:
        raise Failure("O2CB itself serves OCFS2 here: create such a volume with mkfs.ocfs2, or add --type gfs2")
    require_programs({f"mkfs.{fstype}": _PACKAGES[fstype], "wipefs": "util-linux"})
    disk.require_blank()
    stack = node.stack or traits("dlm").stacks[0]
    return NewVolume(fstype, request.mount_point, node.cluster, stack, node.nodes, request.small_files, uuid.uuid4())


def _check_volume(disk: Disk, volume: Volume, node: Node) -> None:
    """Refuse a volume that this cluster must not mount: nodes that it knows nothing of may be using it."""
    stack = volume.stack if isinstance(volume, Superblock) else ""
    if stack and node.classic_volumes:
        raise Failure(
            f"{disk.path} holds an OCFS2 volume, which O2CB itself serves here: add it to {FSTAB} with _netdev"
        )
    if volume.local:
        why = "a volume for a single node, without cluster locks"
    elif stack and stack not in ((node.stack,) if node.stack else traits("dlm").stacks):
        why = f"a volume of the cluster stack {stack}" + (f", and this node uses {node.stack}" if node.stack else "")
    elif volume.cluster != node.cluster:
        why = f"a volume of the cluster {volume.cluster or 'with no name'}, and this is {node.cluster}"
    else:
        return
    raise Failure(f"{disk.title} holds {why}. It is left as it is; to take it over, see {_MIGRATION}")


def _is_mounted(request: Request, node: Node) -> bool:
    """Whether the disk is mounted at the mount point. Refuses one at which the mount would hide something."""
    point = request.mount_point
    if (source := node.mounts.get(str(point))) is not None:
        if not fstab_edit.same_device(source, request.disk.path):
            raise Failure(f"{source} is mounted on {point}: name another mount point")
        return True
    try:
        with suppress(FileNotFoundError), os.scandir(point) as entries:
            if next(entries, None) is not None:
                raise Failure(f"{point} is not empty, and the mount would hide its files: name another mount point")
    except OSError as error:
        raise Failure(f"cannot mount on {point}: {error.strerror}; name another mount point") from None
    return False


def portable_path(disk: Disk) -> str:
    """The path that names the disk on every node and after every boot, if it has one."""
    group, name = disk.logical_volume
    return f"/dev/{group}/{name}" if group else stable_path(disk.path)


def _fstab(text: str, own: fstab.FstabLine | None, fields: tuple[str, Path, str], group: str, *, late: bool) -> str:
    unit = f"ocfs2-lvm@{group}.service" if group else fstab.CLUSTER_UNIT
    options = ("_netdev", "nofail", *([_WAIT_FOR_DEVICE] if group or late else []), f"x-systemd.requires={unit}")
    if own is None:
        return fstab_edit.with_line(text, *fields, options)
    waits = unit in own.required_units and not any(fstab.ordering_mistakes(own, driver="dlm"))
    kept = (option for option in own.options if not _CLUSTER_DEPENDENCY.fullmatch(option))
    return text if waits else fstab_edit.with_options(text, own, (*kept, *options))
