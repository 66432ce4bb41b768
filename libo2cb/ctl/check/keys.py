"""Finds the reservation keys that were forgotten when a node was added or removed, or logged in anew."""

import shlex
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from libo2cb.config import Fencing
from libo2cb.config.fencing import FenceDevice
from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.scsi import further_paths, nvme, record, sg, tables
from libo2cb.fence.scsi.disk import Disk, agents_of, disks_of, on_disks
from libo2cb.fence.scsi.rules import Reading
from libo2cb.fence.scsi.tools import NVME_CLI, SG_PERSIST
from libo2cb.fence.secret_file import DeviceError
from libo2cb.human import counted
from libo2cb.kernel.disks import block
from libo2cb.status.check_line import CheckLine, failed, note


def check_keys(fencing: Fencing, node: str, run_dir: Path | None) -> Iterator[CheckLine]:
    """A line for each key on this node's disks that belongs to no node of the cluster."""
    known = record.load(run_dir)
    if known is None or not known.cluster.quorate:
        return
    nodes = known.cluster.nodes
    # A member that has not announced its key may have registered another than the one that is derived for it.
    silent = " ".join(peer.name for peer in nodes if peer.member and not peer.announced)
    with suppress(DeviceError):  # the tests of the devices report that
        disks = further_paths.known(disks_of(agents_of(fencing, node), fencing.timeout), run_dir)
        for disk, reading in zip(disks, on_disks(Disk.read, disks), strict=True):
            yield from _check_registrations(disk, reading, known.own.key, node)
            for key in sorted(reading.keys - {known.own.key, *(peer.key for peer in nodes)}):
                what = f"the key {key:#x} on {disk.path} belongs to no node, so a removed machine may still write there"
                if silent:
                    yield note("fencing", f"{what}, unless it is that of {silent}", f"on {silent}: ocfs2_ctl check")
                    continue
                yield failed("fencing", what, _removal(disk, reading.paths[0].disk, known.own.key, key))


def _removal(disk: Disk, path: str, own: int, key: int) -> str:
    """The command that removes a key. No recovery follows, so it needs no abort, which can hang Linux's target."""
    if disk.tool is NVME_CLI:
        return f"nvme {NVME_CLI.plain_preempting.format(key=own, victim=key)} {shlex.quote(path)}"
    keys = f"--param-rk={own:#x} --param-sark={key:#x}"
    return f"sg_persist --out --preempt --prout-type=5 {keys} {shlex.quote(path)}"


def _check_registrations(disk: Disk, reading: Reading, key: int, node: str) -> Iterator[CheckLine]:
    """A note if a disk lists this node's key more often than the node has paths to it.

    Each new iSCSI session can leave a registration behind, and an array has room for only so many.
    """
    count, paths = reading.listed.count(key), len(disk.all_paths)
    if count > paths:
        what = f"{disk.path} has {count} registrations of this node, which has {counted(paths, 'path')} to it"
        do = "once ocfs2_ctl ok-to-stop agrees, move this node's guests away, "
        do += f"unmount its volumes, run `ocfs2_ctl fence now {shlex.quote(node)}` on another node, and reboot this one"
        yield note("fencing", f"{what}: old ones pile up until the storage refuses a new one", do)


def foreign_reservation(fencing: Fencing, path: str) -> str:
    """Why a node without fencing cannot write to a device; empty if it is not known to be reserved."""
    device = block.in_sysfs(path)
    if device is None or fencing.mode != "manual":
        return ""
    for leaf in block.leaves(device):
        disk = block.device_node(leaf.name)
        if kind := _reserved_by(disk, fencing.timeout):
            do = f"ocfs2_ctl fence setup {kind} {shlex.quote(path)}"
            return f"{disk} has a reservation, and this node has no key for it; if the cluster fences so, run: {do}"
    return ""


def _reserved_by(disk: str, timeout: float) -> str:
    """The kind of reservation that a disk has, "scsi" or "nvme"; empty if it has none."""
    if nvme.is_namespace(disk):
        transport = nvme.Nvme(FenceAgent(FenceDevice(agent=tables.NVME), timeout), timeout)
        return "nvme" if transport.read(disk).reserved else ""
    return "scsi" if block.identity(disk) and sg.read(disk, "sg_persist", SG_PERSIST, timeout).reserved else ""
