"""What the configuration means on this node just now: its disks, everybody's keys, and what is not covered. Blocks."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.config import Fencing
from libo2cb.fence.scsi import further_paths, topology
from libo2cb.fence.scsi.disk import Disk, agents_of, disks_of
from libo2cb.fence.scsi.keys import Keys, noted_by_agent, positional
from libo2cb.fence.scsi.tools import SG_PERSIST
from libo2cb.fence.secret_file import DeviceError
from libo2cb.kernel import gfs2_sysfs
from libo2cb.kernel.disks import block
from libo2cb.kernel.mounts import KernelMounts
from libo2cb.wording import shown
from ocfs2_controld.core.state import State
from ocfs2_controld.plugins.reservations.view import lockspaces
from protocol.frozen import FrozenMap, frozen

_VOLUME_GROUP: Final = "lvm_"
"""The prefix of lvmlockd's lockspaces."""


@frozen
class Survey:
    """This node's fence disks and the keys of all nodes, as the configuration and the kernel give them.

    Attributes:
        disks: by path, in the order that all nodes share.
        keys: by node id. A node whose key cannot be derived is left out.
        positional: our key comes from our position in the nodelist.
        noted: the key with which fence_scsi was last switched on here; 0 if it was not.
        uncovered: a volume in use that lies on another disk; empty if there is none.
        in_use: the disks that hold a volume in use, each by its identifier or else by its path.
        without_abort: the paths of the disks to which a fence sends a plain PREEMPT.
        targets: the devices that the disks' names have led to.
    """

    disks: dict[str, Disk]
    keys: FrozenMap[int, int]
    positional: bool
    noted: int
    uncovered: str
    in_use: tuple[str, ...] = ()
    without_abort: tuple[str, ...] = ()
    targets: tuple[Path | None, ...] = ()


def inputs(state: State) -> object:
    """All that a survey takes from the state."""
    return state.engine.local, state.engine.nodes, state.mounts, lockspaces(state)


def targets(disks: Iterable[str]) -> tuple[Path | None, ...]:
    """The devices that these names lead to. udev can move a name at any time, which outdates a survey. Blocks."""
    return tuple(map(block.in_sysfs, disks))


def survey(fencing: Fencing, state: State, run_dir: Path) -> Survey | None:
    """Survey this node; None if it is not fenced by reservations.

    Raises:
        DeviceError: its agents cannot be used, or its disks or its key cannot be found.
    """
    engine = state.engine
    local = engine.name(engine.local)
    if not (agents := agents_of(fencing, local)):
        return None
    derive = Keys(agents[0], engine.cluster, fencing.timeout)
    keys = {engine.local: derive.of(agents)}
    for node in engine.nodes:
        with suppress(DeviceError):  # that node reports it
            keys[node.number] = derive.of(agents_of(fencing, node.name))
    named, volumes = disks_of(agents, fencing.timeout), list(_volumes(state, fencing.timeout))
    devices = targets(disk.path for disk in named)  # first, so that a move during the survey causes another
    leaves = {leaf for _, device in volumes for leaf in block.leaves(device)}
    disks = {disk.path: disk for disk in further_paths.find(named, leaves, run_dir)}
    noted = noted_by_agent() if any(disk.tool is SG_PERSIST for disk in disks.values()) else 0
    uncovered = ""
    # A disk that is missing would make its own volumes look uncovered. It is reported as unreadable.
    if topology.relied_on(fencing, local) and all(map(block.in_sysfs, disks)):
        outside = ((name, block.uncovered(device, _names(disks))) for name, device in volumes)
        uncovered = next((f"{name} on {' '.join(below)}" for name, below in outside if below), "")
    plain = tuple(path for path, disk in disks.items() if disk.why_no_abort())
    used = _in_use(disks, volumes, leaves)
    return Survey(disks, FrozenMap(keys), positional(agents[0]), noted, uncovered, used, plain, devices)


def _names(disks: dict[str, Disk]) -> list[str]:
    return [name for disk in disks.values() for name in (disk.path, *disk.further)]


def _in_use(disks: dict[str, Disk], volumes: list[tuple[str, Path]], leaves: set[Path]) -> tuple[str, ...]:
    """The fence disks that lie under a mounted volume.

    A disk that has gone leaves no trace there. So it counts if a volume is not wholly on the others.
    """
    unexplained = any(block.uncovered(device, _names(disks)) for _, device in volumes)
    devices = ((disk, block.in_sysfs(disk.path)) for disk in disks.values())
    used = (
        disk for disk, it in devices if disk.mounted or (not leaves.isdisjoint(block.leaves(it)) if it else unexplained)
    )
    return tuple(disk.name for disk in used)


def _volumes(state: State, timeout: float) -> Iterator[tuple[str, Path]]:
    """The name and the device of each shared volume in use. The kernel names no device when it joins a lockspace."""
    points = {point for each in state.mounts.values() for point in each}
    for mount in KernelMounts().mounts() if points else ():
        if mount.mount_point in points:
            yield shown(mount.mount_point), block.by_number(mount.device.device)
    spaces = lockspaces(state)
    for volume in gfs2_sysfs.clustered():
        if volume.lockspace in spaces:
            yield f"GFS2 {shown(volume.directory.name)}", (volume.directory / "device").resolve()
    if groups := {name.removeprefix(_VOLUME_GROUP) for name in spaces if name.startswith(_VOLUME_GROUP)} - {"global"}:
        with suppress(DeviceError):
            for path in topology.shared_volumes(("/sbin/vgs",), timeout, groups):
                if device := block.in_sysfs(path):
                    yield "a shared volume group", device
