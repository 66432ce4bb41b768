"""The GFS2 filesystems in sysfs, which also lists those of other mount namespaces. Reading there may block."""

from pathlib import Path
from typing import NamedTuple

from libo2cb.kernel.disks import block

ROOT = Path("/")


class Gfs2(NamedTuple):
    """A filesystem that is mounted, or being mounted.

    Attributes:
        directory: GFS2 makes it before it joins, and calls it CLUSTER:LOCKSPACE, even if it uses no lockspace.
        lockless: it is mounted with lock_nolock, as a snapshot may be beside its original.
    """

    directory: Path
    lockless: bool

    @property
    def lockspace(self) -> str:
        """The name of its lockspace; empty if it has none."""
        return "" if self.lockless else self.directory.name.partition(":")[2]

    @property
    def device_number(self) -> str:
        """Its device as "MAJOR:MINOR"; empty if it has just been unmounted."""
        return block.attribute(self.directory, "id")


def filesystems(root: Path | None = None) -> list[Gfs2]:
    """All GFS2 filesystems of this kernel. `root` is the directory that contains sys."""
    return [Gfs2(each, is_lockless(each)) for each in ((root or ROOT) / "sys/fs/gfs2").glob("*")]


def directory_of(lock_table: str) -> Path:
    """Where the filesystem CLUSTER:LOCKSPACE has its directory while it is mounted."""
    return ROOT / "sys/fs/gfs2" / lock_table


def is_lockless(directory: Path) -> bool:
    """Whether the filesystem with this directory is mounted with lock_nolock.

    Reading proto_name crashes the kernel until gfs2_lm_mount has chosen the protocol. That function then sets `first`
    to 1, and only lock_dlm ever sets it back.
    """
    if block.attribute(directory, "lock_module/first") != "1":
        return False
    return block.attribute(directory, "lock_module/proto_name") == "lock_nolock"


def clustered(root: Path | None = None) -> list[Gfs2]:
    """The GFS2 filesystems that use a lockspace."""
    return [each for each in filesystems(root) if each.lockspace]


def directories(lockspace: str, root: Path | None = None) -> list[Path]:
    """The directories of the filesystems that use this lockspace; several if two are being mounted at once."""
    return [each.directory for each in clustered(root) if each.lockspace == lockspace]
