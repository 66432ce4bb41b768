"""Block devices, and the formats on them.

    block.py             block devices in sysfs
    disk_names.py        the names that hold on every node and after every boot
    identifiers.py       world-wide identifiers
    logical_volumes.py   the active logical volumes of a group, and whether they are open
    drbd.py              what a DRBD device does when it loses its peer
    luks.py              the encrypted layers below a device, and their lines in crypttab
    labels.py            the labels of filesystems, from udev's links
    disk_users.py        whether anything on this node uses a disk
    silent_disks.py      finds the disks that do not answer, without hanging on them
    write_protection.py  why a write-protected disk must not be mounted
    dirty_limit.py       bounds the dirty page cache of a volume

The formats:

    superblock.py       the superblock of OCFS2
    gfs2_superblock.py  the superblock of GFS2
    cluster_groups.py   the cluster groups of OCFS2
    resize.py           grows a mounted OCFS2
"""
