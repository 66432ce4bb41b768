"""What is read from sysfs and from a disk before a fence relies on a login."""

from unittest.mock import Mock

import pytest

from libo2cb.fence.scsi import iscsi_sessions, listing, tools
from libo2cb.fence.scsi.tools import Answer, Outcome
from libo2cb.kernel.disks import block
from protocol.reservations import Session

REGISTRATION = """\
    Key=0x{key}
      All target ports bit {all_ports}
      Relative port address: 0x1
      not reservation holder
      Transport Id of initiator:
        {transport}
"""


def registration(key, number, all_ports="clear", transport="iSCSI world wide unique port id: iqn.n2,i,0x00023d00000{}"):
    return REGISTRATION.format(key=key, all_ports=all_ports, transport=transport.format(number))


def write(directory, **attributes):
    directory.mkdir(parents=True, exist_ok=True)
    for name, value in attributes.items():
        (directory / name).write_text(f"{value}\n")
    return directory


def test_a_registration_that_is_not_for_one_session_gets_no_name():
    parts = registration("a", 1), registration("ab", 2), registration("a", 3), registration("b", 4, all_ports="set")
    found = listing.parse("  PR generation=0x4\n" + "".join(parts) + registration("b", 5, transport="iSCSI name: n2"))
    first, second, third = (f"iqn.n2,i,0x00023d00000{number}" for number in (1, 2, 3))
    assert dict(found) == {0xA: (first, third), 0xAB: (second,), 0xB: ("", "")}


@pytest.mark.parametrize(
    ("change", "why"),
    [
        ({}, ""),
        ({"option": "1"}, "plain_preempt is set"),
        ({"session": "elsewhere"}, "not reached by iSCSI"),
        ({"vendor": "QNAP"}, "does not call itself LIO-ORG"),
        ({"model": "TCMU device"}, "TCMU"),
        ({"sg_raw": Outcome.UNSUPPORTED}, "does not list its commands"),
        ({"sg_raw": Outcome.UNANSWERED}, "cannot be asked"),
        ({"sg_persist": Outcome.FAILED}, "does not list its registrations"),
    ],
)
def test_only_a_recent_lio_under_its_own_name_may_get_a_login(tmp_path, monkeypatch, change, why):
    write(tmp_path / change.get("session", "session1") / "iscsi_session/session1", targetname="iqn.disks")
    device = tmp_path / "session1/sda"
    write(device / "device", vendor=change.get("vendor", "LIO-ORG "), model=change.get("model", "IBLOCK"))
    monkeypatch.setattr(block, "in_sysfs", lambda _: device)
    output = registration("2", 1)

    def run(path, program, _tool, options, *_, **__):
        if "--read-full-status" in options:  # LIO can write 32 bytes more, which must stay within the last page
            assert 0 < int(options.partition("--maxlen=")[2]) % 4096 <= 4096 - 32
        return Answer(Outcome.STANDBY if path == "standby" else change.get(program, Outcome.DONE), output)

    monkeypatch.setattr(tools, "run", run)
    disk = Mock(all_paths=["/dev/sda"])
    disk.agent.option = {"plain_preempt": change.get("option")}.get
    found = listing.read(disk, ["standby", "/dev/sda"])
    assert why in found.obstacle
    assert (bool(found.obstacle), found.targets) == (bool(why), set() if why else {"iqn.disks"})


def test_sessions_keep_their_spelling_and_hide_the_chap_user(tmp_path):
    sessions = tmp_path / "sys/class/iscsi_session"
    names = {"initiatorname": "iqn.Node", "targetname": "iqn.disks"}
    write(sessions / "session12", **names, tpgt=2, username="(null)")
    write(sessions / "session13", **names, tpgt=2, username="somebody")
    write(sessions / "session14", initiatorname="(null)", targetname="(null)", tpgt=0)
    plain, with_chap = iscsi_sessions.find(tmp_path)
    assert plain == Session("iqn.Node", "iqn.disks", 2, 12)
    assert with_chap.user not in {"", "somebody"}


@pytest.mark.parametrize(
    ("attributes", "portal"),
    [
        ({"address": "fd00::1", "port": 3260}, "[fd00::1]:3260"),
        ({"persistent_address": "san", "persistent_port": 3261}, "san:3261"),
        ({}, ""),
    ],
)
def test_the_portal_is_known_while_a_session_reconnects(tmp_path, attributes, portal):
    write(tmp_path / "device/connection1:0/iscsi_connection/connection1:0", **attributes)
    assert iscsi_sessions.portal(tmp_path) == portal


@pytest.mark.parametrize(
    ("file", "text", "boots"),
    [
        ("proc/cmdline", "root=/dev/sda1 quiet", False),
        ("proc/cmdline", "ro iscsi_auto", True),
        ("proc/cmdline", "netroot=iscsi:san::::iqn.root", True),
        ("run/initramfs/open-iscsi.interface", "eth0", True),
        ("etc/iscsi/iscsi.initramfs", "", True),
        ("sys/firmware/ibft/initiator", "", True),
    ],
)
def test_a_boot_from_iscsi_is_recognised(tmp_path, monkeypatch, file, text, boots):
    monkeypatch.setattr(block, "by_number", lambda _: tmp_path / "local disk")
    write((tmp_path / file).parent, **{file.rpartition("/")[2]: text})
    assert iscsi_sessions.boots_from_iscsi(tmp_path) == boots


def test_so_is_a_root_filesystem_on_iscsi(tmp_path, monkeypatch):
    write(tmp_path / "session1/iscsi_session/session1")
    monkeypatch.setattr(block, "by_number", lambda _: tmp_path / "session1/sda")
    assert iscsi_sessions.boots_from_iscsi(tmp_path)
