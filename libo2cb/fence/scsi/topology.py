"""Where SCSI reservations are relied on, and the shared LVM disks that they must then cover."""

from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Final

from libo2cb.config import Fencing
from libo2cb.config.fencing import FenceDevice
from libo2cb.fence.runner import execute
from libo2cb.fence.secret_file import DeviceError

_VGS_OUTPUT_BYTES: Final = 1 << 20


def names_reservations(table: FenceDevice) -> bool:
    """Whether a table is recognisably for reservations. For a wrapper of another name only its metadata tells."""
    return any(agent in Path(table.agent).name for agent in ("fence_scsi", "fence_mpath"))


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
    columns = ("--noheadings", "--nolocking", "--shared", "--separator", ":", "--options", "vg_attr,vg_name,pv_name")
    result = execute("vgs", (*vgs, *columns), timeout, kept=_VGS_OUTPUT_BYTES)
    if not result.ok:
        raise DeviceError(f"vgs cannot list the shared disks: {result.text}", "name them in the option devices")
    rows = [line.strip().split(":", 2) for line in result.output.splitlines() if ":/" in line]
    shared = [row for row in rows if row[2:] and row[0][5:] in {"c", "s"}]
    return [volume for _, group, volume in shared if groups is None or group in groups]
