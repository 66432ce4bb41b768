"""Finds the GFS2 filesystem of a lockspace in sysfs. Reading there may block."""

from pathlib import Path

from libo2cb.kernel import block


def directories(lockspace: str, root: Path = Path("/")) -> list[Path]:
    """The directories of the filesystems that use a lockspace; several if two are being mounted at once.

    GFS2 makes one before it joins, and calls it CLUSTER:LOCKSPACE. It does so also for a filesystem that is mounted
    with lock_nolock, which has no lockspace.
    """
    named = (each for each in (root / "sys/fs/gfs2").glob("*:*") if each.name.partition(":")[2] == lockspace)
    return [each for each in named if block.attribute(each, "lock_module/proto_name") != "lock_nolock"]
