"""OCFS2 on a clustered RAID 1 of mdadm, which has a lockspace of its own, through the failure of a node."""

import pytest

from tests.real.vm.lab import cache, uml
from tests.real.vm.lab.corosync import NAME
from tests.real.vm.lab.stock import THEIRS, Rig
from tests.support.stock_guests import SlowWriter, everywhere, typed

pytestmark = pytest.mark.apart
MDADM = "modprobe -a raid1 md-cluster; MDADM_NO_UDEV=1 mdadm"
ARRAY = "/dev/md0 /dev/vda /dev/vdb"
JOIN = f"{MDADM} --assemble {ARRAY}; mount /dev/md0 /mnt/0"


def test_a_mirror_keeps_the_files_of_a_failed_node_and_takes_it_back(boot):
    packages = (*cache.lacking("mdadm"), *THEIRS)
    cluster = boot(Rig(volumes=0, blank=2, megabytes=128, suite=uml.FASTEST, packages=packages))
    typed(cluster, 1, f"{MDADM} --create --run --assume-clean --bitmap=clustered -l 1 -n 2 {ARRAY}")
    typed(cluster, 1, f"mkfs.ocfs2 -F -q -b 4096 -N 2 -J size=8M --cluster-stack=pcmk --cluster-name={NAME} /dev/md0")
    typed(cluster, 1, "mount /dev/md0 /mnt/0")
    typed(cluster, 2, JOIN)
    survivor, victim = SlowWriter(cluster, 1), SlowWriter(cluster, 2)
    victim.goes_on()

    cluster.power_off(2)
    cluster.replayed(2)
    survivor.goes_on()
    victim.is_whole_on(1)

    cluster.power_on(2)
    typed(cluster, 2, JOIN)
    survivor.end()
    survivor.is_whole_on(2)
    assert all("[UU]" in state for state in everywhere(cluster, "cat /proc/mdstat"))
    for node in cluster.on:
        assert not typed(cluster, node, f"umount /mnt/0; {MDADM} --quiet --stop /dev/md0; ls /sys/kernel/dlm")
