"""mount(2) and umount(2) on a sandbox node with fs/dlm.

The first mount of a volume creates its lockspace, and the last umount leaves it. Whenever the caller is killed, the
lockspace is kept if the volume is in the mount table, and left otherwise (home.py).
"""

import errno
import fcntl
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from libo2cb.kernel.disks.superblock import Superblock
from libo2cb.sandbox.homes import POLL_SECONDS
from libo2cb.sandbox.kernel.dlm import programs
from libo2cb.sandbox.kernel.dlm.home import DlmHome
from libo2cb.sandbox.kernel.mounts import SandboxMount, SandboxMounts
from libo2cb.sandbox.kernel.rules import refuse


def mount(home: Path, device: str, directory: str, volume: Superblock) -> None:
    """Mount a clustered volume.

    Raises:
        OSError: the join failed, see programs.join; EINVAL if other nodes occupy all journal slots.
        O2cbError: the mount table rejected the mount.
    """
    kernel, table = DlmHome(home), SandboxMounts(home / "mounts")
    with _volume_lock(kernel, volume.uuid):
        if kernel.mounted(volume.uuid):
            table.enter(device, directory, volume.uuid)
            return
        with programs.joining(home, volume.uuid, volume.cluster, volume.stack, new_only=True):
            if _recovered(home, volume.uuid) > volume.slots:
                raise refuse(errno.EINVAL)
            table.enter(device, directory, volume.uuid)


def umount(home: Path, directory: str) -> SandboxMount:
    """Unmount. The device stays busy until the caller releases it, as with SandboxMounts.leave.

    Raises:
        KernelRefusal: EINVAL, nothing is mounted there.
    """
    kernel, table = DlmHome(home), SandboxMounts(home / "mounts")
    uuid = next((entry.uuid for entry in table.entries() if entry.mount_point == directory), "")
    with _volume_lock(kernel, uuid):
        points = [entry.mount_point for entry in table.entries() if entry.uuid == uuid]
        if points != [directory] or uuid not in kernel.current().spaces:
            return table.leave(directory, hold=True)
        with programs.leaving(home, uuid):
            return table.leave(directory, hold=True)


def _recovered(home: Path, uuid: str) -> int:
    """Wait until all members run the lockspace with this node, as the first recovery does. Returns their count."""
    ours = DlmHome(home)
    homes = [DlmHome(config.parents[1]) for config in home.parent.glob("*/config/controld.toml")]
    while True:
        kernel = ours.current()
        members = {member.number for member in kernel.spaces[uuid].members}
        kernels = (kernel, *(each.load().kernel for each in homes if each.number()))
        spaces = (each.spaces.get(uuid) for each in kernels if each.number in members)
        if all(space and space.running and {member.number for member in space.members} == members for space in spaces):
            return len(members)
        time.sleep(4 * POLL_SECONDS)


@contextmanager
def _volume_lock(kernel: DlmHome, uuid: str) -> Iterator[None]:
    """Serialize the mounts and unmounts of a volume, as the superblock lock does."""
    kernel.make()
    with (kernel.kernel / f"volume-{uuid}.lock").open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield
