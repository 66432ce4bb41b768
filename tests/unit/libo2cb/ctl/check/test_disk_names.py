"""Names that hold for one boot of one node."""

import pytest

from libo2cb.config import parse
from libo2cb.ctl.check.disk_names import check_disk_names
from libo2cb.kernel.disks import disk_names
from libo2cb.volumes import fstab

HEAD = '[engine]\nkind = "corosync"\n[kernel]\ndriver = "dlm"\n[fencing]\nkind = "agents"\n[[fencing.device]]\n'


def notes(device):
    config = parse(f'{HEAD}node = "*"\nagent = "fence_scsi"\noptions = {{ devices = "/dev/vg/a,{device}" }}\n')
    lines = check_disk_names(config.fencing, fstab.parse(f"{device} /m gfs2 noauto\n{device} /n ext4 noauto"))
    return [line.what.partition(",")[0] for line in lines]


@pytest.mark.parametrize("name", ["sdb", "sdaa1", "vdb", "dm-3", "nvme0n1p2", "mapper/mpatha", "mapper/mpathb-part1"])
def test_a_name_from_the_order_of_discovery_is_noted(name):
    assert notes(f"/dev/{name}") == [f"/etc/fstab line 1 names /dev/{name}", f"controld.toml names /dev/{name}"]


@pytest.mark.parametrize("name", ["rbd0", "rbd1p1", "nbd2", "md127", "emcpowera"])
def test_so_is_one_from_the_order_of_mapping(name):
    assert len(notes(f"/dev/{name}")) == 2


@pytest.mark.parametrize(
    "name", ["disk/by-id/wwn-0x5", "mapper/36001405", "mapper/vg-lv", "vg/sdb", "drbd0", "rbd/a/b"]
)
def test_a_stable_name_is_not(name):
    assert notes(f"/dev/{name}") == []


def test_other_nodes_are_never_told_a_name_of_this_one(tmp_path, monkeypatch):
    monkeypatch.setattr(disk_names, "DEV", tmp_path)
    (tmp_path / "disk/by-id").mkdir(parents=True)
    (tmp_path / "disk/by-id/wwn-0x5").symlink_to("/dev/sdy")
    assert disk_names.for_other_nodes("/dev/sdy") == f"{tmp_path}/disk/by-id/wwn-0x5"
    assert disk_names.for_other_nodes("/dev/sdz") == "ITS_NAME_FOR_sdz"
