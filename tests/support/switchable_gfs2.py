"""A GFS2 volume without a cluster, on a disk that a test can make fail."""

from tests.real.vm.lab.stock import Rig

RIG = Rig(1, 0, 2, control="nobody", packages=("gfs2-utils", "dmsetup"))
MOUNT = "mount -t gfs2 -o commit=600 /dev/mapper/lun /mnt/0"
VOLUME = f"""set -e; export DM_DISABLE_UDEV=1; modprobe gfs2; mkfs.gfs2 -O -q -K -p lock_nolock -J 8 /dev/vda
    size=$(blockdev --getsz /dev/vda); dmsetup create lun --table "0 $size linear /dev/vda 0"; dmsetup mknodes
    switch() {{ dmsetup load lun --table "0 $size $*"; dmsetup resume --nolockfs lun; }}
    writeback() {{ echo $1 | tee /proc/sys/vm/dirty_{{expire,writeback}}_centisecs >/dev/null; }}
    writeback 0; {MOUNT}"""
"""Mounts a volume whose disk can be switched. Background writeback is off until it is given an interval."""
