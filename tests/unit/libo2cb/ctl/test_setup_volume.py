"""`ocfs2_ctl setup volume` on a loop device, with the real mkfs.ocfs2 and wipefs.

The cluster, its lock and systemd are stand-ins. tests/real/vm/rows has the real ones.
"""

import errno
import gzip
import io
import json
import os
import shutil
import signal
import stat
import subprocess
import uuid
import zlib
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from libo2cb.command import common
from libo2cb.config import load
from libo2cb.ctl import setup_volume
from libo2cb.ctl.__main__ import main
from libo2cb.ctl.check.barriers import check_barriers
from libo2cb.ctl.check.errors_panic import check_errors_panic
from libo2cb.ctl.check.san_login import check_san_login
from libo2cb.ctl.check.volumes import check_volumes
from libo2cb.ctl.setup import (
    changes,
    conditions,
    disk,
    guard,
    held_mount,
    locate,
    mkfs,
    outcome,
    proxmox,
    volume,
)
from libo2cb.ctl.setup.config_edit import with_fencing_key
from libo2cb.engine.port import ConfiguredNode, EngineUp
from libo2cb.kernel import safe_writes
from libo2cb.kernel.disks import block
from libo2cb.kernel.disks.superblock import Superblock, read_superblock
from libo2cb.status.check_line import CheckLine, Grade
from libo2cb.status.facts import Facts, NoAnswer
from libo2cb.status.schema import ListedNode, RefusedJoin
from libo2cb.volumes import fstab, table
from libo2cb.volumes.mistakes import ordering_mistakes
from libo2cb.volumes.mount_units import unit_name
from libo2cb.volumes.write_cache import status_notes
from tests.real.fence.agents import script
from tests.support.manual import ROOT, snippets
from tests.unit import samples

SIZE = 64 << 20
NODES = tuple(ConfiguredNode(n, f"n{n}", f"10.0.0.{n}") for n in (1, 2, 3))
ROOT_LINE = "# my disks\n/dev/root / ext4 defaults 0 1"
RESERVATIONS = """\
[engine]
kind = "corosync"
[kernel]
driver = "dlm"
[fencing]
kind = "agents"
[[fencing.device]]
node = "*"
agent = "fence_scsi"
options = { devices = "/dev/another" }
"""
CHECK_NODE, VERIFY = conditions._require_boot_mounts, outcome.verify


class Terminal(io.StringIO):
    def isatty(self):
        return True


class Machine:
    def __init__(self, home, device, capsys):
        self.home, self.device, self._capsys = home, device, capsys
        self.image, self.fstab, self.point = home / "image", home / "fstab", home / "vm"
        self.sysfs = home / "sys" / "loop"
        self.config = Path(shutil.copy(ROOT / "libo2cb/system/config/controld.toml", home))
        self.facts = samples.healthy()
        self.node = volume.Node("prod", len(NODES), "", {})
        self.on_lock = lambda: None
        self.peers = {}

    def run(self, *words):
        """The exit code and the output. `words` may end with another device and mount point."""
        operands = () if words and not str(words[-1]).startswith("-") else (self.device, self.point)
        config = ("--config", self.config)
        code = main(["setup", "volume", *map(str, (*config, *words, *operands))])
        return code, "".join(self._capsys.readouterr())

    def refuses(self, *words):
        """Return the message of a refusal, and assert that nothing was changed."""
        before = self.content(), self.fstab.read_text()
        code, output = self.run("--yes", *words)
        assert code == 1, output
        assert (self.content(), self.fstab.read_text()) == before
        assert self.calls() == []
        return output

    def content(self):
        """A checksum for each MiB of the image that is not a hole. Reading the holes would take most of the time."""
        sums, offset = {}, 0
        with self.image.open("rb", buffering=0) as file:
            while True:
                try:
                    offset = os.lseek(file.fileno(), offset, os.SEEK_DATA)
                except OSError as error:
                    if error.errno != errno.ENXIO:  # which says that only a hole is left
                        raise
                    return sums
                sums[offset] = zlib.crc32(file.read(1 << 20))
                offset = file.tell()

    def calls(self):
        calls = self.home / "calls"
        return calls.read_text().splitlines() if calls.exists() else []

    def write(self, data, offset=0):
        """Write as another node would, bypassing the page cache of the device."""
        with self.image.open("r+b") as file:
            file.seek(offset)
            file.write(data)

    def make(self, *command):
        subprocess.run([*command, self.image], check=True, capture_output=True, stdin=subprocess.DEVNULL)

    def attributes(self, **values):
        for name, value in values.items():
            file = self.sysfs / name.replace("__", "/")
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(f"{value}\n")

    def module_says(self, answer):
        for fstype in safe_writes.RISKS:
            file = safe_writes.directory(fstype) / "parameters/working"
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(f"{answer}\n")

    def line(self):
        return fstab.parse(self.fstab.read_text())[-1]


def ocfs2(stack="cman", cluster="prod"):
    return "mkfs.ocfs2", "-L", "old", "-N", "2", f"--cluster-stack={stack}", f"--cluster-name={cluster}"


@pytest.fixture
def machine(tmp_path, monkeypatch, capsys):
    (tmp_path / "image").touch()
    os.truncate(tmp_path / "image", SIZE)
    if os.geteuid() or not shutil.which("mkfs.ocfs2"):
        pytest.skip("needs root, and Debian's ocfs2-tools")
    loop = subprocess.run(["losetup", "-f", "--show", tmp_path / "image"], check=False, capture_output=True, text=True)
    if loop.returncode:
        pytest.skip(f"no loop device here: {loop.stderr}")
    made = Machine(tmp_path, loop.stdout.strip(), capsys)
    try:
        equip(made, monkeypatch)
        yield made
    finally:
        subprocess.run(["losetup", "-d", made.device], check=True)


def equip(machine, monkeypatch):
    home, number = machine.home, Path(machine.device).stat().st_rdev
    machine.fstab.write_text(ROOT_LINE)
    machine.attributes(size=SIZE // 512, dev="7:0")
    for name in ("bin", "numbers"):
        (home / name).mkdir()
    (home / "numbers" / f"{os.major(number)}:{os.minor(number)}").symlink_to(machine.sysfs)
    for name in ("systemctl", "udevadm", "lvchange"):
        (home / "bin" / name).write_text(f'#!/bin/sh\necho {name} "$@" >>{home}/calls\n')
        (home / "bin" / name).chmod(0o755)

    @contextmanager
    def lock(*_):
        machine.on_lock()
        yield 0

    async def ask_engine(_):
        return EngineUp("prod", 1, NODES), None

    async def peer_settings(*_):
        return machine.peers

    monkeypatch.setenv("PATH", f"{home}/bin:{os.environ['PATH']}")
    monkeypatch.setattr(block, "BY_NUMBER", home / "numbers")
    monkeypatch.setattr(block, "UDEV_DATA", home)
    monkeypatch.setattr(safe_writes, "ROOT", home)
    machine.module_says("Y")
    monkeypatch.setattr(table, "FSTAB", machine.fstab)
    monkeypatch.setattr(table, "UNITS_ROOT", home)
    monkeypatch.setattr(outcome, "verify", lambda _: None)
    monkeypatch.setattr(locate.volumes, "block_devices", lambda: [machine.device])
    monkeypatch.setattr(locate.Storage, "logical_volumes", ())
    monkeypatch.setattr(setup_volume, "peer_settings", peer_settings)
    monkeypatch.setattr(proxmox, "PVESM", home / "pvesm")
    monkeypatch.setattr(guard, "exclusive_lock", lock)
    monkeypatch.setattr(common, "facts", lambda *_: machine.facts)
    monkeypatch.setattr(conditions, "_require_boot_mounts", lambda *_: None)
    monkeypatch.setattr(conditions, "ask_engine", ask_engine)
    monkeypatch.setattr(setup_volume, "_this_node", lambda *_: machine.node)
    monkeypatch.setattr(setup_volume, "shared_volume_groups", lambda: machine.node.shared_groups)
    monkeypatch.setattr(setup_volume, "check", lambda *_, **__: 0)


def test_ocfs2_is_refused_without_a_working_module_unless_that_is_waived(machine):
    def key_after(*flags):
        code, output = machine.run("--yes", "--format", *flags)
        assert code == 0, output
        return load(machine.config).kernel.safe_writes

    machine.module_says("N")
    refusal = machine.refuses("--format")
    assert ("probes are switched off" in refusal, "add --without-safe-writes" in refusal) == (True, True)
    assert "safe_writes" not in machine.config.read_text()
    assert [key_after("--without-safe-writes"), key_after()] == [False, False]
    machine.module_says("Y")
    assert [key_after(), key_after("--without-safe-writes"), key_after()] == [True, False, True]
    machine.module_says("N")
    assert machine.run("--yes")[0] == 1


def test_gfs2_needs_its_own_module(machine):
    machine.module_says("N")
    gfs2_on(machine, "LVM", "write through")
    assert "the module gfs2_safe_writes is loaded, but" in machine.refuses()


def test_a_read_only_line_needs_no_module(machine):
    machine.module_says("N")
    machine.make(*ocfs2())
    machine.fstab.write_text(f"{machine.device} {machine.point} ocfs2 ro\n")
    code, output = machine.run("--yes")
    assert (code, "safe_writes" in machine.config.read_text()) == (0, False), output


def gfs2_on(machine, kind, *caches):
    """Make the disk a device of device-mapper over disks with these write caches."""
    machine.write(gzip.decompress((ROOT / "tests/data/gfs2-superblock.gz").read_bytes()))
    paths = {f"slaves__sd{number}__queue__write_cache": cache for number, cache in enumerate(caches)}
    machine.attributes(dm__uuid=f"{kind}-36001405", **paths)


@pytest.mark.parametrize(
    ("kind", "second_cache", "added", "with_barriers", "without"),
    [
        ("mpath", "write through", True, ["turn barriers"], []),
        ("mpath", "write back", False, ["make sure"], ["unless that"]),
        ("mpath", "", False, ["make sure"], ["unless that"]),
        ("LVM", "write through", True, ["turn barriers"], []),
        ("LVM", "write back", False, ["make sure"], ["unless that"]),
    ],
)
def test_barriers_are_turned_off_only_without_a_volatile_cache(
    machine, *, kind, second_cache, added, with_barriers, without
):
    def advice(*options):
        lines = check_barriers([replace(machine.line(), source=machine.device, options=options)])
        return [" ".join(line.do.split()[:2]) for line in lines]

    gfs2_on(machine, kind, "write through", second_cache)
    code, output = machine.run("--yes")
    assert (code, "barrier" in machine.line().options, "in spite of its name" in output) == (0, added, added), output
    assert (advice("rw"), advice("rw", "nobarrier"), advice("ro")) == (with_barriers, without, [])
    mounts = [replace(machine.line(), source=machine.device, options=it) for it in (("rw", "nobarrier"), ("rw",))]
    assert [any(status_notes([mount])) for mount in mounts] == [bool(without), False]


@pytest.mark.parametrize("flags", [(), ("--cache-is-volatile",)])
def test_gfs2_is_not_created_on_a_volatile_cache(machine, flags):
    (machine.home / "bin/mkfs.gfs2").symlink_to("/bin/true")
    machine.attributes(queue__write_cache="write back")
    assert "add --cache-survives" in machine.refuses("--format", "--type=gfs2", *flags)
    assert load(machine.config).fencing.cache_survives is None
    code, output = machine.run("--dry-run", "--format", "--type=gfs2", "--cache-survives")
    assert (code, "mkfs.gfs2" in output, "+ cache_survives = true" in output) == (0, True, True), output


def test_a_cache_that_survives_lets_gfs2_turn_its_barriers_off(machine):
    gfs2_on(machine, "LVM", "write back")
    code, output = machine.run("--yes", "--cache-survives")
    assert (code, "barrier" in machine.line().options, "setup volume --cache-survives" in output) == (0, True, True)
    assert not list(check_barriers([replace(machine.line(), options=("nobarrier",))], cache_survives=True))


@pytest.mark.parametrize(
    ("kind", "line", "flags", "recorded"),
    [
        ("mpath", "", (), False),
        ("mpath", "", ("--cache-survives",), True),
        ("mpath", "/dev/other /srv/other ocfs2 defaults", (), False),
        ("LVM", "", (), None),
        ("LVM", "", ("--cache-survives",), None),
    ],
)
def test_the_answer_on_the_cache_is_recorded_where_it_changes_something(machine, kind, line, flags, recorded):
    machine.make(*ocfs2())
    machine.attributes(dm__uuid=f"{kind}-36001405", queue__write_cache="write back")
    machine.fstab.write_text(f"{ROOT_LINE}\n{line}\n")
    for words in (flags, ()):
        code, output = machine.run("--yes", *words)
        assert (code, load(machine.config).fencing.cache_survives) == (0, recorded), output


def test_a_yes_for_another_disk_does_not_turn_barriers_off(machine):
    gfs2_on(machine, "LVM", "write back")
    machine.config.write_text(with_fencing_key(machine.config.read_text(), "cache_survives", True))
    assert "another array" in machine.refuses()
    code, output = machine.run("--yes", "--cache-is-volatile")
    assert (code, "barrier" in machine.line().options) == (0, False), output
    assert load(machine.config).fencing.cache_survives is False


@pytest.mark.parametrize("is_mounted", [True, False])
def test_a_repeated_setup_suggests_neither_the_drill_nor_the_other_nodes(machine, is_mounted):
    machine.make(*ocfs2())
    machine.attributes(dm__uuid="mpath-36001405", queue__write_cache="write back")
    assert "On every other node" in machine.run("--yes")[1]
    machine.node = replace(machine.node, mounts={str(machine.point): machine.device} if is_mounted else {})
    code, output = machine.run("--yes", "--cache-survives")
    assert (code, load(machine.config).fencing.cache_survives) == (0, True), output
    assert ("On every other node" in output, "Then " in output) == (False, False)


@pytest.mark.parametrize(("layers", "added"), [("", True), ("slaves__drbd0__slaves__sda__", False)])
def test_barriers_are_turned_off_on_a_plain_disk_but_not_on_drbd(machine, layers, added):
    machine.write(gzip.decompress((ROOT / "tests/data/gfs2-superblock.gz").read_bytes()))
    machine.attributes(**{f"{layers}queue__write_cache": "write through"})
    code, output = machine.run("--yes")
    assert (code, "barrier" in machine.line().options) == (0, added), output
    mounts = [replace(machine.line(), source=machine.device, options=(it,)) for it in ("rw", "nobarrier")]
    advice = " ".join(f"{line.what} {line.do}" for line in check_barriers(mounts))
    assert ("array" in advice, "DRBD" in advice, any(status_notes(mounts))) == (False, not added, False)


@pytest.mark.parametrize(
    ("in_fstab", "mounted", "flags", "remounts"),
    [
        ("noatime", "rw", (), ["remount,barrier"]),
        ("noatime", "nobarrier", (), []),
        ("nobarrier", "rw", (), []),
        ("barrier", "nobarrier", ("--errors-panic",), ["remount,errors=panic,barrier"]),
    ],
)
def test_a_remount_turns_barriers_off_and_never_on(machine, monkeypatch, *, in_fstab, mounted, flags, remounts):
    gfs2_on(machine, "mpath", "write through")
    machine.fstab.write_text(f"{machine.device} {machine.point} gfs2 {in_fstab} 0 0\n")
    machine.node = replace(machine.node, mounts={str(machine.point): machine.device})
    monkeypatch.setattr(table, "MOUNTS", machine.home / "mounts")
    table.MOUNTS.write_text(f"{machine.device} {machine.point} gfs2 {mounted} 0 0\n")
    script(machine.home / "bin/mount", f'echo "$4" >>{machine.home}/calls')
    assert machine.run(*flags, "--yes")[0] == 0
    assert [call for call in machine.calls() if call.startswith("remount")] == remounts
    assert ("barrier" in machine.line().options) == (in_fstab != "nobarrier")


@pytest.mark.parametrize("flags", [(), ("--small-files",)])
def test_a_new_ocfs2_volume_has_barriers_and_no_append_dio(machine, flags):
    code, output = machine.run("--yes", "--format", *flags)
    assert (code, machine.line().values("barrier"), read_superblock(machine.image).append_dio) == (0, ["1"], False)
    assert "images.md" not in output


@pytest.mark.parametrize(("in_fstab", "values"), [("noatime", ["1"]), ("barrier=1", ["1"]), ("barrier=0", ["0"])])
def test_a_mounted_ocfs2_volume_gets_barriers_only_in_fstab(machine, monkeypatch, in_fstab, values):
    machine.make(*ocfs2())
    machine.fstab.write_text(f"{machine.device} {machine.point} ocfs2 {in_fstab} 0 0\n")
    machine.node = replace(machine.node, mounts={str(machine.point): machine.device})
    monkeypatch.setattr(table, "MOUNTS", machine.home / "mounts")
    table.MOUNTS.write_text(f"{machine.device} {machine.point} ocfs2 rw 0 0\n")
    code, output = machine.run("--yes")
    assert (code, machine.line().values("barrier")) == (0, values), output
    assert machine.calls() == ["systemctl daemon-reload", "systemctl start ocfs2-seal.service"]
    assert "Nothing needs to change" in machine.run("--yes")[1]


def test_a_mount_unit_without_barriers_is_left_alone(machine):
    machine.make(*ocfs2())
    unit = machine.home / "etc/systemd/system" / unit_name(str(machine.point))
    unit.parent.mkdir(parents=True)
    order = f"Requires={fstab.CLUSTER_UNIT}\nAfter={fstab.CLUSTER_UNIT}"
    unit.write_text(f"[Unit]\n{order}\n[Mount]\nWhat={machine.device}\nType=ocfs2\nOptions=_netdev\n")
    code, output = machine.run("--yes")
    assert (code, machine.fstab.read_text()) == (0, ROOT_LINE), output


@pytest.mark.parametrize(
    ("cache", "options", "noted"),
    [("write back", "rw", 1), ("write back", "rw,barrier=1", 0), ("write back", "ro", 0), ("write through", "rw", 0)],
)
def test_check_names_ocfs2_without_barriers_on_a_volatile_cache(machine, cache, options, noted):
    machine.attributes(queue__write_cache=cache)
    lines = check_barriers(fstab.parse(f"{machine.device} /srv/vm ocfs2 {options} 0 0"))
    assert [(line.grade, "barrier=1" in line.do) for line in lines] == ([(Grade.NOTE, True)] if noted else [])


@pytest.mark.parametrize(
    ("fstype", "reserves", "errors"), [("gfs2", True, ["panic"]), ("gfs2", False, []), ("ocfs2", True, [])]
)
def test_a_new_gfs2_line_has_errors_panic_if_a_fence_leaves_the_node_running(machine, fstype, reserves, errors):
    if fstype == "gfs2":
        machine.write(gzip.decompress((ROOT / "tests/data/gfs2-superblock.gz").read_bytes()))
    else:
        machine.make(*ocfs2())
    config = machine.home / "reservations.toml"
    config.write_text(RESERVATIONS.replace("/dev/another", machine.device))
    flags = ("--config", config) if reserves else ()
    code, output = machine.run(*flags, "--yes")
    assert (code, machine.line().values("errors"), "if the whole array fails" in output) == (0, errors, bool(errors))


def test_an_existing_line_is_offered_errors_panic_with_its_price_and_gets_it_only_on_request(machine, monkeypatch):
    assert "only for GFS2" in machine.refuses("--format", "--errors-panic")
    machine.write(gzip.decompress((ROOT / "tests/data/gfs2-superblock.gz").read_bytes()))
    assert "--errors-panic" not in machine.run("--yes")[1], "this fence refuses no writes"
    config = machine.home / "reservations.toml"
    config.write_text(RESERVATIONS.replace("/dev/another", machine.device))
    fencing = load(config).fencing
    code, output = machine.run("--config", config, "--yes")
    assert (code, machine.line().values("errors")) == (0, []), output
    assert "with --errors-panic. The price: if the whole array fails" in output
    assert [line.grade for line in check_errors_panic(fencing, [machine.line()])] == [Grade.NOTE]

    machine.fstab.write_text(machine.fstab.read_text().replace("nofail", "nofail,errors=withdraw"))
    machine.node = replace(machine.node, mounts={str(machine.point): machine.device})
    monkeypatch.setattr(table, "MOUNTS", machine.fstab)
    script(machine.home / "bin/mount", f'echo mount "$@" >>{machine.home}/calls')
    assert "ocfs2_ctl setup volume --errors-panic " in machine.run("--errors-panic", "--yes")[1]
    assert machine.line().values("errors") == ["panic"]
    assert machine.calls()[-1].endswith(f"remount,errors=panic {machine.point}")
    assert list(check_errors_panic(fencing, [machine.line()])) == []
    assert "Nothing needs to change" in machine.run("--errors-panic")[1]


def test_a_blank_disk_is_formatted_and_mounted_and_the_command_can_be_repeated(machine, monkeypatch):
    monkeypatch.setattr("sys.stdin", Terminal("y\n"))
    code, output = machine.run("--format")
    assert code == 0, output
    assert f"Format {machine.device} (64 MiB), and make the other changes? [y/N]" in output
    assert "ocfs2_ctl fence now NODE" in output
    made = read_superblock(machine.image)
    assert (made.label, made.stack, made.cluster, made.slots) == ("vm", "cman", "prod", 5)
    assert machine.fstab.read_text().startswith(f"{ROOT_LINE}\nUUID={uuid.UUID(made.uuid)} {machine.point} ocfs2 ")
    lines = check_volumes({machine.device: made}, [machine.line()], [], driver="dlm", cluster="prod", nodes=3)
    assert Grade.WRONG not in [line.grade for line in lines]
    assert (machine.calls()[0], machine.calls()[-1]) == ("systemctl daemon-reload", f"systemctl start {machine.point}")

    other_name = machine.home / "second device file"
    os.mknod(other_name, stat.S_IFBLK, Path(machine.device).stat().st_rdev)
    machine.node = replace(machine.node, mounts={str(machine.point): str(other_name)})
    code, output = machine.run("--format")
    assert (code, read_superblock(machine.image).uuid) == (0, made.uuid)
    assert "Nothing needs to change" in output


@pytest.mark.parametrize(("option", "typed", "code"), [((), "n\n", 1), ((), "\n", 1), (("--dry-run",), "y\n", 0)])
def test_nothing_is_formatted_without_a_confirmation(machine, monkeypatch, option, typed, code):
    monkeypatch.setattr("sys.stdin", Terminal(typed))
    assert machine.run("--format", *option)[0] == code
    assert (machine.image.read_bytes().count(0), machine.fstab.read_text(), machine.calls()) == (SIZE, ROOT_LINE, [])


def test_a_blank_disk_is_not_formatted_without_the_option(machine):
    assert "add --format on one node" in machine.refuses()


@pytest.mark.parametrize(
    ("command", "message"),
    [
        (("mkswap",), "the signature of swap"),
        (ocfs2(), "leave out --format"),
        (ocfs2("o2cb"), "cluster stack o2cb. It is left as it is; to take it over, see /usr/share/doc/"),
        (ocfs2(cluster="test"), "of the cluster test, and this is prod"),
        (("mkfs.ocfs2", "-M", "local"), "for a single node"),
    ],
)
def test_a_disk_with_a_signature_is_not_formatted(machine, command, message):
    machine.make(*command)
    assert message in machine.refuses("--format")


def test_a_volume_of_another_stack_is_not_mounted(machine):
    machine.make(*ocfs2("pcmk"))
    machine.node = replace(machine.node, stack="cman")
    assert "migration.md" in machine.refuses()


@pytest.mark.parametrize(("offset", "end"), [(0, "start"), (disk.EDGE_BYTES - 1, "start"), (SIZE - 1, "end")])
def test_a_disk_with_data_and_no_signature_is_not_formatted(machine, offset, end):
    machine.write(b"x", offset)
    assert f"it has data at its {end}" in machine.refuses("--format")


@pytest.mark.parametrize(
    ("attributes", "message"),
    [
        ({"holders__md0__size": 1}, "is in use by /dev/md0"),
        (
            {"holders__dm1__dm__uuid": "mpath-3600", "holders__dm1__dm__name": "mpatha"},
            "one path of the multipath device /dev/mapper/mpatha",
        ),
        ({"ro": 1}, "read-only"),
        ({"size": 8192}, "at least 64 MiB"),
    ],
)
def test_an_unsuitable_device_is_not_formatted(machine, attributes, message):
    machine.attributes(**attributes)
    assert message in machine.refuses("--format")


@pytest.mark.parametrize("evidence", ["udev", "wwid"])
def test_a_path_that_multipathd_has_not_taken_yet_is_not_formatted(machine, evidence):
    if evidence == "udev":
        (machine.home / "b7:0").write_text("E:ID_BUS=scsi\nE:DM_MULTIPATH_DEVICE_PATH=1\n")
    else:
        machine.attributes(device__wwid="naa.600", twin__device__wwid="naa.600")
        (machine.home / "numbers" / "8:16").symlink_to(machine.sysfs / "twin")
    assert "one of several paths" in machine.refuses("--format")


def test_a_disk_that_is_open_exclusively_is_not_formatted(machine):
    with os.fdopen(os.open(machine.device, os.O_RDONLY | os.O_EXCL)):
        assert "otherwise in use" in machine.refuses("--format")


def test_a_file_and_a_missing_device_are_refused(machine):
    assert "not a block device" in machine.refuses("--format", machine.image, machine.point)
    assert "check its name" in machine.refuses("--format", "/dev/no-vg/vm", machine.point)


def test_nothing_is_formatted_without_the_cluster_lock(machine):
    def fail():
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    machine.on_lock = fail
    assert "status" in machine.refuses("--format")


@pytest.mark.parametrize(
    ("label", "flags", "accepted"),
    [("vm", (), True), ("vm_ab12", (), True), ("vm_2024", (), False), ("vm", ("--type", "gfs2"), False)],
)
def test_format_accepts_only_the_volume_that_it_would_have_made(machine, label, flags, accepted):
    machine.make(*ocfs2(), "-L", label, "-U", "ab12" * 8)
    code, output = machine.run("--yes", *flags, "--format")
    assert (code == 0, "leave out --format" not in output, bool(machine.calls())) == (accepted,) * 3, output
    assert read_superblock(machine.image).uuid == "AB12" * 8


def test_a_gfs2_volume_is_recognised_by_its_shortened_name():
    new = mkfs.NewVolume("gfs2", Path("/srv/a very long name"), "prod", "", 2, small_files=False, identity=uuid.uuid4())
    made = new.superblock
    assert made.label in mkfs.labels("gfs2", new.mount_point, "prod", made.uuid)
    assert made.label not in mkfs.labels("gfs2", Path("/srv/other"), "prod", made.uuid)


class Formatter:
    """Another node, which holds the lock for three of this node's pauses."""

    def __init__(self, machine, monkeypatch):
        self.machine, self.idle, self.pauses = machine, machine.facts, 0
        monkeypatch.setattr(guard.time, "sleep", self.pause)

    def begin(self):
        group = self.idle.groups[0].model_copy(update={"fs": guard.LOCKSPACE})
        self.machine.facts = replace(self.idle, ocfs2=self.idle.ocfs2.model_copy(update={"groups": (group,)}))
        self.machine.on_lock = self.begin
        raise BlockingIOError

    def pause(self, seconds):
        self.pauses += seconds == guard.POLL_SECONDS
        if self.pauses == 3 and self.machine.facts is not self.idle:
            assert self.machine.calls() == [], "the format is not finished"
            self.machine.write(bytes(1 << 20))
            self.machine.make(*ocfs2(), "-L", "vm", "-U", "ab12" * 8)
            self.machine.facts, self.machine.on_lock = self.idle, lambda: None


@pytest.mark.parametrize("state", ["not begun", "blank", "half written", "has a superblock"])
def test_a_node_waits_for_another_ones_format_and_mounts_that_volume(machine, monkeypatch, state):
    other = Formatter(machine, monkeypatch)
    machine.on_lock = other.begin
    if state != "not begun":
        with pytest.raises(BlockingIOError):
            other.begin()
    if state == "half written":
        machine.write(b"theirs", 4096)
    if state == "has a superblock":
        machine.make(*ocfs2(), "-L", "vm")
    code, output = machine.run("--yes", "--format")
    assert (code, other.pauses, "Waiting for" in output) == (0, 3, True), output
    assert machine.line().source == f"UUID={uuid.UUID('ab12' * 8)}"


def test_a_format_that_ends_just_before_the_lock_is_granted_is_accepted(machine):
    machine.on_lock = lambda: machine.make(*ocfs2(), "-L", "vm", "-U", "ab12" * 8)
    assert machine.run("--yes", "--format")[0] == 0
    assert machine.line().source == f"UUID={uuid.UUID('ab12' * 8)}"


def test_the_wait_ends_at_a_signal_and_does_not_begin_for_a_killed_formatter(machine, monkeypatch):
    def interrupt():
        signal.raise_signal(signal.SIGINT)
        survived.append(True)
        raise BlockingIOError

    with pytest.raises(BlockingIOError):
        Formatter(machine, monkeypatch).begin()
    machine.on_lock, survived = interrupt, []
    handler = signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job ignores it
    try:
        assert "interrupted" in machine.refuses("--format")
    finally:
        signal.signal(signal.SIGINT, handler)
    assert survived, "it must leave the lockspace first"
    machine.on_lock = lambda: None
    assert machine.run("--yes", "--format")[0] == 0


def test_json_says_whether_anything_changes(machine, monkeypatch):
    def result(*words):
        code, output = machine.run("--json", *words)
        found, _ = json.JSONDecoder().raw_decode(output)  # stdout comes first
        assert found["exit"] == code
        return found

    refused = result("--yes")
    assert (refused["exit"], refused["changed"], "add --format" in refused["error"]) == (1, False, True)
    planned = result("--format", "--dry-run")
    assert (planned["changed"], planned["dry_run"], machine.calls()) == (True, True, [])
    done = result("--format", "--yes")
    assert (done["changed"], done["error"], done["changes"][0]["command"][0]) == (True, None, "mkfs.ocfs2")
    assert {"file": str(machine.fstab), "command": None} in done["changes"]
    machine.node = replace(machine.node, mounts={str(machine.point): machine.device})
    assert [result("--format", how)["changed"] for how in ("--yes", "--dry-run")] == [False, False]
    monkeypatch.setattr("sys.stdin", Terminal(""))
    assert "On every other node" not in machine.run()[1]


@pytest.mark.parametrize(
    ("attribute", "value", "state", "enables"),
    [
        ("..__iscsi_session__session1__targetname", "iqn", "disabled", True),
        ("..__iscsi_session__session1__targetname", "iqn", "masked", False),
        ("..__iscsi_session__session1__targetname", "iqn", "enabled", False),
        ("device__transport", "tcp", "enabled-runtime", True),
        ("device__nvme1__transport", "tcp", "disabled", True),
        ("device__transport", "pcie", "disabled", False),
    ],
)
def test_san_login_is_enabled_where_the_disk_needs_it(machine, attribute, value, state, enables):
    machine.make(*ocfs2())
    machine.attributes(**{attribute: value})
    script(machine.home / "bin" / "systemctl", f"echo {state}")
    assert ("Ran systemctl enable --now san-login.service" in machine.run("--yes")[1]) == enables
    assert [line.grade for line in check_san_login([machine.device])] == [Grade.NOTE] * enables


def test_data_that_another_node_wrote_before_the_lock_is_seen_despite_the_page_cache(machine):
    machine.on_lock = lambda: machine.write(b"theirs", 4096)
    with Path(machine.device).open("rb") as keeps_the_cache:
        assert not any(keeps_the_cache.read(8192))
        code, output = machine.run("--yes", "--format")
    assert (code, machine.image.read_bytes().strip(b"\0"), machine.calls()) == (1, b"theirs", [])
    assert "it has data at its start" in output


def test_nothing_is_done_while_a_member_has_no_daemon(machine):
    report = machine.facts.ocfs2
    nodelist = tuple(ListedNode(name=node.name, number=node.number, address=node.address) for node in NODES)
    changed = {
        "engine": report.engine.model_copy(update={"nodelist": nodelist}),
        "nodes": (*report.nodes[:2], samples.peer(3, up=None)),
    }
    machine.facts = replace(machine.facts, ocfs2=report.model_copy(update=changed))
    assert "ocfs2_controld does not run on n3, and the mount would fence" in machine.refuses("--format")


def test_nothing_is_done_while_the_cluster_cannot_mount(machine):
    machine.facts = samples.dead()
    assert "n3 has failed" in machine.refuses("--format")
    machine.facts = replace(machine.facts, ocfs2=None, silent=(NoAnswer("ocfs2_controld", "it is dead", "start it"),))
    assert "start it" in machine.refuses("--format")


def test_a_node_that_cannot_mount_at_boot_is_refused(machine, monkeypatch):
    monkeypatch.setattr(conditions, "_require_boot_mounts", CHECK_NODE)
    assert "does not take another configuration" in machine.refuses("--format")
    monkeypatch.setattr(conditions, "DEFAULT_PATH", machine.config)
    monkeypatch.setattr(setup_volume.changes, "unit_property", lambda *_: "not-found")
    assert "install the Debian package" in machine.refuses("--format")
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    assert "only root" in machine.refuses("--format")


def test_a_sandbox_and_another_driver_are_refused(machine, monkeypatch):
    monkeypatch.setattr(conditions, "_require_boot_mounts", CHECK_NODE)
    (other := machine.home / "other.toml").write_text(
        (ROOT / "libo2cb/system/config/controld.toml").read_text().replace('"dlm"', '"links"')
    )
    assert 'this needs "dlm"' in machine.refuses("--config", other, "--format")
    monkeypatch.setattr(conditions, "in_sandbox", lambda _: True)
    assert "a sandbox has no disks" in machine.refuses("--format")


def test_nothing_is_done_while_corosync_does_not_answer(machine, monkeypatch):
    async def no_answer(_):
        return CheckLine(Grade.WRONG, "names", "corosync does not answer", "start it")

    (conf := machine.home / "corosync.conf").write_text(snippets("text corosync.conf")[0])
    monkeypatch.setattr(conditions.corosync, "CONF", conf)
    monkeypatch.setattr(conditions, "ask_engine", no_answer)
    assert "corosync does not answer; start it" in machine.refuses("--format")


def test_a_disk_that_the_fence_does_not_cover_is_refused(machine):
    (other := machine.home / "other.toml").write_text(RESERVATIONS)
    assert "do not cover" in machine.refuses("--config", other, "--format")


def test_mistyped_arguments_are_refused(machine):
    assert "require --format" in machine.refuses("--small-files")
    assert "invisible" in machine.refuses("--format", machine.device, f"{machine.point}\u200b")
    assert "Not a directory" in machine.refuses("--format", machine.device, machine.fstab)


def test_ocfs2_is_left_to_o2cb_where_o2cb_manages_it(machine):
    machine.node = replace(machine.node, classic_volumes=True)
    assert "add --type gfs2" in machine.refuses("--format")
    machine.make(*ocfs2())
    assert "with _netdev" in machine.refuses()


def test_a_line_of_another_type_is_refused(machine):
    machine.fstab.write_text(f"{machine.device} {machine.point} ext4 defaults 0 0\n")
    assert "the type is ext4" in machine.refuses("--format")


def test_a_missing_package_is_named(machine, monkeypatch):
    monkeypatch.setattr(shutil, "which", lambda name, **_: None if name == "mkfs.gfs2" else name)
    assert "apt-get install gfs2-utils" in machine.refuses("--format", "--type=gfs2")


def test_a_mount_point_that_is_in_use_is_refused(machine):
    (machine.point / "file").mkdir(parents=True)
    assert "is not empty" in machine.refuses("--format")
    machine.node = replace(machine.node, mounts={str(machine.point): "tmpfs"})
    assert "tmpfs is mounted on" in machine.refuses("--format")
    machine.fstab.write_text(f"/dev/other {machine.point}/ ext4 defaults 0 0\n")
    assert "line 1 mounts /dev/other" in machine.refuses("--format")
    machine.fstab.write_text(f"{machine.device} /data ext4 defaults 0 0\n")
    assert "on /data" in machine.refuses("--format")


def test_an_existing_line_keeps_its_options_and_is_made_to_wait_for_the_cluster(machine):
    machine.make(*ocfs2())
    machine.fstab.write_text(f"LABEL=old {machine.point} ocfs2 noatime,x-systemd.requires=o2cb.service 0 0\n")
    assert machine.run("--yes")[0] == 0
    options = f"noatime,{fstab.FSTAB_OPTIONS},barrier=1"
    assert machine.fstab.read_text() == f"LABEL=old {machine.point} ocfs2 {options} 0 0\n"


@pytest.mark.parametrize("has_ours", [False, True])
@pytest.mark.parametrize(
    "old",
    [
        "requires=dlm.service",
        "requires=corosync.service",
        "requires=ocfs2_controld.service",
        "after=o2cb.service",
        "wants=ocfs2.service",
        "after=o2cb_controld.service",
    ],
)
def test_check_advises_the_setup_for_an_old_dependency_and_the_setup_removes_only_that(machine, old, has_ours):
    def advice():
        seen = {machine.device: read_superblock(machine.image)}
        lines = check_volumes(seen, [machine.line()], [], driver="dlm", cluster="prod", nodes=2)
        return [line.do for line in lines if "line 1" in line.what]

    machine.make(*ocfs2())
    units = ("open-iscsi.service", "ocfs2-keys.service", "dlm-monitor.service", "corosync-qdevice.service")
    own = ["ro", "noatime", "usrquota", *(f"x-systemd.requires={unit}" for unit in units)]
    options = [*own, f"x-systemd.{old}", fstab.FSTAB_OPTIONS if has_ours else "_netdev"]
    machine.fstab.write_text(f"LABEL=old {machine.point} ocfs2 {','.join(options)} 0 0\n")
    assert advice() == [f"ocfs2_ctl setup volume LABEL=old {machine.point}"]
    assert machine.run("--yes")[0] == 0
    assert (f"x-systemd.{old}" in machine.line().options, advice()) == (False, [])
    assert {*own} < {*machine.line().options}


def test_the_line_names_the_disk_by_its_identifier_and_escapes_the_mount_point(machine, monkeypatch):
    monkeypatch.setattr(volume, "stable_path", lambda _: "/dev/disk/by-id/wwn-0x5000")
    assert machine.run("--yes", "--format", machine.device, machine.home / "my vm")[0] == 0
    assert (machine.line().source, machine.line().mount_point) == (
        "/dev/disk/by-id/wwn-0x5000",
        f"{machine.home}/my vm",
    )


def test_a_shared_logical_volume_waits_for_its_group(machine):
    machine.attributes(dm__uuid="LVM-abc", dm__name="my--vg-a--b")
    machine.node = replace(machine.node, shared_groups=("my-vg",))
    assert machine.run("--yes", "--format")[0] == 0
    assert (machine.line().source, machine.line().started_groups) == ("/dev/my-vg/a-b", ["my-vg"])
    assert not list(ordering_mistakes(machine.line(), driver="dlm", shared_groups=["my-vg"]))
    assert "lvchange --activate sy my-vg/a-b" in machine.calls()


def test_on_proxmox_it_prints_the_storage_and_the_firewall_rule(machine):
    proxmox.PVESM.touch()
    assert "cannot use" in machine.refuses("--format", machine.device, machine.home / "my vm")
    _, output = machine.run("--yes", "--format")
    assert f"pvesm add ocfs2 vm --path {machine.point} " in output
    for side in ("dport", "sport"):
        assert f"--proto tcp --{side} 7777 --enable 1 --source 10.0.0.1,10.0.0.2,10.0.0.3" in output


@pytest.mark.parametrize(
    ("last", "name"), [("vm_2", "vm-2"), ("1", "ocfs2-1"), ("local", "ocfs2-local"), ("_", "ocfs2")]
)
def test_the_storage_gets_an_id_that_proxmox_accepts(last, name):
    assert proxmox.add_storage(Path("/srv", last)).split()[3] == name


@pytest.mark.parametrize(("gib", "small_files", "large"), [(2, False, True), (2, True, False), (1, False, False)])
def test_large_clusters_are_chosen_where_they_fit(tmp_path, gib, small_files, large):
    (tmp_path / "size").write_text(str(gib << 21))
    new = mkfs.NewVolume("ocfs2", Path("/srv/vm"), "prod", "cman", 2, small_files, uuid.uuid4())
    assert ("vmstore" in new.command(disk.Disk("/dev/sdb", tmp_path))) == large


@pytest.mark.parametrize("small_files", [False, True])
def test_mkfs_accepts_the_options_for_18_tib(machine, small_files):
    machine.attributes(size=18 << 31)
    new = mkfs.NewVolume("ocfs2", Path("/srv/vm"), "prod", "cman", 2, small_files, uuid.uuid4())
    with os.fdopen(os.memfd_create("sparse"), "wb") as image:
        image.truncate(18 << 40)
        command = new.command(disk.Disk(f"/proc/{os.getpid()}/fd/{image.fileno()}", machine.sysfs))
        done = subprocess.run([*command, "--dry-run", "-F"], capture_output=True, text=True, check=True)
    assert f"Volume size: {18 << 40}" in done.stdout


def test_a_small_disk_with_4k_sectors_is_formatted(machine):
    subprocess.run(["losetup", "--sector-size=4096", machine.device], check=True)
    assert machine.run("--yes", "--format")[0] == 0


def test_all_that_mkfs_says_is_shown(machine):
    script(machine.home / "bin" / "mkfs.ocfs2", "echo the cause >&2; echo the advice >&2; exit 1")
    assert "the cause\n" in machine.refuses("--format")


@pytest.mark.parametrize(
    ("lines", "message"),
    [
        ("{disk} {point} ocfs2 nocluster", "turns off cluster locking"),
        ("{disk} {point} ocfs2 heartbeat=local", "remove heartbeat=local"),
        ("{disk} {point} ocfs2 defaults 0 2", "fsck would run"),
        ("{disk} {point} ocfs2 defaults\n{disk} {point} ocfs2 defaults", "same mount point"),
        ("/dev/other {point}/inner ext4 defaults", "depends on the cluster mount"),
        ("{point}/a /b none bind", "depends on the cluster mount"),
        ("/dev/other {point}/.. ext4 noauto", "mount that first"),
    ],
)
def test_what_would_not_mount_at_boot_is_refused_before_the_format(machine, lines, message):
    machine.fstab.write_text(lines.format(disk=machine.device, point=machine.point))
    assert message in machine.refuses("--format")


def test_a_mount_unit_for_another_disk_is_named(machine):
    unit = machine.home / "etc/systemd/system" / unit_name(str(machine.point))
    unit.parent.mkdir(parents=True)
    unit.write_text("[Mount]\nWhat=/dev/other\n")
    assert ".mount mounts /dev/other" in machine.refuses("--format")


def test_noauto_is_removed_only_with_a_confirmation_and_the_daemons_are_enabled(machine, monkeypatch):
    machine.make(*ocfs2())
    machine.node = replace(machine.node, disabled=["ocfs2_controld.service"])
    machine.fstab.write_text(f"LABEL=old {machine.point} ocfs2 noauto,{fstab.FSTAB_OPTIONS}\n")
    for answer in "ny":
        monkeypatch.setattr("sys.stdin", Terminal(f"{answer}\n"))
        assert "This removes noauto" in machine.run()[1]
        assert machine.line().noauto == (answer == "n")
    assert "systemctl enable ocfs2_controld.service" in machine.calls()


def test_a_new_volume_has_the_stack_of_an_unmounted_one_but_not_its_label(machine):
    old = Superblock("AB" * 16, "vm", 4096, 4096, 4, "pcmk", "prod", False)
    machine.node = replace(machine.node, volumes={"/dev/old": old})
    machine.fstab.write_text("LABEL=vm /srv/old ocfs2 _netdev\n")
    assert machine.run("--yes", "--format")[0] == 0
    new = read_superblock(machine.image)
    assert (new.stack, new.label != "vm") == ("pcmk", True)
    machine.node = replace(machine.node, volumes={"/dev/old": replace(old, stack="cman")})
    assert "and this node uses cman" in machine.run("--yes")[1]
    machine.node = replace(machine.node, volumes={"/dev/snapshot": new})
    assert "a boot might mount it in place of" in machine.run("--yes")[1]


def test_the_device_is_found_by_label_or_uuid(machine):
    machine.make(*ocfs2())
    assert "no OCFS2 or GFS2 volume here has LABEL=new" in machine.refuses("LABEL=new", machine.point)
    for name in ('LABEL="old"', f"UUID={read_superblock(machine.image).uuid}"):
        assert machine.run("--yes", name, machine.point)[0] == 0


@pytest.mark.parametrize(
    ("mount", "lockspace", "message"),
    [
        ("{disk} {point} ocfs2 rw", True, "is mounted. Checking"),
        ("", True, "nothing is mounted on"),
        ("/dev/other {point} ocfs2 rw", True, "/dev/other is mounted on"),
        ("{disk} {point} ocfs2 rw", False, "without the cluster's locks"),
        ("{disk} {point} ocfs2 ro", True, "read-only"),
    ],
)
def test_success_depends_on_what_the_kernel_has_mounted(machine, monkeypatch, mount, lockspace, message):
    machine.make(*ocfs2())
    monkeypatch.setattr(outcome, "verify", VERIFY)
    monkeypatch.setattr(outcome, "LOCKSPACES", machine.home)
    monkeypatch.setattr(table, "MOUNTS", machine.home / "mounts")
    table.MOUNTS.write_text(mount.format(disk=machine.device, point=machine.point))
    (machine.home / (read_superblock(machine.image).uuid if lockspace else "another")).mkdir()
    code, output = machine.run("--yes")
    assert (code, message in output) == ("Checking" not in message, True), output


def test_a_node_without_the_fencing_of_its_peers_is_refused(machine):
    machine.peers = {"n2": {"fencing.kind": "agents"}}
    assert "fencing is set up on n2, but not on this node" in machine.refuses("--format")


def test_nothing_is_formatted_while_a_peer_lacks_the_fencing_of_this_node(machine):
    (other := machine.home / "other.toml").write_text(RESERVATIONS)
    machine.peers = {"n2": {"fencing.kind": "agents"}, "n3": {"fencing.kind": "manual"}}
    assert "set up on n2 and this node, but not on n3" in machine.refuses("--config", other, "--format")


def test_a_write_protected_disk_gets_no_line_in_fstab(machine):
    machine.make(*ocfs2())
    machine.attributes(ro=1)
    assert "write-protected" in machine.refuses()


def occupy_a_slot(machine, node=7):
    """Make a volume, and enter a node into its slot map as a mount does."""
    machine.make(*ocfs2())
    assert "another machine" not in machine.run("--dry-run")[1]
    first = subprocess.check_output(("debugfs.ocfs2", "-R", "bmap //slot_map 0", machine.image))
    machine.write(bytes((1, 0, 0, 0, node, 0, 0, 0)), int(first) * read_superblock(machine.image).block_size)


@pytest.mark.parametrize(("answers", "code"), [("n\ny\n", 1), ("y\n", 1), ("y\ny\n", 0)])
def test_a_volume_with_a_user_outside_the_cluster_needs_an_answer_of_its_own(machine, monkeypatch, answers, code):
    occupy_a_slot(machine)
    monkeypatch.setattr("sys.stdin", Terminal(answers))
    found, output = machine.run()
    assert (found, bool(machine.calls())) == (code, code == 0)
    assert "slot map shows node 7" in output


def test_with_yes_such_a_volume_is_refused_while_it_is_new_here(machine):
    occupy_a_slot(machine)
    assert "without --yes" in machine.refuses()
    machine.fstab.write_text(f"LABEL=old {machine.point} ocfs2 {fstab.FSTAB_OPTIONS}\n")
    code, output = machine.run("--yes")
    assert (code, "another machine may have" in output) == (0, False)


@pytest.mark.parametrize(("user", "code"), [(1, 0), (7, 1)])
def test_only_the_slots_of_the_mount_groups_members_are_no_reason_to_refuse(machine, user, code):
    occupy_a_slot(machine, user)
    group = machine.facts.groups[0].model_copy(update={"fs": read_superblock(machine.image).uuid})
    machine.facts = replace(machine.facts, ocfs2=machine.facts.ocfs2.model_copy(update={"groups": (group,)}))
    assert machine.run("--yes")[0] == code


def test_a_failed_mount_names_the_lack_of_slots(machine):
    machine.make(*ocfs2())
    script(machine.home / "bin" / "systemctl", "[ $1 != start ]")
    assert "has 2 slots for 3 nodes" in machine.run("--yes")[1]


@pytest.mark.parametrize("formats", [True, False])
def test_only_format_waits_for_a_logical_volume_that_another_node_has_exclusively(tmp_path, monkeypatch, formats):
    shared = tmp_path / "shared"
    lvchange = f"test -e {shared} || {{ echo '  Failed to lock logical volume vg/vm.'; exit 5; }}"
    monkeypatch.setattr(locate, "activation", lambda _: [changes.Command("Activate", ("sh", "-c", lvchange))])
    monkeypatch.setattr(guard, "await_format", lambda _: False)
    monkeypatch.setattr(setup_volume, "time", SimpleNamespace(monotonic=lambda: 1.0, sleep=lambda _: shared.touch()))
    options = SimpleNamespace(yes=True, dry_run=False, format=formats)
    with nullcontext() if formats else pytest.raises(changes.CommandFailed):
        assert setup_volume._activate(options, None, SimpleNamespace(full_name="vg/vm"), [])


@pytest.mark.parametrize(("code", "why"), [(errno.EAGAIN, "held back"), (errno.EIO, "")])
def test_a_mount_is_repeated_only_after_a_refusal_that_waiting_cures(monkeypatch, code, why):
    refusal = RefusedJoin(lockspace="vm", errno=code, why="held back", ago=0, at="")
    monkeypatch.setattr(common, "facts", lambda *_: Facts(ocfs2=samples.ocfs2(refused_joins=(refusal,))))
    assert held_mount._refusal(None, SimpleNamespace(label="prod:vm"), 0) == why


def test_without_a_report_a_failed_mount_is_neither_repeated_nor_taken_for_a_copy(monkeypatch):
    monkeypatch.setattr(common, "facts", lambda *_: Facts())
    assert not held_mount._refusal(None, SimpleNamespace(label="prod:vm"), 0)
    setup_volume._stop_if_copy(None, [], 60)
