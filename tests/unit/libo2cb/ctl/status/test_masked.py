"""Status finds what an administrator has masked. tests/real/vm/test_masked_node.py has systemd."""

import pytest

from libo2cb.config import parse
from libo2cb.ctl.status import command as status
from libo2cb.status.facts import Facts
from libo2cb.volumes import table


@pytest.mark.parametrize(
    ("link", "masked"),
    [
        ("etc/systemd/system/corosync.service", ("corosync",)),
        ("run/systemd/system/corosync.service", ("corosync",)),
        ("etc/systemd/system/srv-vm.mount", ("srv-vm.mount",)),
        ("etc/systemd/system/srv-local.mount", ()),
    ],
)
def test_corosync_and_the_cluster_volumes_count(tmp_path, monkeypatch, link, masked):
    (tmp_path / "fstab").write_text("/dev/vm /srv/vm ocfs2 _netdev 0 0\n/dev/local /srv/local ext4 defaults 0 0\n")
    (tmp_path / link).parent.mkdir(parents=True)
    (tmp_path / link).symlink_to("/dev/null")
    monkeypatch.setattr(table, "FSTAB", tmp_path / "fstab")
    monkeypatch.setattr(table, "UNITS_ROOT", tmp_path)
    config = parse('[engine]\nkind = "corosync"\n[kernel]\ndriver = "dlm"\n')
    assert status._with_mounts(config, Facts()).masked == masked
