"""Finds what keeps a volume in use although no mount point shows it, or although no process has it open.

It answers while the volume is frozen, because it reads only what procfs and sysfs have in memory. Even asking a loop
device for its file, as losetup does, would wait for a cluster lock.
"""

import os
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from libo2cb.kernel.disks import block
from libo2cb.kernel.mounts import Mount, devices_by_mount_id, parse_mountinfo
from libo2cb.kernel.tasks import procfs
from libo2cb.kernel.tasks.processes import program_name

BLOCK = Path("/sys/block")
_TYPES: Final = ("ocfs2", "gfs2")
_OF_THE_KERNEL: Final = ("/memfd:", "/SYSV", "/dev/", "/secretmem", "/dmabuf:", "/proc/", "/sys/")
"""Files that are on no volume, although no mount table may list their filesystem."""


class Keeper(NamedTuple):
    """What keeps a volume, and how to end that."""

    what: str
    do: str


def keepers(is_volume: Callable[[Mount], bool]) -> list[Keeper]:
    """The other mount namespaces that have a volume, and the loop devices on it.

    If there are none and it has no mount point either, it was unmounted lazily, or its container has ended. The kernel
    does not say to which filesystem the files of such a mount belong, so the result then has all that may be on it.
    """
    own = procfs.mountinfo(os.getpid())
    namespaces = dict(_namespaces())
    found, points = [], [mount.mount_point for mount in parse_mountinfo(own, _TYPES) if is_volume(mount)]
    for pid, table in namespaces.items():
        if table != own and (mounts := [mount for mount in parse_mountinfo(table, _TYPES) if is_volume(mount)]):
            what = f"{program_name(pid)} (pid {pid}) has it on {mounts[0].mount_point} in another mount namespace"
            found.append(Keeper(what, f"stop that container or service, which `systemctl status {pid}` names"))
    loops = dict(_loops())
    found = [] if points else found  # services have copies of each mount, which go with its unmount
    found += (_loop(loop, file, "has") for loop, file in loops.items() if _is_below(file, points))
    if found or points:
        return found
    remote = [mount.mount_point for mount in parse_mountinfo(own, (*_TYPES, "nfs", "nfs4", "cifs", "ceph", "autofs"))]
    lost = (loop for loop, file in loops.items() if not _is_below(file, remote) and not os.path.lexists(file))
    listed = {mount_id for table in (own, *namespaces.values()) for mount_id in devices_by_mount_id(table)}
    return [*(_loop(loop, loops[loop], "may have") for loop in lost), *_of_detached_mounts(listed)]


def _namespaces() -> Iterator[tuple[int, bytes]]:
    """The first process of each mount namespace, with its mount table. Other users than root find only their own."""
    seen = set()
    for pid in procfs.pids():
        view = procfs.mount_view(pid)
        if view and view.namespace not in seen:
            with suppress(OSError):  # it has exited
                table = procfs.mountinfo(pid)
                seen.add(view.namespace)
                yield pid, table


def _loops() -> Iterator[tuple[str, str]]:
    for device in sorted(BLOCK.glob("loop*")):
        if file := block.attribute(device, "loop/backing_file").removesuffix(" (deleted)"):
            yield block.device_node(device.name), file


def _loop(loop: str, file: str, verb: str) -> Keeper:
    return Keeper(f"the loop device {loop} {verb} its file {file} on it", f"stop what uses {loop}; losetup -d {loop}")


def _is_below(file: str, points: list[str]) -> bool:
    return any(file.startswith(f"{point.rstrip('/')}/") for point in points)


def _of_detached_mounts(listed: set[int]) -> Iterator[Keeper]:
    """The processes with an open file on a mount that no namespace lists."""
    for pid in procfs.pids():
        if file := next(_detached_files(pid, listed), ""):
            yield Keeper(f"{program_name(pid)} (pid {pid}) may have its open file {file} on it", "stop that program")


def _detached_files(pid: int, listed: set[int]) -> Iterator[str]:
    for file in procfs.open_files(pid):
        if file.has_path and not file.name.startswith(_OF_THE_KERNEL):
            opening = procfs.opening(file.link)
            if opening and opening.mount_id not in listed:
                yield file.name
