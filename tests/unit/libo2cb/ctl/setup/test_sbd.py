"""The plan of `fence setup sbd`. Real disks and the real sbd are in tests/real/vm/test_sbd.py."""

import shutil
import subprocess
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from libo2cb.command.common import Failure
from libo2cb.config import Fencing, parse
from libo2cb.config.system_files import systemd_assignments, systemd_values
from libo2cb.ctl.__main__ import main
from libo2cb.ctl.check import fence_disks
from libo2cb.ctl.fence import setup_sbd as fence_setup_sbd
from libo2cb.ctl.setup import changes, conditions, sbd
from libo2cb.ctl.setup.changes import Command, FileChange
from libo2cb.engine.port import ConfiguredNode, EngineUp
from libo2cb.fence import sbd as program
from libo2cb.fence import sbd_settings, shared_disk
from tests.real.fence.agents import script
from tests.unit.libo2cb.fence.scsi.sysfs import Sysfs


@pytest.fixture
def plan(tmp_path, monkeypatch):
    """A machine with no watchdog, whose disk /dev/blank is blank; other disks have the header of another node."""
    for name in ("ENVIRONMENT", "DEV"):
        monkeypatch.setattr(sbd, name, tmp_path / name)
    monkeypatch.setattr(sbd, "UNIT", tmp_path / "sbd.service")
    monkeypatch.setattr(sbd, "_OTHER_UNIT_DIRECTORIES", (tmp_path / "run",))
    monkeypatch.setattr(program, "PROC", tmp_path / "proc")
    monkeypatch.setattr(sbd, "_header_or_blank", lambda disk: None if "blank" in disk else program.Header(10, 20))
    monkeypatch.setattr(sbd_settings, "WATCHDOGS", tmp_path / "watchdogs")
    sbd.DEV.mkdir()
    program.PROC.mkdir()
    path = tmp_path / "controld.toml"
    path.write_text('[engine]\nkind = "corosync"\n[kernel]\ndriver = "dlm"\n')
    return lambda *disks, **options: sbd.plan(path, Fencing(), "n1", disks, **options)


def commands(changes):
    return [" ".join(each.words) for each in changes if isinstance(each, Command)]


def texts(changes):
    return [each.text for each in changes if isinstance(each, FileChange)]


def test_the_first_node_initializes_the_disk_and_the_others_adopt_its_timeouts(plan):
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


@pytest.mark.parametrize(("is_survivor", "seconds"), [(False, 47), (True, 97)])
def test_sbd_starts_only_after_the_fence_of_the_previous_boot_would_have_ended(plan, is_survivor, seconds):
    environment, unit, _ = texts(plan("/dev/blank", detection=6.6, is_survivor=is_survivor))
    assert f'SBD_DELAY_START="{seconds}"' in environment
    assert f"TimeoutStartSec={seconds + 180}" in unit


@pytest.mark.parametrize(
    ("files", "refused"),
    [
        ({"a": "TimeoutSec=30"}, "a.conf line 2"),
        ({"a": "TimeoutStartSec = 30s\r"}, "a.conf line 2"),
        ({"run/a": "TimeoutSec=30000ms"}, "a.conf line 2"),
        ({"a": "TimeoutSec=infinity", "run/b": "TimeoutStartSec=0.5min"}, "b.conf line 2"),
        ({"a": "TimeoutSec=30\nTimeoutSec=soon"}, "a.conf line 2"),
        ({"a": "TimeoutSec=30", "b": "TimeoutStartSec=1min 30s"}, ""),
        ({"a": "TimeoutSec=0", "run/a": "TimeoutSec=30"}, ""),
        ({"a": "TimeoutStopSec=5\n#TimeoutSec=5"}, ""),
    ],
)
def test_a_drop_in_that_would_cut_the_start_short_is_named(plan, tmp_path, files, refused):
    for name, text in files.items():
        (directory := (tmp_path / name).with_name("sbd.service.d")).mkdir(parents=True, exist_ok=True)
        (directory / f"{name[-1]}.conf").write_text(f"[Service]\n{text}\n")
    with pytest.raises(Failure, match=refused) if refused else nullcontext():
        plan("/dev/used")


@pytest.mark.parametrize(
    ("virtual", "has_sbd", "flags", "typed", "accepted"),
    [
        (True, False, ["--yes"], "y", False),
        (True, False, [], "n", False),
        (True, False, [], "y", True),
        (True, False, ["--yes", "--never-paused"], "", True),
        (True, True, ["--yes"], "", True),
        (False, False, ["--yes"], "", True),
    ],
)
def test_a_virtual_machine_needs_a_yes_of_its_own(
    plan, tmp_path, monkeypatch, capsys, *, virtual, has_sbd, flags, typed, accepted
):
    path = tmp_path / "controld.toml"
    if has_sbd:
        path.write_text(texts(plan("/dev/used"))[-1])
    script(tmp_path / "systemd-detect-virt", f"exit {int(not virtual)}")
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin")
    engine = EngineUp("demo", 1, (ConfiguredNode(1, "n1", ""),))
    monkeypatch.setattr(conditions, "for_sbd", lambda _: (parse(path.read_text()), engine))
    monkeypatch.setattr(fence_setup_sbd, "_require_programs", lambda: None)
    monkeypatch.setattr(changes, "apply", lambda steps, made, **_: made.extend(steps) or True)
    monkeypatch.setattr("sys.stdin", SimpleNamespace(isatty=lambda: True))
    monkeypatch.setattr("builtins.input", lambda _: typed)
    assert (main(["fence", "setup", "sbd", "--config", str(path), *flags, "/dev/used"]) == 0) == accepted
    assert ("sbd --never-paused /dev/used" in capsys.readouterr().out) == (accepted and virtual and not has_sbd)


def test_a_watchdog_that_another_program_holds_is_reported_with_the_alternatives(plan):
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


def test_the_environment_file_keeps_the_operators_settings():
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


def test_a_disk_that_is_not_directly_shared_is_refused_with_the_alternatives(plan, tmp_path, monkeypatch):
    sysfs = Sysfs(tmp_path, monkeypatch)
    monkeypatch.setattr(shared_disk, "LOCKSPACES", tmp_path / "dlm")
    (tmp_path / "dlm" / "lvm_my-pool").mkdir(parents=True)
    script(tmp_path / "vgs", "echo '  wz--ns:stopped:/dev/sda'; echo '  wz--n-:plain:/dev/sda'")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")

    def device(name, attribute, value, *lower):
        path = sysfs.mapped(name, "LVM-x" if attribute == "dm/name" else "", *lower)
        (sysfs.sys / name / attribute).parent.mkdir(exist_ok=True)
        (sysfs.sys / name / attribute).write_text(value)
        return path

    assert plan(sysfs.disk("sda", "1"))
    assert plan(device("md1", "md/level", "raid0", "sda"))
    assert plan(device("dm-0", "dm/name", "plain-sbd", "sda"))
    for path, why in (
        (device("drbd1", "size", "1", "sda"), "it is a DRBD device"),
        (device("dm-1", "dm/name", "plain-on", "drbd1"), "lies on drbd1, which is a DRBD device"),
        (device("md0", "md/level", "raid1", "sda"), r"md array \(raid1\)"),
        (sysfs.partition("md0"), "md array"),
        (device("dm-2", "dm/name", "plain-m_rimage_0", "sda"), "mirrored logical volume"),
        (device("dm-3", "dm/name", "my--pool-sbd", "sda"), "shared volume group my-pool"),
        (device("dm-4", "dm/name", "stopped-sbd", "sda"), "shared volume group stopped"),
    ):
        with pytest.raises(Failure, match=f"{why}.*power device"):
            plan(path)


@pytest.mark.parametrize(
    ("old", "options"),
    [
        ('SBD_OPTS="-w /dev/watchdog -v"', "-v -n n1"),
        ('SBD_OPTS="-W -T"\nSBD_WATCHDOG=no', "-n n1"),
        ("SBD_OPTS=-WPv -d/dev/sdx -S 1 -ZZ", "-v -n n1"),
        ('SBD_OPTS="-I 5 -s 60"', "-I 5 -s 60 -n n1"),
        ('SBD_OPTS="-I 30"', "-n n1"),
        ('SBD_OPTS="-v -n n1" # mine\nSBD_TIMEOUT_ACTION=reboot # too', "-v -n n1"),
        ('SBD_OPTS="-v \\\n -P"', "-v -n n1"),
        ('SBD_OPTS="-P"\nSBD_OPTS="-v"\nexport SBD_OPTS=-T', "-v -n n1"),
        ("X=1 \\", "-n n1"),
    ],
)
def test_old_options_that_would_override_the_new_settings_are_removed(plan, old, options):
    sbd.ENVIRONMENT.write_text(old)
    new = texts(plan("/dev/used"))[0]
    values = systemd_values(systemd_assignments(new))
    assert (values["SBD_OPTS"].value, values["SBD_DEVICE"].value) == (options, "/dev/used")
    assert not any(each.commented or each.value == "no" for name, each in values.items() if "WATCHDOG" in name)
    assert not list(fence_disks._check_sbd_environment(new, program.Header(10, 20)))
    sbd.ENVIRONMENT.write_text(new)
    assert texts(plan("/dev/used"))[0] == new


def test_a_setting_that_cannot_be_removed_is_reported_with_its_line(plan):
    sbd.ENVIRONMENT.write_text('\nSBD_OPTS="$MINE"\n')
    with pytest.raises(Failure, match=r"line 2: SBD_OPTS: \$MINE is not an option"):
        plan("/dev/used")
    (drop_in := sbd.UNIT.with_name("sbd.service.d")).mkdir()
    (drop_in / "old.conf").write_text("[Service]\nTimeoutSec=300\nExecStart=\n")
    with pytest.raises(Failure, match=r"old\.conf line 3 overrides ExecStart"):
        plan("/dev/used")


@pytest.mark.parametrize(
    ("disk", "header", "why"),
    [("/dev/sdb", (10, 12), "unsafe"), ("/dev/sdb", (2, 5), "unsafe"), ("/dev/dm-0", (5, 10), "when a path fails")],
)
def test_an_unsuitable_header_is_refused_with_the_command_that_recreates_it(plan, monkeypatch, disk, header, why):
    sysfs = Sysfs(sbd.DEV, monkeypatch)
    sysfs.disk("sda", "1")
    sysfs.mapped("dm-0", "mpath-31", "sda")
    monkeypatch.setattr(sbd, "_header_or_blank", lambda _: program.Header(*header))
    with pytest.raises(Failure, match=rf"{why}.*sbd -d {disk} -1 \d+ -4 \d+ create"):
        plan(disk)
    if disk == "/dev/dm-0":
        assert plan(disk, seconds=5)


def test_setup_and_check_use_the_settings_of_the_running_sbd(plan, tmp_path, monkeypatch):
    monkeypatch.setattr(fence_disks, "SBD_ENVIRONMENT", sbd.ENVIRONMENT)
    dump = script(tmp_path / "sbd", "echo 'Timeout (watchdog) : 10'; echo 'Timeout (msgwait) : 20'")
    device = {"agent": "fence_sbd", "options": {"devices": "/dev/used", "sbd_path": str(dump)}}
    fencing = Fencing.model_validate({"kind": "agents", "device": [device]})

    def process(pid, title):
        (program.PROC / pid / "fd").mkdir(parents=True, exist_ok=True)
        (program.PROC / pid / "comm").write_text("sbd\n")
        (program.PROC / pid / "cmdline").write_text(title)

    def both_object(why):
        (line,) = fence_disks.check_fence_disks(fencing, "n1", None)
        assert (line.grade, why in line.what) == ("wrong", True)
        with pytest.raises(Failure, match="systemctl disable sbd"):
            plan("/dev/used")

    process("7", "sbd: watcher: /dev/used - slot: 0")
    (program.PROC / "7" / "fd" / "3").symlink_to("/dev/watchdog")
    (timeout := sbd_settings.WATCHDOGS / "watchdog0" / "timeout").parent.mkdir(parents=True)
    timeout.write_text("60\n")
    both_object("fires after 60 s")
    timeout.write_text("10\n")
    for title, why in (("Pacemaker", "Pacemaker's integration"), ("/dev/more - slot: 0", "also watches /dev/more")):
        process("8", f"sbd: watcher: {title}")
        both_object(why)
    process("8", "sbd: inquisitor")
    sbd.ENVIRONMENT.write_text("SBD_OPTS=-ZZ")
    both_object("line 1: SBD_OPTS: -Z")
    sbd.ENVIRONMENT.write_text("SBD_OPTS=-v")
    assert plan("/dev/used")
    assert not list(fence_disks.check_fence_disks(fencing, "n1", None))


def test_a_missing_disk_gets_the_advice_for_a_diskless_node(tmp_path, monkeypatch):
    monkeypatch.setattr(program, "PROGRAM", "false")
    with pytest.raises(Failure) as refused:
        sbd._header_or_blank(str(tmp_path / "missing"))
    assert str(refused.value).endswith(sbd.IF_DISKLESS_HERE)
