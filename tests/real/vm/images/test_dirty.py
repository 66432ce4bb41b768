"""What the default limit of dirty data achieves beside a busy neighbour, and that it slows no large node down."""

import shlex

import pytest

from libo2cb.config import Kernel
from tests.real.vm.images.dirty import node
from tests.real.vm.images.setup import set_up_volume
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.lab.uml import FASTEST, STABLE

pytestmark = pytest.mark.apart

COUNT_SLEEPS = """import os, resource
file, before = os.open("/srv/vm/image", os.O_WRONLY), resource.getrusage(0).ru_nvcsw
for _ in range(256):
    os.write(file, bytes(65536))
print(resource.getrusage(0).ru_nvcsw - before)
"""


def test_a_flush_waits_for_less_and_the_throughput_stays():
    with node() as cluster:
        without, limited = (cluster.measure(it, 80, "scatter") for it in (0, Kernel(driver="dlm").dirty_limit_mib))
    print(without, limited)
    assert limited.waited_mib < 0.7 * without.waited_mib
    assert limited.speed > 0.9 * without.speed


@pytest.mark.parametrize("suite", [STABLE, FASTEST])
def test_a_write_within_the_limit_does_not_sleep_with_2_gib_to_4_tib_of_memory(suite):
    """The guest gets the dirty threshold of such a node, which is a fifth of its memory."""
    with stock(Rig(1, 0, 1, 600, suite=suite)) as cluster:
        cluster.run(1, "sed -i '/^driver/a dirty_limit_mib = 64' /etc/ocfs2/controld.toml").check()
        cluster.stop(1, "o2cb_controld")
        cluster.start(1, "o2cb_controld")
        set_up_volume(cluster, 1, "/dev/vda", "/srv/vm", "--format")
        for gibibytes in (4096, 1024, 400, 256, 32, 2):
            threshold = (gibibytes << 30) // 5
            cluster.run(1, f"umount /srv/vm && sysctl vm.dirty_bytes={threshold}").check()
            cluster.run(1, f"sysctl vm.dirty_background_bytes={threshold // 2}").check()
            cluster.wait(1, "grep -x 0 /sys/block/*da/bdi/strict_limit")
            cluster.run(1, "mount -t ocfs2 /dev/vda /srv/vm").check()
            cluster.wait(1, "grep -x 1 /sys/block/*da/bdi/strict_limit")
            cluster.run(1, "dd if=/dev/zero of=/srv/vm/image bs=1M count=16 conv=fsync").check()
            sleeps = int(cluster.run(1, f"python3 -ISc {shlex.quote(COUNT_SLEEPS)}").check())
            print(f"{gibibytes} GiB: {sleeps} sleeps")
            assert sleeps < 10, gibibytes
