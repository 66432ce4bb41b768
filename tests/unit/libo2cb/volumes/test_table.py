"""The reader of fstab and mount units, on files below a temporary root."""

import json
import shutil
import subprocess
import sys
from dataclasses import replace

import pytest

from libo2cb.command import common
from libo2cb.ctl.check.entries import check_mounted
from libo2cb.ctl.check.volumes import check_volumes
from libo2cb.ctl.status import command as status
from libo2cb.kernel.disks.superblock import Superblock
from libo2cb.status import screens
from libo2cb.volumes import table
from libo2cb.volumes.fstab import FSTAB_OPTIONS
from libo2cb.volumes.mount_units import unit_name
from tests.support.manual import ROOT
from tests.unit import samples

VM = Superblock("AB" * 16, "vm", 4096, 4096, 4, "cman", "prod", False)
LINE = f"/dev/a /srv/vm ocfs2 {FSTAB_OPTIONS}"
MOUNT = "[Mount]\nWhat=/dev/a\nWhere=/srv/vm\nType=ocfs2\n"
WAITS = "[Unit]\nRequires = a.service \\\n# why\n ocfs2-cluster.service\r\nAfter=ocfs2-cluster.service\n"
DESPITE_NOAUTO = ("x-systemd.wanted-by=a.service", "x-systemd.required-by=a.target", "comment=systemd.automount")
LIBRARY = "usr/lib/x86_64-linux-gnu/systemd/libsystemd-shared-{}.so"
UNIT, ENABLED = "etc/systemd/system/srv-vm.mount", {"etc/systemd/system/remote-fs.target.wants/srv-vm.mount": ""}


@pytest.fixture
def read(tmp_path, monkeypatch):
    for name, path in (("FSTAB", "fstab"), ("MOUNTS", "mounts"), ("UNITS_ROOT", "")):
        monkeypatch.setattr(table, name, tmp_path / path)

    def with_files(files):
        for name, text in {"mounts": "", **files}.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text)
        return table.read_table()

    return with_files


def failures(entries, seen=None):
    lines = check_volumes(seen or {"/dev/a": VM}, entries, (), driver="dlm", cluster="prod", nodes=3)
    return "\n".join(str(line) for line in lines if line.grade == "wrong")


@pytest.mark.parametrize(
    ("files", "complaint"),
    [
        ({UNIT: WAITS + MOUNT, **ENABLED}, ""),
        ({UNIT: MOUNT}, ""),
        ({UNIT: MOUNT, f"{UNIT}.d/a.conf": WAITS, **ENABLED}, ""),
        ({UNIT: MOUNT, "run/systemd/system/srv-.mount.d/a.conf": WAITS, **ENABLED}, ""),
        ({"fstab": LINE, "usr/lib/systemd/system/srv-vm.mount": MOUNT}, ""),
        ({UNIT: MOUNT, **ENABLED}, "srv-vm.mount: at boot the mount would not wait"),
        ({UNIT: f"{MOUNT}Options={FSTAB_OPTIONS}", **ENABLED}, "write Requires=ocfs2-cluster.service and After="),
        ({UNIT: WAITS.replace("After", "#") + MOUNT, **ENABLED}, "would not wait"),
        ({UNIT: MOUNT, "etc/systemd/system/a.target.wants/srv-vm.automount": ""}, "would not wait"),
        ({"fstab": LINE, UNIT: MOUNT}, "which overrides /etc/fstab line 1"),
        ({"fstab": LINE, UNIT: ""}, "masked"),
        *(({"fstab": f"/dev/a /m ocfs2 _netdev,noauto,{it}"}, "would not wait") for it in DESPITE_NOAUTO),
        *(({"fstab": f"{LINE},noauto,{it}"}, "") for it in DESPITE_NOAUTO),
        ({"fstab": LINE.replace("requires", "wants"), LIBRARY.format("256.7"): ""}, "would not wait"),
        ({"fstab": LINE.replace("requires", "wants"), LIBRARY.format("257"): ""}, ""),
        ({"fstab": LINE, f"{UNIT}.d/a.conf": "[Mount]\nOptions=nocluster"}, "a.conf: nocluster turns off"),
        *(({"fstab": f"/dev/gone /m {it} noauto"}, "write ocfs2") for it in ("OCFS2", "ocfs", "ocsf2")),
        ({"fstab": "/dev/gone /m gfs noauto"}, "write gfs2"),
    ],
)
def test_the_check_judges_what_systemd_would_use(read, files, complaint):
    found = failures(read(files))
    assert complaint in found
    assert bool(found) == bool(complaint), found


@pytest.mark.parametrize(
    ("files", "missing"),
    [
        ({"fstab": LINE}, True),
        ({"fstab": f"{LINE},noauto"}, False),
        ({"fstab": f"{LINE},noauto,auto"}, True),
        ({"fstab": f"{LINE},noauto,x-systemd.wanted-by=multi-user.target"}, True),
        ({"fstab": f"{LINE},noauto,x-systemd.wanted-by=backup.service"}, False),
        ({"fstab": LINE.replace(" ocfs2 ", " auto ")}, True),
        ({"fstab": "/dev/a /srv/vm ext4 defaults"}, False),
        ({UNIT: MOUNT}, False),
        ({UNIT: MOUNT, **ENABLED}, True),
        ({"fstab": LINE.replace("/srv/vm", "//srv/vm/"), "mounts": LINE}, False),
        ({"fstab": LINE, "mounts": f"{LINE}\ntmpfs /srv/vm tmpfs rw"}, True),
        ({"fstab": f"{LINE},x-systemd.automount", "mounts": "systemd-1 /srv/vm autofs rw"}, False),
    ],
)
def test_a_volume_that_should_be_mounted_fails_only_the_strict_status_and_the_check(read, monkeypatch, files, missing):
    assert len([*check_mounted(table.expected_mounts(read(files), table.mounted()))]) == missing
    monkeypatch.setattr(common, "facts", lambda *_: samples.healthy())
    monkeypatch.setattr(status, "needed", lambda *_: [])  # this machine has no module for those volumes
    facts = status.gatherer(str(ROOT / "libo2cb/system/config/controld.toml"), count_locks=False)()
    plain, strict = (json.loads(status.document(facts, strict=it)) for it in (False, True))
    assert (plain["exit"], strict["exit"], plain["unmounted"]) == (0, missing, ["/srv/vm"] if missing else [])
    assert any(line.startswith("UNMOUNTED  /srv/vm") for line in screens.status(facts)) == missing


def test_links_are_followed_but_not_on_a_volume_that_may_be_frozen(read, tmp_path):
    (tmp_path / "vm").mkdir()
    (tmp_path / "link").symlink_to("vm")
    (tmp_path / "vm" / "inner").symlink_to("/elsewhere")
    files = {"fstab": f"/dev/b {tmp_path}/link/inner ocfs2"}
    assert read(files)[0].mount_point == "/elsewhere"
    assert read({**files, "mounts": f"/dev/a {tmp_path}/vm gfs2 rw"})[0].mount_point == f"{tmp_path}/vm/inner"


@pytest.mark.skipif(not shutil.which("systemd-escape"), reason="there is no systemd (Debian: systemd)")
def test_units_are_named_as_systemd_names_them():
    points = ["/", "/srv/my-vm/", "/.a/.b c", "/é:_\\@+"]
    done = subprocess.run(
        ["systemd-escape", "-p", "--suffix=mount", *points], capture_output=True, text=True, check=True
    )
    assert [*map(unit_name, points)] == done.stdout.split()


def test_ten_times_the_volumes_take_ten_times_the_calls(read):
    def calls(count):
        seen = {f"/dev/d{n}": replace(VM, uuid=f"{n:032X}", label=f"v{n}") for n in range(count)}
        text, made = "".join(f"LABEL=v{n} /srv/{n} ocfs2 {FSTAB_OPTIONS}\n" for n in range(count)), []
        sys.setprofile(lambda *_: made.append(None))
        try:
            assert not failures(read({"fstab": text}), seen)
        finally:
            sys.setprofile(None)
        return len(made)

    assert calls(500) < 11 * calls(50)


@pytest.mark.parametrize(
    ("lines", "mounts", "missing"),
    [
        ("/srv/vm/www /srv/www none bind", "", ["/srv/www"]),
        ("/srv/vm/www /srv/www none bind", "/dev/a /srv/www ocfs2 rw", []),
        ("/srv/vm/www /srv/www none bind", "/dev/root /srv/www ext4 rw", ["/srv/www"]),
        ("/srv/vm/www /srv/www none bind,noauto", "", []),
        ("/srv/www/a /a none rbind\n/srv/vm/www /srv/www none bind", "", ["/a", "/srv/www"]),
        ("/srv/vm/disk.img /image ext4 loop", "", ["/image"]),
        ("tmpfs /srv/vm/tmp tmpfs size=1M\n/srv/vm/tmp /t none bind", "tmpfs /t tmpfs rw", ["/srv/vm/tmp"]),
        ("overlay /merged overlay x-systemd.requires-mounts-for=/srv/vm", "", ["/merged"]),
        ("/srv/vms /other none bind\n/dev/b /srv ext4 defaults\n/srv/vm/swap none swap sw", "", []),
    ],
)
def test_the_mounts_that_depend_on_a_volume_are_expected_too(read, lines, mounts, missing):
    entries = read({"fstab": f"{LINE}\n{lines}\n", "mounts": f"/dev/a /srv/vm ocfs2 rw\n{mounts}\n"})
    expected = table.expected_mounts(entries, table.mounted())
    assert [entry.mount_point for entry, is_mounted in expected if not is_mounted] == missing
