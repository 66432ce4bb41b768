"""The command that makes a GFS2 for the lab's cluster."""

from tests.real.vm.lab.corosync import NAME


def mkfs_gfs2(name: str, *, journals: int) -> str:
    """Without questions, and with the smallest journals. Further options and the device follow it."""
    return f"mkfs.gfs2 -O -q -p lock_dlm -t {NAME}:{name} -j {journals} -J 8"
