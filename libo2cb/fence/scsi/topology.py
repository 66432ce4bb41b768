"""Finds out where a fence relies on reservations alone, and which disks of shared LVM they must then cover."""

from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import Final

from libo2cb.config import Fencing
from libo2cb.config.fencing import FenceDevice
from libo2cb.fence.scsi import outstanding
from libo2cb.fence.scsi.tables import BUILT_IN
from libo2cb.fence.secret_file import DeviceError
from libo2cb.kernel.disks import block, silent_disks

_VGS_OUTPUT_BYTES: Final = 1 << 20


def names_reservations(table: FenceDevice) -> bool:
    """Whether a fence device's name shows that it is for reservations. For a wrapper, only its metadata tells."""
    return any(agent in Path(table.agent).name for agent in BUILT_IN)


def sets_keys(table: FenceDevice) -> bool:
    """Whether a fence device chooses the nodes' keys itself. The setups refuse to replace such a one."""
    return bool(dict(table.options).keys() & {"key", "plug", "port", "nodename"})


def relied_on(fencing: Fencing, node: str) -> bool:
    """Whether a fence of a node can succeed by reservations alone, so that they must cover every shared disk."""
    tables = [table for table in fencing.devices_of(node) if "fence_heuristics_" not in table.agent]
    levels = ([each for each in tables if each.level == table.level] for table in tables)
    return any(all(map(names_reservations, level)) for level in levels)


def shared_volumes(vgs: Sequence[str], timeout: float, groups: Collection[str] | None = None) -> list[str]:
    """The physical volumes of LVM's shared volume groups. Blocks.

    Args:
        vgs: the command.
        timeout: seconds.
        groups: only of these.

    Raises:
        DeviceError: vgs failed.
    """
    rows = _volumes(vgs, timeout, "vg_name")
    return [volume for shared, group, volume in rows if shared and (groups is None or group in groups)]


def shared_volumes_of(cluster: str, timeout: float) -> list[str]:
    """Like `shared_volumes`, without the groups that lvmlockd would not start in this cluster. Blocks.

    Raises:
        DeviceError: vgs failed.
    """
    found = []
    for shared, columns, volume in _volumes(("vgs",), timeout, "vg_name,vg_lock_args"):
        owner = columns.split(":", 2)[2:]  # with the DLM, the arguments are VERSION:CLUSTER
        if shared and owner in ([], [cluster]):
            found.append(volume)
    return found


def lvm_reservations(disks: Collection[str], timeout: float) -> Iterator[tuple[str, str]]:
    """Yield a reason and a remedy for each volume group whose own reservations would conflict with ours. Blocks.

    That is one which has LVM's reservations, and is shared or on these disks.
    """
    try:
        rows = _volumes(("vgs",), timeout, "vg_name,vg_persist")
    except DeviceError:  # there is no LVM, or it is older than 2.03.34, which has added the column
        return
    groups = set()
    for shared, columns, volume in rows:
        group, _, persist = columns.partition(":")
        device = block.in_sysfs(volume)
        if persist and (shared or (device and not block.uncovered(device, disks))):
            groups.add(group)
    for group in sorted(groups):
        why = (
            f"LVM manages reservations for the volume group {group}: it would replace this node's key, which resets it"
        )
        yield why, f"vgchange --setpersist n {group}"


def _volumes(vgs: Sequence[str], timeout: float, columns: str) -> list[tuple[bool, str, str]]:
    """For each physical volume: whether its group is shared, these columns, and its device."""
    options = ("--noheadings", "--nolocking", "--shared", "--separator", ":", "--options", f"vg_attr,{columns},pv_name")
    if silent_disks.known():
        timeout = min(timeout, silent_disks.SCAN_SECONDS)
    # vgs reads all disks, so its own name stands for the path.
    result = outstanding.execute(vgs[0], "vgs", (*vgs, *options), timeout, kept=_VGS_OUTPUT_BYTES)
    if not result.ok:
        raise DeviceError(f"vgs cannot list the shared disks: {result.text}", "name them in the option devices")
    rows = []
    for line in result.output.splitlines():
        before, found, device = line.strip().partition(":/")
        attributes, _, values = before.partition(":")
        if found and values:  # from LVM 2.03.37 on, more letters follow the sixth
            rows.append((attributes[5:6] in {"c", "s"}, values, f"/{device}"))
    return rows
