"""A fault of recent kernels, with either daemon: OCFS2 cannot read a file that is deleted, but not yet freed.

A deleted file waits in the orphan directory, with a link count of 0, until its space is freed. Linux 7.2 rejects
such an inode when it reads it from the disk (ocfs2_validate_inode_block), so only the node that has deleted it can
use or free it.
"""

import pytest

from tests.failures.volumes import PACKAGES
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.lab.uml import FASTEST, STABLE

pytestmark = pytest.mark.apart

DELETE_AN_OPEN_FILE = """
set -e; dd if=/dev/zero of=/mnt/0/gone bs=1M count=4; exec 3</mnt/0/gone
setsid sleep 1000 >/dev/null 2>&1 &
rm /mnt/0/gone; sync
"""
ORPHANS = "for slot in 0 1; do debugfs.ocfs2 -R \"ls //orphan_dir:000$slot\" /dev/vda; done | grep -cE '[0-9a-f]{16}'"


@pytest.mark.parametrize(
    ("control", "suite", "leaks"), [("ours", STABLE, False), ("ours", FASTEST, True), ("dlm_controld", FASTEST, True)]
)
def test_a_deleted_file_of_a_failed_node(control, suite, leaks):
    with stock(Rig(nodes=2, volumes=1, kind="uml", suite=suite, control=control, packages=PACKAGES)) as cluster:
        for number in (1, 2):
            cluster.mount(number).check()
        cluster.run(2, DELETE_AN_OPEN_FILE).check()
        cluster.power_off(2)
        cluster.run(1, "touch /mnt/0/new; until dmesg | grep 'End replay journal'; do sleep 0.5; done").check()
        cluster.umount(1).check()  # which waits for the recovery of the orphans
        assert bool(cluster.guests[1].messages("Corrupt state")) == leaks
        assert int(cluster.run(1, f"blockdev --flushbufs /dev/vda; {ORPHANS}").out) == leaks
        if leaks:
            cluster.run(1, "fsck.ocfs2 -f -y /dev/vda")
            assert int(cluster.run(1, ORPHANS).out) == 0


@pytest.mark.parametrize(("suite", "answer"), [(STABLE, "kept"), (FASTEST, "Structure needs cleaning")])
def test_an_open_file_that_another_node_has_deleted(suite, answer):
    with stock(Rig(nodes=2, volumes=1, kind="uml", suite=suite, packages=PACKAGES)) as cluster:
        for number in (1, 2):
            cluster.mount(number).check()
        holder = cluster.run(2, "echo kept >/mnt/0/file; exec 3</mnt/0/file; sleep 1000 >/dev/null 2>&1 & echo $!")
        cluster.run(1, "rm /mnt/0/file").check()
        assert answer in cluster.run(2, f"cat /proc/{int(holder.check())}/fd/3").out
