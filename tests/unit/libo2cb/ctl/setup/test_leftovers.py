"""What a removal of the package says that it leaves behind."""

import pytest

from libo2cb.ctl.check import panic
from libo2cb.ctl.setup.leftovers import leftovers
from libo2cb.volumes import fstab, table

BASE = 'engine.kind = "corosync"\nkernel.driver = "dlm"\n'


@pytest.fixture
def said(tmp_path, monkeypatch):
    monkeypatch.setattr(table, "FSTAB", tmp_path / "fstab")
    monkeypatch.setattr(table, "UNITS_ROOT", tmp_path)
    monkeypatch.setattr(panic, "SYSCTL_FILE", tmp_path / "panic.conf")

    def run(configuration):
        (tmp_path / "controld.toml").write_text(configuration)
        return "\n".join(leftovers(tmp_path / "controld.toml"))

    return run


def test_nothing_is_said_where_nothing_was_set_up(said):
    table.FSTAB.write_text("/dev/a /old ocfs2 _netdev,x-systemd.requires=o2cb.service 0 0\n")
    assert said(BASE) == ""


@pytest.mark.parametrize(
    ("agent", "command"),
    [
        ("fence_scsi", "sg_persist --out --clear --param-rk=1"),
        ("fence_mpath", "mpathpersist --out --clear --param-rk=1"),
        ("nvme_reservations", "nvme resv-release --rrela=1 --crkey=KEY"),
    ],
)
def test_each_fence_disk_gets_the_commands_of_its_kind(said, agent, command):
    device = f'[[fencing.device]]\nagent = "{agent}"\noptions.devices = "/dev/a,/dev/$b"'
    text = said(f'{BASE}[fencing]\nkind = "agents"\n{device}')
    assert f"{command} /dev/a" in text
    assert f"{command} '/dev/$b'" in text


def test_a_broken_configuration_hides_neither_fstab_nor_the_files(said):
    table.FSTAB.write_text(f"/dev/a /srv/vm ocfs2 {fstab.FSTAB_OPTIONS} 0 0\n")
    panic.SYSCTL_FILE.touch()
    text = said("[broken")
    assert all(part in text for part in ("Any reservations", "line 1, which can no longer mount /srv/vm", "panic.conf"))
