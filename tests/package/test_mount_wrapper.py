"""The script that takes the place of Debian's mount.ocfs2. test_diversion.py has its installation."""

import shlex
import subprocess
import sys

import pytest

from libo2cb.ctl.check.entries import check_entries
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


NEEDS = 'engine.kind = "corosync"\nkernel = { driver = "dlm", safe_writes = true }'
ON_O2CB = NEEDS.replace('.kind = "corosync"', ' = { kind = "o2cb", volume = "/control" }')


@pytest.mark.parametrize(
    ("config", "works", "given", "refusal"),
    [
        (NEEDS, "N", "/dev/a /b", "/b is not mounted writable, because the module ocfs2_safe_writes"),
        (NEEDS, "", "/dev/a /b -n -o ro,noatime,rw -t ocfs2", "/b is not mounted writable"),
        (NEEDS, "N", "/dev/a /b -o rw,remount", "/b is not mounted writable"),
        (NEEDS, "N", "/dev/a /b -o ro -o errors=remount-ro", "/b is not mounted writable"),
        (NEEDS.encode("utf-16"), "N", "/dev/a /b", "/b is not mounted writable"),
        (f"{NEEDS}\nmistake", "N", "/dev/a /b", "/b is not mounted writable"),
        (ON_O2CB, "N", "/dev/a /b", "/b is not mounted writable"),
        (ON_O2CB, "N", "/dev/a /control", ""),
        (NEEDS, "Y", "/dev/a /b", ""),
        (NEEDS, "N", "/dev/a /b -o rw,ro,nofail", ""),
        (f"{NEEDS}\nmistake", "N", "/dev/a /b -oremount,ro", ""),
        (NEEDS.replace("true }", "false } # safe_writes = true"), "N", "/dev/a /b", ""),
        (NEEDS.replace(", safe_writes = true", ""), "N", "/dev/a /b", "/b is not mounted writable"),
        (ON_O2CB.replace(", safe_writes = true", ""), "N", "/dev/a /b", ""),
        (NEEDS.replace("safe_writes = true", 'root = "/sandbox"'), "N", "/dev/a /b", ""),
    ],
)
def test_a_writable_mount_is_refused_only_where_the_module_is_needed_and_does_not_work(
    tmp_path, config, works, given, refusal
):
    (tmp_path / "sbin").mkdir()
    script(tmp_path / "sbin/mount.ocfs2", "exit 7")
    (tmp_path / "config").write_bytes(config.encode() if isinstance(config, str) else config)
    if works:
        (tmp_path / "working").write_text(f"{works}\n")
    text = WRAPPER.read_text().replace("/usr/lib/ocfs2-tools.distrib", str(tmp_path))
    text = text.replace("/sys/module/ocfs2_safe_writes/parameters", str(tmp_path)).replace("/sbin/modprobe", "false")
    text = text.replace("/usr/lib/ocfs2-controld/bin/python3", sys.executable)
    command = ("/bin/sh", "-c", text, "mount.ocfs2", *shlex.split(given))
    environment = {"PATH": "/none", "OCFS2_CONTROLD_CONFIG": str(tmp_path / "config")}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert (done.returncode, refusal in done.stderr) == (32 if refusal else 7, True), done.stderr


@pytest.mark.parametrize(
    ("config", "works", "options", "is_refused"),
    [
        (NEEDS, "N", "rw,noatime", True),
        (NEEDS.replace(", safe_writes = true", ""), "N", "rw,remount", True),
        (NEEDS, "Y", "rw", False),
        (NEEDS, "N", "ro", False),
        (NEEDS, "N", "rw,spectator", False),
        (NEEDS, "N", "rw,lockproto=lock_nolock", False),
        (NEEDS.replace("true", "false"), "N", "rw", False),
    ],
)
def test_the_helper_for_gfs2_refuses_in_the_same_way(tmp_path, config, works, options, is_refused):
    script(tmp_path / "mount", 'echo "$@"')
    (tmp_path / "config").write_text(config)
    (tmp_path / "working").write_text(f"{works}\n")
    text = (SOURCE / "libo2cb/system/helpers/mount.gfs2").read_text().replace("/bin/mount", str(tmp_path / "mount"))
    text = text.replace("/sys/module/gfs2_safe_writes/parameters", str(tmp_path)).replace("/sbin/modprobe", "false")
    text = text.replace("/usr/lib/ocfs2-controld/bin/python3", sys.executable)
    command = ("/bin/sh", "-c", text, "mount.gfs2", "/dev/a", "/b", "-n", "-o", options)
    environment = {"PATH": "/none", "OCFS2_CONTROLD_CONFIG": str(tmp_path / "config")}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert ("/b is not mounted writable, because the module gfs2_safe_writes" in done.stderr) == is_refused
    passed = f"--internal-only --types gfs2 /dev/a /b -n -o {options}\n"
    assert (done.returncode, done.stdout) == ((32, "") if is_refused else (0, passed))


@pytest.mark.parametrize(
    ("options", "shown", "remounts"),
    [
        ("rw,barrier", "rw,nobarrier", False),
        ("rw,barrier,noatime", "rw", True),
        ("ro,remount,nobarrier,barrier", "ro", True),
        ("barrier,nobarrier", "rw", False),
        ("rw,x-barrier", "rw", False),
        ("rw,barrier", "", False),  # mount --fake
    ],
)
def test_the_option_barrier_turns_gfs2s_barriers_off_on_either_kind_of_kernel(tmp_path, options, shown, remounts):
    script(tmp_path / "mount", 'echo "$@"')
    script(tmp_path / "findmnt", f"echo {shown}")
    (tmp_path / "working").write_text("Y\n")
    text = (SOURCE / "libo2cb/system/helpers/mount.gfs2").read_text().replace("/bin/mount", f"{tmp_path}/mount")
    text = text.replace("/bin/findmnt", f"{tmp_path}/findmnt")
    text = text.replace("/sys/module/gfs2_safe_writes/parameters", str(tmp_path))
    said = subprocess.check_output(("/bin/sh", "-c", text, "mount.gfs2", "/dev/a", "/b", "-o", options), text=True)
    first = f"--internal-only --types gfs2 /dev/a /b -o {options}"
    assert said.splitlines() == [first, *[f"{first} -o remount,nobarrier"] * remounts]
