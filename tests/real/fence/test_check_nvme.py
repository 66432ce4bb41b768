"""What `ocfs2_ctl check` says about an NVMe namespace whose paths expire."""

from libo2cb.config import load
from libo2cb.ctl.check.fence_disks import check_fence_disks
from tests.real.fence.setup_machine import Machine


def test_the_advice_to_keep_a_path_names_the_setup(tmp_path, monkeypatch):
    machine = Machine(tmp_path, monkeypatch)
    disk = machine.namespace("nvme0n1", "1", hosts=("n1", "n1"))
    assert machine.set_up(disk.path, kind="nvme") == 0
    (machine.sys / "nvme0n1/device/nvme0/ctrl_loss_tmo").write_text("600\n")
    lines = check_fence_disks(load(machine.config).fencing, "n1", None)
    (advice,) = (line.do for line in lines if "ctrl_loss_tmo" in line.do)
    assert advice.startswith("ocfs2_ctl fence setup nvme")
