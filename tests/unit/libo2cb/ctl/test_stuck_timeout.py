"""The value of timeouts.stuck that the setups write, check demands and convert advises."""

from pathlib import Path

import pytest

from libo2cb.config import ConfigError, parse
from libo2cb.ctl.check.stuck import check_stuck
from libo2cb.ctl.convert import command as convert
from libo2cb.ctl.setup.changes import edit_configuration
from libo2cb.ctl.setup.stuck import with_stuck
from libo2cb.fence.stuck import advised_seconds
from libo2cb.kernel.disks import block

BASE = 'engine.kind = "corosync"\nkernel.driver = "dlm"\n'
FENCES = 'fencing = { kind = "agents", device = [{ agent = "fence_sbd" }] }\n'


def test_the_key_is_off_by_default_and_at_least_30():
    assert parse(BASE).timeouts.stuck is None
    with pytest.raises(ConfigError, match=r"timeouts\.stuck.*30"):
        parse(f"{BASE}timeouts.stuck = 29")


@pytest.mark.parametrize(
    ("text", "stuck"),
    [
        ("", 60),
        ("[timeouts] # mine\r\ngrace = 40\r\n", 60),
        ("timeouts.grace = 40\n", 60),
        ("timeouts = { grace = 40 }", 60),
        ("timeouts.stuck = 30\n", 30),
        (FENCES, None),
    ],
)
def test_only_a_first_setup_writes_it_and_the_other_time_outs_stay(tmp_path, text, stuck):
    path, before = tmp_path / "controld.toml", parse(BASE + text)
    path.write_text(BASE + text)
    [change] = with_stuck([edit_configuration(path, {"agent": "fence_scsi"}, lambda _: False)], before, path, ())
    assert parse(change.text).timeouts == before.timeouts.model_copy(update={"stuck": stuck})
    assert change.text.count("\r") == change.text.count("\n") * ("\r" in text)


@pytest.mark.parametrize(
    ("transport", "times", "seconds"),
    [
        ("iscsi_session", {"recovery_tmo": 5}, 60),
        ("iscsi_session", {"recovery_tmo": 120}, 165),
        ("fc_remote_ports", {"fast_io_fail_tmo": 25, "dev_loss_tmo": 2147483647}, 70),
        ("fc_remote_ports", {"fast_io_fail_tmo": "off", "dev_loss_tmo": 60}, 105),
    ],
)
def test_the_advice_outlasts_the_failover_of_the_paths_under_a_device(tmp_path, monkeypatch, transport, times, seconds):
    disk, port, mapped = (
        tmp_path / "port1/target/block/sda",
        tmp_path / "port1" / transport / "port1",
        tmp_path / "dm-0",
    )
    for directory in (disk / "device", port, mapped / "slaves"):
        directory.mkdir(parents=True)
    (mapped / "slaves/sda").symlink_to(disk)
    (disk / "device/timeout").write_text("30\n")
    for name, value in times.items():
        (port / name).write_text(f"{value}\n")
    monkeypatch.setattr(block, "in_sysfs", Path)
    assert advised_seconds([mapped]) == seconds


@pytest.mark.parametrize("name", ["nvme1n1", "sda"])
@pytest.mark.parametrize(("timeout", "seconds"), [(240, 255), (2147483, 60), (4294967295, 60)])
def test_a_time_out_that_means_never_is_no_duration(tmp_path, monkeypatch, name, timeout, seconds):
    (tmp_path / name / "device").mkdir(parents=True)
    (tmp_path / ("sda/device/timeout" if name == "sda" else "io_timeout")).write_text(f"{timeout}\n")
    monkeypatch.setattr("libo2cb.fence.stuck._NVME_TIMEOUT", tmp_path)
    monkeypatch.setattr(block, "in_sysfs", Path)
    assert advised_seconds([tmp_path / name]) == seconds


@pytest.mark.parametrize(
    ("fencing", "seconds", "grade", "words"),
    [
        (FENCES, 60, "fine", "after 60 s"),
        (FENCES, 59, "note", "at least 60"),
        ("", 60, "note", "no effect"),
        (FENCES, 86400, "note", "set it to 60"),
    ],
)
def test_check_warns_below_the_advice_and_without_fencing(fencing, seconds, grade, words):
    [line] = check_stuck(parse(f"{BASE}{fencing}timeouts.stuck = {seconds}"))
    assert line.grade == grade
    assert words in str(line)


@pytest.mark.parametrize(("threshold", "seconds"), [("", 60), ("7", 60), ("61", 120)])
def test_convert_advises_the_time_of_o2cb_but_no_less(tmp_path, monkeypatch, capsys, threshold, seconds):
    monkeypatch.setattr(convert, "o2cb_defaults", lambda: {"O2CB_HEARTBEAT_THRESHOLD": threshold})
    node = "node:\n\tname = a\n\tcluster = c\n\tnumber = 1\n\tip_address = 10.0.0.1\n\tip_port = 7777\n"
    (tmp_path / "cluster.conf").write_text(f"cluster:\n\tname = c\n\n{node}")
    convert.convert(tmp_path / "cluster.conf")
    assert f"[timeouts]\nstuck = {seconds}\n" in capsys.readouterr().out
