"""The script that takes the place of Debian's mount.ocfs2. test_diversion.py has its installation."""

import shlex
import subprocess

import pytest

from libo2cb.check.entries import check_entries
from libo2cb.volumes import fstab, mount_wrapper
from libo2cb.volumes.index import VolumeIndex
from tests.real.fence.agents import script
from tests.real.vm.lab.machine import SOURCE

WRAPPER = SOURCE / "debian/mount-wrapper"


@pytest.mark.parametrize(
    ("given", "passed"),
    [
        ("/dev/a /b -o rw,_netdev,nofail,barrier=1", "/dev/a /b -o rw,_netdev,barrier=1"),
        ("-o nofail,nofail,ro,nofail -n -onofail,rw", "-o ro,barrier=1 -n -orw,barrier=1"),
        ("-o nofail", "-o defaults,barrier=1"),
        ("/dev/a /b", "-o barrier=1 /dev/a /b"),
        ("/dev/a /b -o ''", "/dev/a /b -o barrier=1"),
        ("/dev/a /b -o ro,remount", "/dev/a /b -o ro,remount,barrier=1"),
        ("/dev/a /barrier=0 -o x-barrier=0", "/dev/a /barrier=0 -o x-barrier=0,barrier=1"),
        ("/dev/a /b -o barrier=0,nofail", "/dev/a /b -o barrier=0"),
        ("nofail '/a b,nofail,*' '' '$(x)\n' -o 'nofailx,x=nofail,,*,barrier=0' -o", None),
    ],
)
def test_nofail_is_removed_barriers_are_the_default_and_the_real_program_takes_over(tmp_path, given, passed):
    (tmp_path / "sbin").mkdir()
    script(tmp_path / "sbin/mount.ocfs2", r"""printf '%s\0' $$ "$@"; exit 7""")
    text = WRAPPER.read_text().replace("/usr/lib/ocfs2-tools.distrib", str(tmp_path))
    command = ("/bin/sh", "-c", text, "mount.ocfs2", *shlex.split(given))
    with subprocess.Popen(command, env={"PATH": "/none"}, stdout=subprocess.PIPE, text=True) as wrapper:
        assert wrapper.communicate()[0].split("\0") == [str(wrapper.pid), *shlex.split(passed or given), ""]
    assert wrapper.returncode == 7


@pytest.mark.parametrize(("helper", "advised"), [(WRAPPER, False), (SOURCE / "LICENSE", True)])
def test_check_advises_systemctl_only_without_the_wrapper(monkeypatch, helper, advised):
    monkeypatch.setattr(mount_wrapper, "HELPER", helper)
    table = fstab.parse(f"/dev/a /srv/vm ocfs2 {fstab.FSTAB_OPTIONS}")
    lines = check_entries(table, VolumeIndex({}), "prod", (), driver="dlm", ocfs2_driver="dlm")
    assert any("manual mount" in line.what for line in lines) == advised
