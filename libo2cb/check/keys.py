"""Finds the SCSI keys that were forgotten when a node was added or removed."""

import shlex
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from libo2cb.config import Fencing
from libo2cb.fence.scsi import record
from libo2cb.fence.scsi.disk import MPATHPERSIST, SG_PERSIST, agents_of, disks_of, read
from libo2cb.fence.secret_file import DeviceError
from libo2cb.kernel import block
from libo2cb.status.check_line import CheckLine, failed, note


def check_keys(fencing: Fencing, node: str, run_dir: Path | None) -> Iterator[CheckLine]:
    """A line for each key on this node's disks that belongs to no node of the cluster."""
    known = record.load(run_dir)
    if known is None or not known.cluster.quorate:
        return
    nodes = known.cluster.nodes
    # A member that has not announced its key may have registered another than the one that is derived for it.
    silent = " ".join(each.name for each in nodes if each.member and not each.announced)
    with suppress(DeviceError):  # the tests of the devices report that
        for disk in disks_of(agents_of(fencing, node), fencing.timeout):
            for key in sorted(disk.read().keys - {known.own.key, *(each.key for each in nodes)}):
                what = f"the key {key:#x} on {disk.path} belongs to no node, so a removed machine may still write there"
                if silent:
                    yield note("fencing", f"{what}, unless it is that of {silent}", f"on {silent}: ocfs2_ctl check")
                    continue
                program = "mpathpersist" if disk.tool is MPATHPERSIST else "sg_persist"
                keys = f"--param-rk={known.own.key:#x} --param-sark={key:#x}"
                do = f"{program} --out --preempt-abort --prout-type=5 {keys} {shlex.quote(disk.path)}"
                yield failed("fencing", what, do)


def foreign_reservation(fencing: Fencing, path: str) -> str:
    """Why a node without fencing cannot write to a device; empty if it is not known to be reserved."""
    device = block.in_sysfs(path)
    for leaf in block.leaves(device) if device and fencing.mode == "manual" else ():
        disk = block.device_node(leaf.name)
        if block.identity(disk) and read(disk, "sg_persist", SG_PERSIST, fencing.timeout).reserved:
            do = f"ocfs2_ctl fence setup scsi {shlex.quote(path)}"
            return (
                f"{disk} has a SCSI reservation, and this node has no key for it; if the cluster fences so, run: {do}"
            )
    return ""
