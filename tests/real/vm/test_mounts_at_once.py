"""Many nodes mount at the same moment, as after a power cut, with the default time-outs."""

import pytest

from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.lab.uml import STABLE

pytestmark = [pytest.mark.apart]


def test_eight_nodes_mount_five_volumes_each():
    with stock(Rig(nodes=8, volumes=5, slots=8, kind="uml", suite=STABLE, timeouts="")) as cluster:
        mounts = "".join(f"mount -t ocfs2 {disk.device} {disk.point} & " for disk in cluster.disks)
        for output in cluster.each(
            lambda it: cluster.run(it, f"{mounts}wait; grep -c ' ocfs2 ' /proc/mounts"), cluster.on
        ):
            assert output.out == "5\n"
