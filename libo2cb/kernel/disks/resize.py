"""Grows a mounted OCFS2 filesystem, with the same ioctls and the same cluster lock as `tunefs.ocfs2 -S`.

tunefs.ocfs2 itself is not safe for this: its locks have a value block, which overruns a buffer in the kernel (see
dlm/user_lock.py). We write only the descriptors of new groups, beyond the end of the filesystem. The kernel checks each
one and makes all other changes in its journal, so the filesystem is consistent wherever the work stops.
"""

import fcntl
import mmap
import os
import signal
import struct
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Final

from libo2cb.errors import ConfigurationError
from libo2cb.kernel.disks.cluster_groups import Geometry, new_group, read_geometry
from libo2cb.kernel.disks.superblock import SIGNATURE, read_superblock
from libo2cb.kernel.dlm.user_lock import exclusive_lock

LOCK: Final = "tunefs-online-resize-lock"
MAX_32_BITS: Final = 0xFFFFFFFF

_CLUSTERS: Final = struct.Struct("=i")
_GROUP_INPUT: Final = struct.Struct("=QIIH6x")
_IOC_WRITE: Final = 1 << (31 if os.uname().machine.startswith(("ppc", "mips", "sparc", "alpha", "parisc")) else 30)
_GROUP_EXTEND: Final = _IOC_WRITE | _CLUSTERS.size << 16 | ord("o") << 8 | 1
_GROUP_ADD: Final = _IOC_WRITE | _GROUP_INPUT.size << 16 | ord("o") << 8 | 2
_STOP_SIGNALS: Final = frozenset({signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM})


class CannotGrow(ConfigurationError):
    """The filesystem has not reached the new size. It can be used as before."""


def grow_mounted(device: str, mount_point: str, size: int) -> None:
    """Grow the filesystem to `size` bytes, which its device must have on every node. It never shrinks.

    Raises:
        O2cbError: with the reason and what to do.
    """
    volume = read_superblock(device)
    with ExitStack() as stack:
        root = os.open(mount_point, os.O_RDONLY | os.O_DIRECTORY)
        stack.callback(os.close, root)
        disk = os.open(device, os.O_RDWR | os.O_DIRECT)
        stack.callback(os.close, disk)
        if os.fstat(root).st_dev != os.fstat(disk).st_rdev:
            raise CannotGrow(mount_point, says=f"is not on {device}", do="unmount what is mounted over it")
        read_block = partial(_read_block, disk, volume.block_size)
        geometry = read_geometry(volume, read_block)
        wanted = min(size, os.lseek(disk, 0, os.SEEK_END)) // volume.cluster_size
        if wanted in geometry.backups:
            wanted -= 1  # or check_backups would refuse the next growth
        stack.enter_context(_signals_deferred())
        try:
            if volume.local:
                fcntl.flock(root, fcntl.LOCK_EX | fcntl.LOCK_NB)
            else:
                stack.enter_context(exclusive_lock(volume.uuid, LOCK))
            if (now := _clusters(root, geometry)) < wanted:
                check_limits(geometry, now, wanted)
                check_backups(geometry, now, read_block)
            while (now := _clusters(root, geometry)) < wanted:
                if signal.sigpending() & _STOP_SIGNALS:
                    raise CannotGrow("the filesystem", says="has grown only in part", why="a signal arrived")
                _grow_one_group(root, disk, geometry, now, wanted)
        except BlockingIOError:
            raise CannotGrow("the filesystem", says="is being grown by another program", do="wait for it") from None
        except OSError as error:
            raise CannotGrow("the filesystem", says="cannot be grown", do="see dmesg") from error


def check_limits(geometry: Geometry, now: int, wanted: int) -> None:
    """Refuse a growth from `now` to `wanted` clusters that the kernel would accept, but get wrong."""
    if wanted > MAX_32_BITS:
        limit = f"{MAX_32_BITS * geometry.cluster_size >> 20} MiB"
        raise CannotGrow("the filesystem", says=f"cannot exceed {limit}", why="OCFS2 counts clusters in 32 bits")
    if now * geometry.blocks_per_cluster <= MAX_32_BITS < wanted * geometry.blocks_per_cluster:
        raise CannotGrow(
            "the filesystem",
            says=f"cannot pass {geometry.block_size >> 8} TiB while it is mounted",
            why="its journals must have 64-bit block numbers",
            do="unmount it on all nodes, then run `tunefs.ocfs2 -J block64` and `tunefs.ocfs2 -S` on its device",
        )


def check_backups(geometry: Geometry, now: int, read_block: Callable[[int], bytes]) -> None:
    """Refuse if the kernel, which rewrites all backup superblocks at each step, would write one into a file.

    It fails to reserve a backup's cluster if that is the first new one, and `tunefs.ocfs2 -S` on an unmounted volume
    reserves none. A file may then get that cluster.
    """
    disable = "unmount it on all nodes, then run `tunefs.ocfs2 --fs-features=nobackup-super`"
    for backup in geometry.backups:
        place = f"{backup * geometry.cluster_size >> 30} GiB"
        if backup == now:
            raise CannotGrow(
                "the filesystem",
                says=f"cannot grow from exactly {place} while it is mounted",
                why="the kernel would not reserve the backup superblock there, and would later overwrite file data",
                do=f"{disable}, `tunefs.ocfs2 -S` and `tunefs.ocfs2 --fs-features=backup-super` on its device",
            )
        if backup < now and not read_block(backup * geometry.blocks_per_cluster).startswith(SIGNATURE):
            raise CannotGrow(
                "the filesystem",
                says=f"has no backup superblock at {place}",
                why="a file may use that block, and growing would overwrite it",
                do=f"{disable} and `ocfs2_ctl fsck --yes` on its device, in this order",
            )


def _clusters(root: int, geometry: Geometry) -> int:
    """The filesystem's size. statfs reads it under a cluster lock; on the disk it may be out of date."""
    status = os.fstatvfs(root)
    return status.f_blocks * status.f_frsize // geometry.cluster_size


def _grow_one_group(root: int, disk: int, geometry: Geometry, now: int, wanted: int) -> None:
    """Fill up the last group, or add one if that is full."""
    in_last_group = now % geometry.clusters_per_group
    clusters = min(wanted - now, geometry.clusters_per_group - in_last_group)
    if in_last_group:
        fcntl.ioctl(root, _GROUP_EXTEND, _CLUSTERS.pack(clusters))
        return
    group = new_group(geometry, now, clusters)
    with mmap.mmap(-1, geometry.cluster_size) as aligned:
        aligned.write(group.descriptor)
        os.pwrite(disk, aligned, group.block * geometry.block_size)
    fcntl.ioctl(root, _GROUP_ADD, _GROUP_INPUT.pack(group.block, group.clusters, group.free, group.chain))


def _read_block(disk: int, block_size: int, block: int) -> bytes:
    with mmap.mmap(-1, block_size) as aligned:
        os.preadv(disk, [aligned], block * block_size)
        return aligned.read()


@contextmanager
def _signals_deferred() -> Iterator[None]:
    """Keep signals from ending the process while it has a reference to the lockspace."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, _STOP_SIGNALS)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
