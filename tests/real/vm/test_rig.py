"""The lab's defaults, and the example in tests/README.md."""

import pytest

from tests.real.vm.lab import uml
from tests.real.vm.lab.own_disks import OwnDisk
from tests.real.vm.lab.rig import Rig
from tests.real.vm.scsi.lab import Storage
from tests.real.vm.scsi.lio import PORTAL
from tests.support.manual import ROOT, blocks


@pytest.mark.parametrize("fields", [{"kind": "qemu"}, {"timeouts": "grace = 31"}, {"token": 10_000}])
def test_qemu_and_a_longer_time_out_need_a_reason(fields):
    with pytest.raises(AssertionError, match="say"):
        Rig(**fields)
    assert Rig(**fields, why_qemu="this", why_patient="that") != Rig(timeouts="grace = 10\nstuck = 600")


@pytest.mark.parametrize(
    "trouble",
    [
        pytest.param("", id="uml", marks=pytest.mark.basic),
        pytest.param("ptrace is denied", id="qemu", marks=pytest.mark.apart),
    ],
)
def test_the_example_passes_even_where_user_mode_linux_does_not_boot(boot, monkeypatch, capsys, trouble):
    if trouble:
        monkeypatch.setattr(uml, "_try_to_boot", lambda _: trouble)
    names = {}
    exec(dict(blocks(ROOT / "tests/README.md"))["python"], names)  # noqa: S102 (our own page)
    names["test_a_synced_file_survives_its_node"](boot)
    assert trouble in capsys.readouterr().err


@pytest.mark.apart
def test_iscsi_systemd_and_a_disk_of_its_own_fall_back_to_qemu_too(boot, monkeypatch):
    monkeypatch.setattr(uml, "_try_to_boot", lambda _: "ptrace is denied")
    cluster = boot(Rig(nodes=1, control="nobody", storage=Storage(), init=OwnDisk()))
    assert cluster.rig.kind == "qemu"
    assert "ocfs2" in cluster.run(1, f"blkid -p {cluster.disks[0].device}").check()
    cluster.run(1, "systemctl is-active corosync && systemctl is-active ocfs2_controld").check()
    cluster.target.cut([1])
    assert cluster.run(1, f"timeout 5 bash -c '</dev/tcp/{PORTAL}/3260'").code
    cluster.target.repair([1])

    cluster.run(1, "echo kept >/var/file; sync").check()
    cluster.power_off(1)
    cluster.boot(1)
    assert cluster.run(1, "cat /var/file").check() == "kept\n"
