"""What `ocfs2_ctl check` says about an NVMe namespace whose paths expire."""

import pytest

from libo2cb.check.fence_disks import check_fence_disks
from libo2cb.config import load
from libo2cb.volumes.write_cache import CRASH_RISK
from tests.real.fence.setup_machine import Machine


@pytest.mark.parametrize("cache", ["write through", "write back"])
def test_the_advice_to_keep_a_path_warns_of_a_volatile_cache(tmp_path, monkeypatch, cache):
    machine = Machine(tmp_path, monkeypatch)
    disk = machine.namespace("nvme0n1", "1", hosts=("n1", "n1"))
    assert machine.set_up(disk.path, kind="nvme") == 0
    (machine.sys / "nvme0n1/device/nvme0/ctrl_loss_tmo").write_text("600\n")
    machine.report_cache("nvme0n1", cache)
    lines = check_fence_disks(load(machine.config).fencing, "n1", None)
    (advice,) = (line.do for line in lines if "ctrl_loss_tmo" in line.do)
    assert (CRASH_RISK in advice) == (cache == "write back")
