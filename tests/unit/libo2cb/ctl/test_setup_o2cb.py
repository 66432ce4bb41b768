"""The plan of `ocfs2_ctl setup o2cb`, on a directory tree, and what the check says of its result."""

import re
from dataclasses import replace

import pytest

from libo2cb.command.common import Failure
from libo2cb.config import ConfigError, load, parse
from libo2cb.ctl.check.o2cb import check_control_volume
from libo2cb.ctl.check.stacks import check_other_stacks
from libo2cb.ctl.check.volumes import check_volumes
from libo2cb.ctl.setup import o2cb as setup_o2cb
from libo2cb.ctl.setup.changes import Command, FileChange, apply
from libo2cb.ctl.usage.setup_o2cb import DEFAULT_MOUNT_POINT
from libo2cb.daemon import running_stack
from libo2cb.events import Event, log
from libo2cb.kernel.disks.gfs2_superblock import Gfs2Superblock
from libo2cb.kernel.disks.superblock import Superblock
from libo2cb.volumes import fstab
from libo2cb.volumes.mount_units import unit_name
from tests.support.manual import DOCS, ROOT, blocks, rows
from tests.unit.libo2cb.fence.scsi.sysfs import Sysfs

VOLUME = Superblock("AB" * 16, "control", 4096, 4096, 4, "o2cb", "prod", False)
POINT = DEFAULT_MOUNT_POINT


class Machine:
    def __init__(self, root):
        self.root, self.config, self.volume = root, root / "controld.toml", VOLUME
        self.write("controld.toml", (ROOT / "libo2cb/system/config/controld.toml").read_text())
        self.write(
            "etc/lvm/lvm.conf", "global {\n\t# Configuration option global/use_lvmlockd.\n\t# use_lvmlockd = 0\n}\n"
        )
        self.write("usr/sbin/lvmlockd")
        for number in (0, 1):
            for key, value in {"num": number, "local": number, "ipv4_address": "10.0.0.1", "ipv4_port": 7777}.items():
                self.write(f"sys/kernel/config/cluster/prod/node/n{number}/{key}", str(value))

    def write(self, path, text=""):
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text(text)

    def plan(self, point=None):
        return setup_o2cb.plan(self.config, "/dev/sdb", point, self.root)

    def set_up(self, point=None):
        apply([each for each in self.plan(point) if isinstance(each, FileChange)], yes=True)
        return (self.root / "etc/fstab").read_text()


@pytest.fixture
def machine(tmp_path, monkeypatch):
    it = Machine(tmp_path)
    monkeypatch.setattr(setup_o2cb, "read_superblock", lambda _: it.volume)
    return it


def failures(text, volume=POINT):
    seen = {"/dev/sdb": VOLUME, "/dev/vg/db": replace(VOLUME, uuid="CD" * 16, label="db")}
    seen["/dev/sdd"] = Gfs2Superblock("EF" * 16, "prod:web")
    entries = fstab.parse(text)
    options = {"driver": "dlm", "cluster": "prod", "nodes": 2, "shared_groups": ["vg"], "classic_volumes": True}
    lines = [*check_control_volume(entries, volume), *check_volumes(seen, entries, (), **options)]
    return [line.what for line in lines if line.grade == "wrong"]


@pytest.mark.parametrize(
    ("before", "given", "point"),
    [
        ("/dev/sda / ext4 defaults 0 1", None, str(POINT)),
        ("", "/srv/my control", "/srv/my control"),
        ("# heartbeat\r\nLABEL=control\t/hb\tocfs2\tnoauto,_netdev\t0 0\r\n", None, "/hb"),
        ("/dev/sdb /hb ocfs2\n", None, "/hb"),
    ],
)
def test_the_result_passes_the_check_and_a_second_run_changes_no_file(machine, before, given, point):
    machine.write("etc/fstab", before)
    text = machine.set_up(given and type(POINT)(given))
    assert str(load(machine.config).engine.volume) == point
    assert text.count("barrier=1") == 1
    assert failures(text, load(machine.config).engine.volume) == []
    assert "\n\tuse_lvmlockd = 1\n" in (machine.root / "etc/lvm/lvm.conf").read_text()
    machine.config.write_text(machine.config.read_text() + "[timeouts]\ngrace = 300\n")
    assert all(isinstance(each, Command) or each.text == each.old_text for each in machine.plan())


def test_the_manual_shows_the_file_that_is_written_and_options_that_pass(machine):
    text = machine.set_up()
    assert load(machine.config) == parse(dict(blocks(DOCS / "o2cb.md"))["toml o2cb"])
    options = {row[0]: row[-1].strip("`") for row in rows((DOCS / "o2cb.md").read_text())}
    assert options["The control volume"] in text
    text += f"/dev/sdd /web gfs2 {options['GFS2 on a plain disk']}\n"
    assert failures(text + f"/dev/vg/db /db ocfs2 {options['Either, on a shared logical volume']}") == []
    assert "would not wait for volume group vg" in failures(text + "/dev/vg/db /db ocfs2 _netdev")[0]


@pytest.mark.parametrize(
    ("options", "found"),
    [
        (None, "does not mount"),
        ("_netdev", "for as long as"),
        ("x-systemd.requires=ocfs2-cluster.service", "wait for it"),
    ],
)
def test_a_control_volume_that_would_not_be_mounted_at_boot_fails_the_check(options, found):
    [what] = failures(f"/dev/sdb {POINT} ocfs2 {options}" if options else "")
    assert found in what


def test_a_mount_unit_that_would_override_the_line_is_named(machine):
    machine.write(f"etc/systemd/system/{unit_name(str(POINT))}", "[Mount]\nWhat=/dev/other")
    with pytest.raises(Failure, match="remove that unit"):
        machine.plan()


def test_the_o2cb_service_is_required_and_does_not_conflict(machine):
    assert "is not enabled" in check_other_stacks("dlm", machine.root, classic_volumes=True)[0].what
    machine.write("etc/default/o2cb", "O2CB_ENABLED=true")
    machine.write("etc/rc2.d/S01o2cb")
    assert not [line for line in check_other_stacks("dlm", machine.root, classic_volumes=True) if "o2cb" in line.what]


@pytest.mark.parametrize(
    ("volume", "text", "error"),
    [
        (replace(VOLUME, stack="cman"), "", "not a volume of the O2CB cluster prod"),
        (replace(VOLUME, cluster="other"), "", "not a volume of the O2CB cluster prod"),
        (replace(VOLUME, slots=1), "", "tunefs.ocfs2 -N 2"),
        (VOLUME, f"/dev/sdx {POINT} ext4 defaults", "line 1 mounts /dev/sdx"),
    ],
)
def test_an_unsuitable_volume_or_fstab_is_refused(machine, volume, text, error):
    machine.volume = volume
    machine.write("etc/fstab", text)
    with pytest.raises(Failure, match=re.escape(error)):
        machine.plan()


def test_an_offline_cluster_is_refused(machine):
    machine.write("sys/kernel/config/cluster/prod/node/n1/local", "0")
    with pytest.raises(Failure, match="O2CB is not online"):
        machine.plan()


def test_a_cluster_of_the_classic_driver_is_refused(machine, monkeypatch):
    """Its nodes would be removed from the kernel when the daemon that created them stops."""
    monkeypatch.setattr(running_stack, "_path", lambda _: machine.root / "record")
    running_stack.follow(parse('engine.kind = "corosync"\nkernel.driver = "classic"'), log(Event.CLUSTER_MADE))
    with pytest.raises(Failure, match="with the driver classic"):
        machine.plan()


TREE = "sys/kernel/config/cluster/prod"


@pytest.mark.parametrize(
    ("path", "text"),
    [(f"{TREE}/heartbeat/dead_threshold", "61\n"), ("etc/default/o2cb", "export O2CB_HEARTBEAT_THRESHOLD=61 # mpath")],
)
def test_the_grace_time_exceeds_the_current_and_the_configured_o2cb_timeouts(machine, path, text):
    machine.write(path, text)
    machine.set_up()
    assert load(machine.config).timeouts.grace > 304
    machine.config.write_text(re.sub(r"grace = \d+", "grace = 300", machine.config.read_text()))
    with pytest.raises(Failure, match=r"line \d+: .* 304 s.*write grace = 420"):
        machine.plan()


def test_a_volume_of_the_other_heartbeat_mode_and_a_port_in_use_are_refused(machine):
    machine.write(f"{TREE}/heartbeat/mode", "global\n")
    with pytest.raises(Failure, match=r"made for local heartbeat.*--update-cluster-stack /dev/sdb"):
        machine.plan()
    machine.volume = replace(VOLUME, global_heartbeat=True)
    assert machine.plan()
    machine.write(f"{TREE}/node/n0/ipv4_port", "21064")
    with pytest.raises(Failure, match="O2CB uses port 21064"):
        machine.plan()


def test_a_heartbeat_on_drbd_is_refused(machine, tmp_path, monkeypatch):
    Sysfs(tmp_path, monkeypatch).mapped("drbd0", "")
    machine.volume = replace(VOLUME, global_heartbeat=True)
    machine.write(f"{TREE}/heartbeat/mode", "global\n")
    machine.write(f"{TREE}/heartbeat/AB/dev", "drbd0\n")
    with pytest.raises(Failure, match=r"/dev/drbd0 cannot carry the heartbeat.*DRBD"):
        machine.plan()


def test_every_setting_that_turns_lvmlockd_off_is_changed(machine):
    machine.write("etc/lvm/lvm.conf", f"global {{\nuse_lvmlockd = 1\n{' ' * 500_000}\nuse_lvmlockd=0\n}}\n")
    machine.write("etc/lvm/lvmlocal.conf", "global { use_lvmlockd = 0 }\n")
    machine.set_up()
    assert not any("0" in (machine.root / f"etc/lvm/{name}.conf").read_text() for name in ("lvm", "lvmlocal"))


@pytest.mark.parametrize("path", ["etc/fstab", "etc/lvm/lvm.conf", "etc/default/o2cb"])
@pytest.mark.parametrize("content", [b" " * (2 << 20), "a=1".encode("utf-16")[:-1]], ids=["large", "cut"])
def test_an_unreadable_file_is_reported_by_name(machine, path, content):
    machine.write(path)
    (machine.root / path).write_bytes(content)
    with pytest.raises((Failure, ConfigError), match=path):
        machine.plan()
