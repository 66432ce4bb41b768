"""What the commands say on O2CB of its own volumes, of the drill, and of reservations that a file already has."""

import sys

import pytest

from tests.real.vm.o2cb.lab import CONTROL, PlainCluster, o2cb_cluster
from tests.real.vm.scsi import lab as scsi
from tests.real.vm.scsi import lio_setup as lio
from tests.support.recipes import steps

pytestmark = pytest.mark.apart
DISK = scsi.Storage().device(0)
_PORTAL = f"iscsiadm -m node -T {lio.TARGET} -p 10.9.0.1"


class OnIscsi(PlainCluster):
    """One node, which reaches the control volume through an iSCSI target of its own."""

    packages = (*scsi.PACKAGES, "dmsetup", "libdevmapper1.02.1")
    control_device = DISK

    def _start_o2cb(self, node):
        script = f"""
            modprobe -a dm_mod target_core_iblock iscsi_tcp sd_mod; {sys.executable} -IS {lio.__file__} 10.9.0.1
            mkdir -p /etc/iscsi /run/lock; echo InitiatorName={lio.IQN}:n1 >/etc/iscsi/initiatorname.iscsi
            setsid iscsid -f >/dev/null 2>&1 </dev/null &
            {_PORTAL} -o new; until {_PORTAL} --login >/dev/null 2>&1; do sleep 2; done
            until [ -b /dev/sda -a -b /dev/sdb -a -b /dev/sdc ]; do sleep 1; done {scsi._LINKS}
        """
        self.do(node, script)
        super()._start_o2cb(node)


@pytest.fixture(scope="module")
def cluster():
    with o2cb_cluster(1, "local", OnIscsi) as cluster:
        options = "_netdev,barrier=1,x-systemd.after=o2cb.service,x-systemd.before=o2cb_controld.service"
        cluster.do(1, f"echo {DISK} {CONTROL} ocfs2 {options} 0 0 >/etc/fstab")
        yield cluster


def ours(cluster, command):
    return cluster.do(1, f"ours {command}", check=False)


def test_a_classic_volume_is_not_called_unused(cluster):
    assert "heartbeating on it: n1" in ours(cluster, f"ocfs2_hb_ctl -I -d {DISK}")
    assert "mounted.ocfs2 -f" in ours(cluster, f"ocfs2_hb_ctl -I -u {'A' * 32}")
    assert ours(cluster, "ocfs2_hb_ctl -I --count") == "1\n"


def test_a_validation_needs_no_device_and_advises_no_drill(cluster):
    said = ours(cluster, "ocfs2_ctl validate")
    assert "--crash" not in said
    assert "ok      check" in said
    unproved = [line.split()[1] for line in said.splitlines() if line.startswith(("skipped", "FAIL "))]
    assert unproved == ["network"], "only that test needs a second node"


def test_reservations_are_refused_and_those_of_an_older_setup_are_released_under_the_mount(cluster):
    def is_reserved():
        return "Write Exclusive" in cluster.run(1, f"sg_persist --in --read-reservation {DISK}").out

    assert "nothing was changed" in ours(cluster, f"ocfs2_ctl fence setup scsi --yes {DISK}")
    table = f'{{ agent = "fence_scsi", options = {{ devices = "{DISK}", key_value = "hash" }} }}'
    cluster.do(1, f"""echo 'fencing = {{ kind = "agents", device = [{table}] }}' >>/etc/ocfs2/controld.toml""")
    cluster.replace_daemons()
    cluster.until("the control volume is reserved", is_reserved)
    [failure] = [line for line in ours(cluster, "ocfs2_ctl check").splitlines() if line.startswith("FAIL    fencing")]
    assert "Releasing reserved disks" in failure

    cluster.configure(1)
    cluster.replace_daemons()
    for command in (line for step in steps("Clearing a reservation") for line in step.commands):
        if command.startswith("sg_persist"):
            said = cluster.do(1, command.replace("DISK", DISK))
    assert "NO registered reservation keys" in said
    cluster.do(1, f"date >{CONTROL}/file; sync {CONTROL}/file; ours ocfs2_ctl check")
    assert not is_reserved()
    assert "fencing: heartbeat" in cluster.status(1)
