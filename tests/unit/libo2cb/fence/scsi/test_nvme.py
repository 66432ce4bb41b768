"""Reports and errors as the versions of nvme-cli print them."""

import pytest

from libo2cb.config.fencing import FenceDevice
from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.scsi.nvme import Nvme, expiring_controllers, parse
from libo2cb.fence.scsi.rules import Reading
from libo2cb.kernel.disks import block
from tests.real.fence.agents import script

HOST = "00000001000040008000000000000000"
REPORT = f"""{{"gen":11,"rtype":5,"regctl":2,"ptpls":0,"regctlext":[
{{"cntlid":65535,"rcsts":1,"rkey":1,"hostid":"{HOST}"}},
{{"cntlid":65535,"rcsts":1,"rkey":2,"hostid":"00000002000040008000000000000000"}}]}}
"""


def test_a_report_gives_the_keys_and_that_of_this_host():
    assert parse("d", f"a warning\n{REPORT}", {HOST}) == Reading("d", frozenset({1, 2}), reserved=True, host_key=1)
    assert parse("d", REPORT.replace('"rtype":5', '"rtype":0')) == Reading("d", frozenset({1, 2}))
    assert parse("d", '{"gen":0,"rtype":0,"regctl":0,"ptpls":0,"regctlext":[]}') == Reading("d")


@pytest.mark.parametrize(
    ("output", "error"),
    [
        (REPORT.replace('"rtype":5', '"rtype":3'), "another program has reserved it with type 3"),
        (REPORT.replace('"regctl":2', '"regctl":70'), "70 registrations"),
        (REPORT.replace('"rkey":2', '"key":2'), "not understood"),
        (REPORT[:-9], "not understood"),
        ("", "not understood"),
        ('{"rtype":5,"regctl":0}', "changing"),
    ],
)
def test_a_doubtful_report_is_never_taken_for_a_missing_key(output, error):
    assert error in parse("d", output).error


@pytest.mark.parametrize(
    ("timeouts", "expiring"), [(["600", "off"], ["nvme0"]), (["off", "off"], []), (["600"], []), ([], [])]
)
def test_a_path_that_would_be_deleted_is_named_if_there_are_others(tmp_path, monkeypatch, timeouts, expiring):
    (tmp_path / "device/nvme0n1").mkdir(parents=True)
    for number, timeout in enumerate(timeouts):
        (controller := tmp_path / f"device/nvme{number}").mkdir()
        (controller / "hostid").write_text(f"{HOST}\n")
        (controller / "ctrl_loss_tmo").write_text(f"{timeout}\n")
    monkeypatch.setattr(block, "in_sysfs", lambda _: tmp_path)
    assert expiring_controllers("d") == expiring


@pytest.mark.parametrize("entries", ["registrantext", "registrants"])
def test_the_names_of_version_3_are_read_too(entries):
    renamed = REPORT.replace("regctlext", entries).replace("regctl", "regstrnt")
    assert parse("d", f"WARNING: 'resv-report' is deprecated\n{renamed}", {HOST}) == parse("d", REPORT, {HOST})


def read_with(tmp_path, *cases):
    tool = script(tmp_path / "nvme", f"case $* in {';; '.join(cases)};; esac; exit 1")
    table = FenceDevice(agent="nvme_reservations", options={"nvme_path": str(tool)})
    return Nvme(FenceAgent(table, 60), 60).read(str(tool))


JSON_ERROR = """printf '{\\n  "error":"try again"\\n}\\n'"""


@pytest.mark.parametrize("plain", ["echo try again", "exit 0"])
def test_an_error_that_is_printed_as_json_is_shown(tmp_path, plain):
    assert "try again" in read_with(tmp_path, f"*json*) {JSON_ERROR}", f"*) {plain}").error


def test_such_an_error_does_not_hide_that_the_host_ids_are_short(tmp_path):
    status = "echo 'NVMe status: Host Identifier Inconsistent Format(0x4018)'"
    reading = read_with(tmp_path, f"*json*--eds*) {JSON_ERROR}", f"*--eds*) {status}", f"*) echo '{REPORT}'; exit 0")
    assert reading.keys == {1, 2}
