"""The boot of a node of Proxmox VE that has to wait for quorum. A service stands in for its start of the guests."""

import shlex
from dataclasses import replace

import pytest

from tests.real.vm.lab.site import site

PATIENCE = 45
GUESTS = """[Unit]
After=corosync.service
[Service]
Type=oneshot
ExecStart=/bin/sh -c 'until corosync-quorumtool -s; do sleep 1; done; mountpoint /srv/vm >/run/said; \\
  mv /run/said /run/guests'
[Install]
WantedBy=multi-user.target
"""
"""Like pve-guests, it waits for quorum without a limit, and then tries once."""
AS_PROXMOX = f"[Service]\nEnvironment=PATIENCE={PATIENCE}\nExecStartPre=install /bin/true /usr/sbin/pvesm\n"
FILES = {"pve-guests.service": GUESTS, "ocfs2-mounts.service.d/proxmox.conf": AS_PROXMOX}


def boot_alone(cluster):
    cluster.power_on(1)
    cluster.wait(1, "corosync-quorumtool -s | grep 'Quorate: *No'")
    cluster.wait(1, "systemctl is-active ocfs2-mounts | grep activating")


@pytest.mark.apart
def test_guests_wait_for_a_late_quorum_and_an_operator_still_gets_through():
    with site(nodes=2) as cluster:
        plain = replace(cluster._settings(), two_node=False)  # Proxmox VE never sets it
        cluster._settings = lambda: plain
        cluster.each(cluster.write_corosync_conf, cluster.on)
        disk = cluster.disks[0].device
        cluster.each(lambda it: cluster.run(it, f"ocfs2_ctl fence setup scsi --yes {disk}").check(), cluster.on)
        for number, flag in ((1, "--format"), (2, "")):
            cluster.run(number, f"ocfs2_ctl setup volume --yes {flag} {disk} /srv/vm").check()
        for name, text in FILES.items():
            cluster.run(
                1, f"printf %s {shlex.quote(text)} | install -Dm644 /dev/stdin /etc/systemd/system/{name}"
            ).check()
        cluster.run(1, "systemctl enable pve-guests").check()
        cluster.shut_down(2, 1)

        boot_alone(cluster)
        cluster.run(1, f"sleep {PATIENCE + 5}; systemctl is-active ocfs2-mounts | grep activating").check()
        cluster.power_on(2)
        cluster.wait(1, "test -e /run/guests")
        assert "is a mountpoint" in cluster.run(1, "cat /run/guests").check()

        cluster.shut_down(2, 1)
        boot_alone(cluster)
        cluster.shut_down(1)
        boot_alone(cluster)
        cluster.run(1, "corosync-quorumtool -e 1").check()
        cluster.wait(1, "test -e /run/guests")
