"""Beside a LUN of another use that queues its reads for ever, the commands end, and name it."""

import pytest

from tests.real.vm.lab import site
from tests.support.late_storage import LateStorage, wait_for_paths

pytestmark = pytest.mark.apart

QUEUE = r"printf 'overrides {\nno_path_retry queue\n}\n' >>/etc/multipath.conf; multipathd reconfigure; sleep 3"


def test_check_and_the_setups_end_also_where_lvm_reads_that_lun():
    with site.site(nodes=1, luns=2, storage=LateStorage(paths=2)) as cluster:
        wait_for_paths(cluster, 4)
        cluster.run(1, QUEUE).check()
        disk, other = (each.device for each in cluster.disks)
        cluster.run(1, f"ocfs2_ctl setup volume --yes --format {disk} /srv/vm").check()
        mapped = f"/sys/block/$(basename $(readlink -f {other}))"
        name = cluster.run(1, f"cat {mapped}/dm/name").check().strip()
        cluster.run(1, f"for path in {mapped}/slaves/*; do echo offline >$path/device/state; done").check()
        cluster.wait(1, "multipathd show maps raw format %Q,%N | grep on,0")
        for command in ("check", f"setup volume --dry-run {disk} /srv/vm", f"fence setup scsi --dry-run {disk}"):
            # Like Ansible, cat waits for every process that has inherited the output.
            done = cluster.run(1, f"/usr/sbin/ocfs2_ctl {command} 2>&1 | cat", 120)
            print(f"{command}: {done.seconds:.0f} s\n{done.out}")
            assert done.code == 0
            assert f"/dev/mapper/{name} does not answer" in done.out
        cluster.power_off(1)
