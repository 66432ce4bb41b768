"""Plans `ocfs2_ctl setup o2cb`: the files and services that put our daemons on a running classic cluster."""

import json
import re
import shlex
from functools import partial
from pathlib import Path
from typing import Final
from uuid import UUID

from libo2cb.command.common import Failure
from libo2cb.config import ConfigError, parse
from libo2cb.ctl.check.o2cb import CONTROL_OPTIONS, control_line
from libo2cb.ctl.setup import fstab_edit
from libo2cb.ctl.setup.changes import Change, Command, edit_file
from libo2cb.ctl.setup.o2cb_settings import RunningCluster
from libo2cb.ctl.usage.setup_o2cb import DEFAULT_MOUNT_POINT
from libo2cb.daemon import running_stack
from libo2cb.errors import NotThere
from libo2cb.kernel.disks.superblock import NotOcfs2, Superblock, read_superblock
from libo2cb.kernel.o2cb.configfs import RealFs
from libo2cb.kernel.tree import TreeKernel
from libo2cb.volumes import fstab, profile
from libo2cb.volumes.mount_units import MountUnits

_DAEMONS: Final = ("o2cb_controld", "ocfs2_controld")
_USE_LVMLOCKD: Final = re.compile(r'(?m)^([^#\n]*?)\buse_lvmlockd[ \t]*=[ \t]*"?\d+"?')
_COMMENTED: Final = re.compile(r"(?m)^([ \t]*)#[ \t]*use_lvmlockd[ \t]*=[ \t]*\d+")
_ON: Final = r"\1use_lvmlockd = 1"
_CONFIGURATION: Final = """\
# Written by `ocfs2_ctl setup o2cb`. The nodes and the cluster's name come from O2CB.
# All keys: /usr/share/doc/ocfs2-controld/docs/configuration.md

[engine]
kind = "o2cb"
volume = {volume}

[kernel]
driver = "dlm"
"""


def plan(config_path: Path, device: str, mount_point: Path | None, root: Path = Path("/")) -> list[Change]:
    """Return the changes for this node, in order. Nothing is changed, and they are harmless if made twice.

    Args:
        config_path: controld.toml.
        device: the control volume.
        mount_point: where to mount it; by default where fstab does, or else DEFAULT_MOUNT_POINT.
        root: the directory that has /etc, /sys and /usr.

    Raises:
        Failure, O2cbError: the cluster or the volume does not fit.
    """
    name, nodes = online_cluster(root)
    cluster = RunningCluster(root, name)
    volume = _control_volume(device, name, len(nodes), global_heartbeat=cluster.global_heartbeat)
    cluster.require_fitting(device, volume)
    lines = fstab.parse(edit_file(root / "etc/fstab", str).text)
    own = next((line for line in lines if fstab_edit.mounts(line, device, volume)), None)
    point = mount_point or (Path(own.mount_point) if own else DEFAULT_MOUNT_POINT)
    if (other := control_line(lines, point) or own) and (other is not own or Path(other.mount_point) != point):
        what = f"/etc/fstab line {other.number} mounts {other.source} on {other.mount_point}"
        raise Failure(f"{what}: correct that line, or choose another --mount-point")
    for entry in MountUnits(root).in_force(lines):
        if entry.unit and (Path(entry.mount_point) == point or fstab_edit.mounts(entry, device, volume)):
            what = f"{entry.origin} mounts {entry.source} on {entry.mount_point}"
            raise Failure(f"{what}, and this setup writes a line in fstab for the control volume: remove that unit")
    configuration = edit_file(config_path, lambda text: cluster.fitted(_configuration(text, point), config_path))
    config = parse(configuration.text, config_path)
    if (driver := running_stack.running(config).kernel.driver) != config.kernel.driver:
        raise Failure(f"o2cb_controld runs this cluster, with the driver {driver}: hand it to the o2cb service first")
    if conflict := running_stack.conflict(config):
        raise Failure(f"{conflict.why}: unmount those volumes and stop those lockspaces first")

    changes: list[Change] = [
        configuration,
        edit_file(root / "etc/fstab", lambda text: _fstab(text, own, volume, point)),
    ]
    has_lvm = (root / "usr/sbin/lvmlockd").exists()
    if has_lvm:
        changes.append(edit_file(root / "etc/lvm/lvm.conf", _with_lvmlockd))
        changes.append(edit_file(root / "etc/lvm/lvmlocal.conf", partial(_USE_LVMLOCKD.sub, _ON)))  # it overrides that
    # lvmlocks is not started yet: it would ask for a fence of the nodes that have not been set up.
    enabled = (*_DAEMONS, *(("lvmlockd", "lvmlocks") if has_lvm else ()))
    return [
        *changes,
        Command("Let udev see a volume that another node has made", ("udevadm", "trigger", "--settle", device)),
        Command("Start the services at boot", ("systemctl", "enable", *enabled)),
        Command("Read the new fstab", ("systemctl", "daemon-reload")),
        Command("Mount the control volume", ("systemctl", "start", str(point))),
        Command("Start the daemons", ("systemctl", "restart", *_DAEMONS)),
        *([Command("Start LVM's lock daemon", ("systemctl", "start", "lvmlockd"))] if has_lvm else []),
    ]


def online_cluster(root: Path) -> tuple[str, list[str]]:
    """The name of O2CB's cluster, and those of its nodes. Raises Failure if it is not online."""
    kernel = TreeKernel(RealFs(str(root / "sys/kernel/config/cluster")))
    try:
        clusters = {name: kernel.nodes(name) for name in kernel.clusters()}
    except NotThere:
        clusters = {}
    for name, nodes in clusters.items():
        if any(node.local for node in nodes):
            return name, [node.name for node in nodes]
    raise Failure("O2CB is not online on this node: set it up with /etc/ocfs2/cluster.conf, then systemctl start o2cb")


def _control_volume(device: str, cluster: str, nodes: int, *, global_heartbeat: bool) -> Superblock:
    try:
        volume = read_superblock(device)
    except NotOcfs2 as error:
        options = ("-L", "control", "-N", str(max(nodes, 4)), "-J", "size=16M")
        mkfs = profile.mkfs_advice(
            "o2cb", cluster, device, *options, *(["--global-heartbeat"] if global_heartbeat else [])
        )
        raise Failure(f"{device} holds no OCFS2 volume. If nothing else uses it, run on one node: {mkfs}") from error
    if volume.stack != "o2cb" or volume.cluster not in {"", cluster}:
        raise Failure(f"{device} is not a volume of the O2CB cluster {cluster}: name one that all its nodes can mount")
    if volume.slots < nodes:
        do = f"unmount it everywhere; tunefs.ocfs2 -N {nodes} {shlex.quote(device)}"
        raise Failure(f"{device} has {volume.slots} slots for {nodes} nodes: {do}")
    return volume


def _configuration(old: str, point: Path) -> str:
    try:
        if parse(old).engine.volume == point:
            return old
    except ConfigError:
        pass
    return _CONFIGURATION.format(volume=json.dumps(str(point), ensure_ascii=False))


def _fstab(text: str, own: fstab.FstabLine | None, volume: Superblock, point: Path) -> str:
    if own is None:
        new = ("noatime", *CONTROL_OPTIONS, profile.BARRIER)
        return fstab_edit.with_line(text, f"UUID={UUID(volume.uuid)}", point, "ocfs2", new)
    options = (*own.options, *CONTROL_OPTIONS, *profile.missing_options(own))
    return fstab_edit.with_options(text, own, (each for each in options if each != "noauto"))


def _with_lvmlockd(text: str) -> str:
    if _USE_LVMLOCKD.search(text):
        return _USE_LVMLOCKD.sub(_ON, text)
    if _COMMENTED.search(text):
        return _COMMENTED.sub(_ON, text, count=1)
    return f"{text}\nglobal {{\n\tuse_lvmlockd = 1\n}}\n"
