"""Which disks are on an array, and when they have a path."""

import pytest

from libo2cb.fence.scsi import array
from tests.unit.libo2cb.fence.scsi.sysfs import Sysfs


@pytest.fixture
def sysfs(tmp_path, monkeypatch):
    return Sysfs(tmp_path, monkeypatch)


@pytest.mark.parametrize("transport", ["iscsi_session", "fc_remote_ports", "virtio"])
def test_only_a_disk_behind_a_storage_network_can_lose_its_path(sysfs, transport):
    (sysfs.sys / "port" / transport / "port").mkdir(parents=True)
    sysfs._add("sda", disk := sysfs.sys / "port/sda")
    assert array.waiting_disks(disk) == ([] if transport == "virtio" else [disk])
    for state in ("running", "quiesce", "blocked", "transport-offline"):
        (disk / "device/state").write_text(state)
        assert array.has_path(disk) == (state in {"running", "quiesce"})


def test_a_namespace_has_a_path_while_one_controller_is_live(sysfs):
    sysfs._add("nvme0n1", disk := sysfs.sys / "nvme0n1")
    assert not array.is_on_array(disk)
    for name, state in (("nvme0", "connecting"), ("nvme1", "live")):
        (controller := disk / "device" / name).mkdir()
        (controller / "hostid").write_text("1")
        (controller / "state").write_text(state)
        assert (array.is_on_array(disk), array.has_path(disk)) == (True, state == "live")
