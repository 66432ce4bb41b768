"""A node that is taken out as operations.md says stays out through a timer and a reboot, and can be brought back."""

import re
from pathlib import Path

import pytest

from tests.real.vm.lab import site
from tests.support.stock_guests import everywhere, typed

pytestmark = pytest.mark.apart

MANUAL = Path(__file__).parents[3] / "docs/operations.md"
JOB = "systemd-run -u backup --no-block -p RequiresMountsFor=/srv/vm ls /srv/vm"


def test_a_masked_node_stays_out_until_it_is_unmasked():
    with site.site(nodes=2) as cluster:
        disk = cluster.disks[0].device
        everywhere(cluster, f"ocfs2_ctl fence setup scsi --yes {disk}")
        for node in cluster.on:
            typed(cluster, node, f"ocfs2_ctl setup volume --yes --format {disk} /srv/vm")

        def stays_out(unit):
            cluster.run(2, JOB)  # with a masked mount, systemd refuses it at once
            cluster.run(2, "timeout 20 sh -c 'until mountpoint /srv/vm; do sleep 1; done'")
            typed(cluster, 2, "mountpoint /srv/vm", fails=True)
            status = cluster.run(2, "ocfs2_ctl status").out
            print(status)
            assert f"MASKED  {unit}:" in status
            return re.search(r"to bring this node back: (.*), and reboot", status)[1]

        for stopped, unit in (
            ("corosync", "corosync"),
            ("/srv/vm", "srv-vm.mount"),
        ):  # the second is the way on Proxmox VE
            for command in (f"systemctl stop {stopped}", f"systemctl mask {unit}"):
                assert f"`{command}`" in " ".join(MANUAL.read_text().split())
                typed(cluster, 2, command)
            stays_out(unit)
            cluster.reboot(2)
            typed(cluster, 2, stays_out(unit))
            cluster.reboot(2)
            cluster.wait(2, "mountpoint /srv/vm && ocfs2_ctl status --strict")
        assert "fence_begun" not in cluster.run(1, "journalctl -u ocfs2_controld").check()
        cluster.each(cluster.power_off, cluster.on)
