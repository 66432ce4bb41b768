import pytest

from libo2cb.config import Fencing
from libo2cb.ctl.check.disk_names import check_disk_names
from libo2cb.ctl.check.fencing import check_reservations
from libo2cb.fence.scsi.advice import refusal
from libo2cb.kernel.disks import block
from tests.unit.libo2cb.fence.scsi.sysfs import Sysfs


def fencing(*others, agent="fence_scsi", **options):
    return Fencing.model_validate({"kind": "agents", "device": [{"agent": agent, "options": options}, *others]})


def test_a_volume_is_covered_only_if_every_disk_under_it_is(tmp_path, monkeypatch):
    sysfs = Sysfs(tmp_path, monkeypatch)
    first_path, _, other = sysfs.disk("sda", "1"), sysfs.disk("sdb", "1"), sysfs.disk("sdc", "2")
    lun, partition = sysfs.mapped("dm-0", "mpath-31", "sda", "sdb"), sysfs.partition("sdc")
    volume = sysfs.mapped("dm-1", "LVM-x", "dm-0", "sdc1")
    assert (block.identity(lun), block.paths(lun)) == ("naa.1", ["/dev/sda", "/dev/sdb"])

    assert refusal(fencing(devices=f"{lun}, {other}"), volume) == refusal(fencing(devices=other), partition) == ""
    assert refusal(fencing(devices=lun), volume).endswith("fence setup scsi /dev/sdc")
    assert "cover /dev/sdb," in refusal(fencing(devices=first_path), lun)
    assert refusal(fencing({"agent": "fence_pve", "level": 2}, devices=lun), other)
    assert not refusal(fencing({"agent": "fence_pve"}, devices=lun), other)
    assert not refusal(fencing(agent="fence_pve", devices=lun), other)


@pytest.mark.parametrize(
    ("table", "advice"),
    [
        (fencing(devices="/dev/mapper/a"), ["key_value"]),
        (fencing(devices="/dev/sdb", key_value="hash"), []),
        (fencing(devices="/dev/mapper/a", key="1"), []),
        (fencing(agent="fence_mpath", devices="/dev/mapper/a"), []),
    ],
)
def test_the_check_warns_of_keys_that_can_change(table, advice):
    assert all(word in line.do for word, line in zip(advice, check_reservations(table), strict=True))


def test_the_check_warns_once_of_a_disk_name_that_can_change():
    table = fencing(devices="/dev/sdzz", key_value="hash")
    (line,) = (*check_reservations(table), *check_disk_names(table, ()))
    assert "/dev/sdzz" in line.what
    assert "by-id" in line.do
