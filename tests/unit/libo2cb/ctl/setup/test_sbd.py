"""The plan of `fence setup sbd`. Real disks and the real sbd are in tests/real/vm/test_sbd.py."""

import shutil
import subprocess

import pytest

from libo2cb.config import Fencing, parse
from libo2cb.ctl.setup import sbd
from libo2cb.ctl.setup.changes import Command, FileChange
from libo2cb.fence import sbd as program
from libo2cb.tools.common import Failure


@pytest.fixture
def plan(tmp_path, monkeypatch):
    """A machine with no watchdog, whose disk /dev/blank is blank; other disks have the header of another node."""
    for name in ("ENVIRONMENT", "DEV"):
        monkeypatch.setattr(sbd, name, tmp_path / name)
    monkeypatch.setattr(sbd, "UNIT", tmp_path / "sbd.service")
    monkeypatch.setattr(program, "PROC", tmp_path / "proc")
    monkeypatch.setattr(sbd, "_header_or_blank", lambda disk: None if "blank" in disk else program.Header(10, 20))
    sbd.DEV.mkdir()
    program.PROC.mkdir()
    path = tmp_path / "controld.toml"
    path.write_text('[engine]\nkind = "corosync"\n[kernel]\ndriver = "dlm"\n')
    return lambda *disks, **options: sbd.plan(path, Fencing(), "n1", disks, **options)


def commands(changes):
    return [" ".join(each.words) for each in changes if isinstance(each, Command)]


def texts(changes):
    return [each.text for each in changes if isinstance(each, FileChange)]


def test_the_first_node_prepares_the_disk_and_the_others_take_its_time_outs(plan):
    first, second = plan("/dev/blank"), plan("/dev/used")
    assert commands(first) == ["/usr/sbin/sbd -d /dev/blank -1 15 -4 35 create", *commands(second)]
    environment, unit, configuration = texts(second)
    assert 'SBD_WATCHDOG_TIMEOUT="10"\nSBD_PACEMAKER="no"\n' in environment
    assert "modprobe softdog" in unit
    fencing = parse(configuration).fencing
    assert (fencing.survivor_delay, fencing.devices_of("n9")[0].options) == (35, (("devices", "/dev/used"),))
    assert commands(plan("/dev/used", "/dev/blank"))[0].endswith("/dev/blank -1 10 -4 20 create")
    with pytest.raises(Failure, match="is not changed"):
        plan("/dev/used", seconds=30)
    with pytest.raises(Failure, match="each only once"):
        plan("/dev/used", "/dev/../dev/used")


def test_a_watchdog_that_another_program_holds_is_named_with_the_alternatives(plan):
    for name in ("watchdog", "watchdog0", "watchdog1"):
        (sbd.DEV / name).touch()
    (program.PROC / "7" / "fd").mkdir(parents=True)
    (program.PROC / "7" / "comm").write_text("watchdog-mux\n")
    (program.PROC / "7" / "fd" / "3").symlink_to("/dev/watchdog")
    for wished in ("", f"{sbd.DEV}/watchdog0"):
        with pytest.raises(Failure, match=r"watchdog-mux \(Proxmox.*--watchdog \S+/watchdog1; SCSI reservations"):
            plan("/dev/blank", watchdog=wished)
    assert f'{sbd.DEV}/watchdog1"' in texts(plan("/dev/blank", watchdog=f"{sbd.DEV}/watchdog1"))[0]
    with pytest.raises(Failure, match="not a watchdog device"):
        plan("/dev/blank", watchdog="/dev/null")


def test_the_environment_file_keeps_what_the_operator_wrote():
    settings = {"SBD_DEVICE": "/dev/a", "SBD_PACEMAKER": "no", "SBD_OPTS": "-n n1"}
    new = sbd.with_settings("# mine\r\n#SBD_DEVICE=\r\nSBD_PACEMAKER=yes\r\nSBD_OPTS='-n old -v'\r\nX=1", settings)
    assert new.splitlines() == [
        *("# mine", "#SBD_DEVICE=", "#SBD_PACEMAKER=yes", 'SBD_PACEMAKER="no"'),
        *("#SBD_OPTS='-n old -v'", 'SBD_OPTS="-v -n n1"', "X=1", 'SBD_DEVICE="/dev/a"'),
    ]
    assert sbd.with_settings(new, settings) == new


def test_a_disk_is_named_by_its_identifier(plan):  # noqa: ARG001 (for its /dev)
    (sbd.DEV / "disk" / "by-id").mkdir(parents=True)
    (sbd.DEV / "disk" / "by-id" / "wwn-0x5").symlink_to("../../sdb")
    assert sbd.stable_path(f"{sbd.DEV}/sdb") == f"{sbd.DEV}/disk/by-id/wwn-0x5"


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="systemd is not installed")
def test_systemd_accepts_the_unit(plan):
    text = texts(plan("/dev/blank"))[1]
    sbd.UNIT.write_text(text.replace("/usr/sbin/sbd", "/bin/true").replace("/sbin/modprobe", "/bin/true"))
    done = subprocess.run(
        ("systemd-analyze", "verify", "--man=no", sbd.UNIT), capture_output=True, text=True, check=False
    )
    assert "sbd.service" not in done.stderr
    assert done.returncode == 0
