"""One and the same `setup volume --format` on all nodes at once, as a playbook runs it, with the real systemd."""

import json

import pytest

from tests.real.vm.lab.site import site
from tests.support.stock_guests import everywhere, typed

SETUP = "ocfs2_ctl setup volume --format --yes --json"


def at_once(cluster, command):
    """Whether the command has changed something, for each node."""
    outputs = cluster.each(lambda node: typed(cluster, node, command), cluster.on)
    results = [json.loads(each.splitlines()[-1]) for each in outputs]
    return [it["changed"] for it in results]


@pytest.mark.long
def test_all_nodes_get_the_volume_and_a_repetition_changes_nothing():
    with site(nodes=2) as cluster:
        disk = cluster.disks[0].device
        assert at_once(cluster, f"{SETUP} {disk} /srv/vm") == [True, True]
        assert at_once(cluster, f"{SETUP} {disk} /srv/vm") == [False, False]
        everywhere(cluster, "touch /srv/vm/$HOSTNAME; systemctl is-enabled san-login")

        # As after a reinstallation, and udev has not seen the volume.
        typed(cluster, 1, "systemctl stop /srv/vm; : >/etc/fstab; rm /dev/disk/by-label/vm")
        device = f'[[fencing.device]]\\nagent = "fence_scsi"\\noptions.devices = "{disk}"'
        typed(cluster, 1, f"(sed s/manual/agents/ /etc/ocfs2/controld.toml; echo -e '{device}') >/run/copied.toml")
        status = typed(cluster, 1, "ocfs2_ctl status --config /run/copied.toml")
        assert ("\nvm " in status, "on a new node, repeat the cluster's" in status) == (True, True)
        assert "leave out --format" in typed(cluster, 1, f"{SETUP} {disk} /srv/other", fails=True)
        assert "san-login" in typed(cluster, 2, "systemctl disable san-login; ocfs2_ctl check")
        assert at_once(cluster, f"{SETUP} {disk} /srv/vm") == [True, True]
        assert typed(cluster, 1, "cd /srv/vm; ls n?").split() == ["n1", "n2"]


@pytest.mark.apart
def test_that_also_works_on_a_logical_volume_that_lvcreate_has_left_active():
    with site(nodes=2, megabytes=160) as cluster:
        everywhere(cluster, "systemctl start lvmlocks")
        typed(cluster, 1, f"vgcreate --shared vg {cluster.disks[0].device}; lvcreate -y -L 128M -n web vg")
        typed(cluster, 2, "vgchange --lock-start vg")
        for changed in (True, False):
            assert at_once(cluster, f"{SETUP} --cache-survives --type gfs2 /dev/vg/web /srv/web") == [changed] * 2
