"""Which logins a boot leaves out. tests/real/vm/test_own_reboot.py has the real iscsiadm."""

import pytest

from libo2cb.ctl.check import boot_login
from libo2cb.kernel.disks import block
from libo2cb.programs import Finished


@pytest.fixture
def notes(tmp_path, monkeypatch):
    monkeypatch.setattr(block, "in_sysfs", lambda _: tmp_path / "session1/disk")
    monkeypatch.setattr(boot_login, "STORAGE_CFG", tmp_path / "storage.cfg")
    monkeypatch.setattr(boot_login, "INITRAMFS_LOGIN", tmp_path / "iscsi.initramfs")
    monkeypatch.setattr(block, "by_number", lambda _: tmp_path / "session2/root")
    monkeypatch.setattr(boot_login, "DISCOVERY_CONF", tmp_path / "discovery.conf")
    monkeypatch.setattr(boot_login, "OTHER_NVME_FILES", [tmp_path / "config.json"])
    monkeypatch.setattr(boot_login, "NVME_DROP_INS", tmp_path / "nvme-fabrics.conf.d")

    def check(files):
        for name, text in files.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text)
        return [line.what for line in boot_login.check_boot_login(["/dev/a", "/dev/b"])]

    return check


def record(startup, address="10.0.0.1", of_connection="manual"):
    connection = f"node.conn[0].address = {address}\nnode.conn[0].startup = {of_connection}"
    return f"# BEGIN RECORD 2.1.8\nnode.startup = {startup}\n{connection}\n# END RECORD\n"


@pytest.mark.parametrize(
    ("records", "storages", "count"),
    [
        (record("manual"), "iscsi: san\n\ttarget iqn.ab\n", 1),
        (record("manual") + record("automatic", "10.0.0.11"), "", 1),
        ("", "", 1),
        (record("automatic") + record("manual", "10.0.0.11"), "", 0),
        (record("automatic", "san.example"), "", 0),
        (record("onboot"), "", 1),
        (record("manual", of_connection="onboot"), "", 1),
        (record("manual", of_connection="automatic"), "", 0),
        (record("manual"), "iscsi: san\n\ttarget iqn.a\n", 0),
    ],
)
def test_an_iscsi_session_needs_a_record_that_starts(notes, monkeypatch, records, storages, count):
    monkeypatch.setattr(boot_login, "run_program", lambda *_: Finished(0 if records else 21, records, ""))
    files = {
        "session1/iscsi_session/session1/targetname": "iqn.a",
        "session1/connection1:0/iscsi_connection/connection1:0/persistent_address": "10.0.0.1",
        "storage.cfg": storages,
    }
    assert [it.partition(":")[0] for it in notes(files)] == ["no boot logs in to iqn.a at 10.0.0.1"] * count


ROOTS_TARGET = "session2/iscsi_session/session2/targetname"


@pytest.mark.parametrize("records", ["", record("onboot")])
@pytest.mark.parametrize(
    ("files", "count"),
    [
        ({ROOTS_TARGET: "iqn.a"}, 0),
        ({"iscsi.initramfs": 'ISCSI_TARGET_NAME="iqn.a"\n'}, 0),
        ({"iscsi.initramfs": "ISCSI_AUTO=true\n"}, 0),
        ({"iscsi.initramfs": "ISCSI_AUTO=true\n", ROOTS_TARGET: "iqn.b"}, 1),
        ({"iscsi.initramfs": "ISCSI_TARGET_NAME=iqn.b\n#ISCSI_TARGET_NAME=iqn.a\n"}, 1),
    ],
)
def test_only_the_target_that_a_node_boots_from_needs_no_record(notes, monkeypatch, records, files, count):
    monkeypatch.setattr(boot_login, "run_program", lambda *_: Finished(0 if records else 21, records, ""))
    assert len(notes({"session1/iscsi_session/session1/targetname": "iqn.a", **files})) == count


@pytest.mark.parametrize(
    ("files", "count"),
    [
        ({}, 1),
        ({"discovery.conf": "# --transport=tcp --traddr=10.0.0.1\n"}, 1),
        ({"discovery.conf": "-t tcp -a 10.0.0.11 -w 10.0.0.9\n-t tcp -a fd00::1"}, 1),
        ({"discovery.conf": "--transport=tcp --traddr=10.0.0.1\r\n"}, 0),
        ({"discovery.conf": "-t tcp -a san.example"}, 0),
        ({"storage.cfg": "nvmeof: san\n\tportals 10.0.0.1:4420,10.0.1.1:4420\n"}, 0),
        ({"config.json": '{"traddr":"10.0.0.1"}'}, 0),
        ({"nvme-fabrics.conf.d/san.conf": "controller = transport=tcp;traddr=10.0.0.1;trsvcid=8009"}, 0),
        ({"session1/disk/device/nvme1/transport": "fc"}, 0),
    ],
)
def test_an_array_with_nvme_over_tcp_needs_its_address_in_a_file(notes, files, count):
    controller = {"transport": "tcp", "address": "traddr=10.0.0.1,trsvcid=4420,host_traddr=10.0.0.9"}
    assert len(notes({f"session1/disk/device/nvme1/{name}": it for name, it in controller.items()} | files)) == count
