"""The note on mounts that a shutdown would take from the guests."""

import pytest

from libo2cb.check.guests import check_guest_order
from libo2cb.volumes import fstab
from libo2cb.volumes.mount_units import MountUnits

OLDER = f"/dev/sdb /srv/vm ocfs2 {fstab.FSTAB_OPTIONS}"
VOLUME = f"{OLDER},{fstab.OUTLAST_GUESTS}"
BIND = "/srv/vm/save /var/lib/libvirt/qemu/save none bind,_netdev,nofail"


@pytest.fixture
def root(tmp_path):
    (tmp_path / "etc/systemd/system").mkdir(parents=True)
    (tmp_path / "etc/systemd/system/libvirt-guests.service").touch()
    return tmp_path


@pytest.mark.parametrize(
    ("lines", "noted"),
    [
        ([VOLUME, f"{BIND},{fstab.OUTLAST_GUESTS}", "nas:/x /srv/x nfs nofail"], []),
        ([OLDER], [1]),
        ([VOLUME, BIND], [2]),
        (["/dev/vg/db /srv/db ext4 _netdev,nofail,x-systemd.requires=ocfs2-lvm@vg.service"], [1]),
    ],
)
def test_a_line_without_the_option_gets_only_a_note(root, lines, noted):
    found = list(check_guest_order(fstab.parse("\n".join(lines)), root))
    assert [line.what.partition(":")[0] for line in found] == [f"/etc/fstab line {number}" for number in noted]
    assert all(line.grade == "note" and fstab.OUTLAST_GUESTS in line.do for line in found)


def test_a_node_without_guests_gets_none(tmp_path):
    assert list(check_guest_order(fstab.parse(OLDER), tmp_path)) == []


def test_the_advice_for_a_mount_unit_ends_the_note(root):
    unit = root / "etc/systemd/system/srv-vm.mount"
    needs = f"Requires={fstab.CLUSTER_UNIT}\nAfter={fstab.CLUSTER_UNIT}\n"
    unit.write_text(f"[Mount]\nWhat=/dev/sdb\nType=ocfs2\n[Unit]\n{needs}")
    (line,) = check_guest_order(MountUnits(root).in_force([]), root)
    unit.write_text(unit.read_text() + line.do.split()[1])
    assert list(check_guest_order(MountUnits(root).in_force([]), root)) == []
