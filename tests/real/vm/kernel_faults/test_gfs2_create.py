"""A fault of the kernel, with either daemon: GFS2 leaks a block if a node fails while it creates a file.

gfs2_create_inode allocates the block in one transaction, asks the DLM for the new inode's locks, and writes the inode
in another. A real failure has to hit that wait, after another process has flushed the journal; here a stopped lockspace
makes the wait last. A third transaction gives the file its name, so a failure can also leave an empty file without one.

A deleted file is likewise freed only in a second transaction. The replay of the journal does not finish that.
"""

import pytest

from tests.failures.volumes import Volume
from tests.real.vm.lab.gfs2 import mkfs_gfs2
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.lab.uml import FASTEST

pytestmark = pytest.mark.apart

VOLUME = Volume("gfs2", "/dev/vda", "/mnt/0")
INTERRUPTED_CREATE = """
exec 3>/mnt/0/old; date | dd conv=fsync >&3
echo 0 >/sys/kernel/dlm/web/control
touch /mnt/0/new &
until sleep 0.5; grep -q '(touch) D' /proc/$!/stat; do :; done
date | dd conv=fsync >&3
"""
INTERRUPTED_DELETE = """
touch /mnt/0/old; exec 3>/mnt/0/gone
setsid sleep 1000 >/dev/null 2>&1 &
rm /mnt/0/gone; sync
"""
FAULTS = {"creates": INTERRUPTED_CREATE, "deletes": INTERRUPTED_DELETE}


@pytest.mark.parametrize("calls", FAULTS)
@pytest.mark.parametrize("control", ["ours", "dlm_controld"])
def test_a_failure_during_a_call_leaks_a_block(control, calls):
    rig = Rig(nodes=2, volumes=0, blank=1, kind="uml", suite=FASTEST, control=control, packages=("gfs2-utils",))
    with stock(rig) as cluster:
        cluster.run(1, f"{mkfs_gfs2('web', journals=2)} -K -r 32 /dev/vda").check()
        for number in (1, 2):
            cluster.run(number, "mount -t gfs2 /dev/vda /mnt/0").check()
        cluster.run(2, FAULTS[calls]).check()
        cluster.power_off(2)
        assert cluster.run(1, "ls /mnt/0").check().split() == ["old"]
        cluster.umount(1).check()
        fsck = cluster.run(1, VOLUME.fsck)
        assert VOLUME.damage(fsck.code, fsck.out) == f"has leaked the blocks of interrupted {calls}", fsck.out
