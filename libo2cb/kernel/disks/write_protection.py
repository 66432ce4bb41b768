"""OCFS2 mounts a write-protected disk without joining its cluster, so whatever mounts has to refuse one."""

from libo2cb.kernel.disks import block


def write_protection(device: str) -> str:
    """Why a cluster volume of OCFS2 must not be mounted from this device, and what to do; empty if it may."""
    if (disk := block.in_sysfs(device)) is None or block.attribute(disk, "ro") != "1":
        return ""
    return (
        f"{device} is write-protected, so OCFS2 would mount it without the cluster's locks, and read outdated data."
        " Allow this node to write to the disk; you can then still mount it with -o ro"
    )
