"""Whether a boot unlocks what a volume lies on. tests/real/vm/test_luks.py has real boots."""

from pathlib import Path

import pytest

from libo2cb.ctl.check import luks
from libo2cb.ctl.setup import boot_entry
from libo2cb.kernel.disks.superblock import Superblock
from libo2cb.volumes import fstab
from tests.unit.libo2cb.fence.scsi.sysfs import Sysfs

CRYPTTAB = "# name disk key options\nvm /dev/sda /etc/key luks,_netdev\n"
GENERATOR = "lib/systemd/system-generators/systemd-cryptsetup-generator"
VM = Superblock("AB" * 16, "vm", 4096, 4096, 4, "cman", "prod", False)


@pytest.fixture
def root(tmp_path, monkeypatch):
    sysfs = Sysfs(tmp_path, monkeypatch)
    sysfs.disk("sda")
    sysfs.mapped("vm", "CRYPT-LUKS2-1-vm", "sda")
    sysfs.mapped("lv", "LVM-1", "vm")
    for name, text in {"sys/vm/dm/name": "vm", "etc/crypttab": CRYPTTAB, GENERATOR: ""}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    monkeypatch.setattr(luks, "ROOT", tmp_path)
    return tmp_path


def found(text):
    return [f"{line.grade}: {line.do}" for line in luks.check_luks(fstab.parse(text))]


@pytest.mark.parametrize(("old", "source"), [("/dev/disk/by-id/vm", "/dev/mapper/vm"), ("/dev/vg/lv", "/dev/vg/lv")])
def test_a_line_that_unlocks_nothing_fails_until_the_setup_has_been_repeated(root, old, source):
    text = f"{old} /srv/vm ocfs2 {fstab.FSTAB_OPTIONS},barrier=1 0 0\n"
    assert found(text) == [f"wrong: ocfs2_ctl setup volume {old} /srv/vm"]
    wanted = boot_entry.Wanted(old, source, Path("/srv/vm"), VM, encrypted=("/dev/mapper/vm",))
    repaired = boot_entry._fstab(text, fstab.parse(text)[0], wanted)
    assert found(repaired) == found(boot_entry._fstab("", None, wanted)) == []
    assert boot_entry._fstab(repaired, fstab.parse(repaired)[0], wanted) == repaired

    (root / "etc/crypttab").write_text(CRYPTTAB.replace(",_netdev", ""))
    assert found(text)[0].startswith("note"), "it is unlocked unless its disk is late"


def test_systemd_has_to_know_the_device(root):
    text = "/dev/mapper/vm /srv/vm ocfs2 _netdev"
    (root / GENERATOR).unlink()
    assert found(text) == ["wrong: apt-get install systemd-cryptsetup"]
    (root / "etc/crypttab").write_text(CRYPTTAB.replace("\nvm", "\n#vm"))
    assert "add this line there: vm DISK" in found(text)[0]
    assert found(f"{text},noauto") == []
