"""The wheel carries the whole product, and installs it for any layout."""

import os
import re
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest
from hatchling.builders.wheel import WheelBuilder

from libo2cb.daemon.cli import VERSION
from libo2cb.system.__main__ import main
from libo2cb.system.install import FILES, HERE
from tests.real.vm.lab.machine import SOURCE


def test_an_installation_from_the_wheel_has_every_program_that_a_unit_or_script_names(tmp_path):
    [wheel] = WheelBuilder(str(SOURCE)).build(directory=str(tmp_path), versions=["standard"])
    assert f"-{VERSION}-" in wheel
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(tmp_path / "modules")
    root = tmp_path / "root"
    options = ("--prefix", "/opt/x", "--private", "/opt/x/libexec", "--units", "/units", "--lvm-adopt")
    subprocess.run((sys.executable, "-m", "libo2cb.system", root, *options), cwd=tmp_path / "modules", check=True)

    units = {file.relative_to(HERE / "units") for file in (HERE / "units").rglob("*")}
    units |= {Path("o2cb_controld.service"), Path("ocfs2_controld.service")}
    assert {file.relative_to(root / "units") for file in (root / "units").rglob("*")} == units
    assert f"PACKAGE_VERSION={VERSION}\n" in (root / f"usr/src/ocfs2-safe-writes-{VERSION}/dkms.conf").read_text()
    text = "".join(file.read_text() for file in root.rglob("*") if file.is_file())
    assert re.findall(r"/usr/\S*(?:ocfs2|o2cb)\S*", text.replace(sys.executable, "")) == []
    programs = set(re.findall(r"opt/x/(?:libexec|sbin)/[\w/-]+", text))
    assert {"opt/x/sbin/ocfs2_controld", "opt/x/libexec/lvm-adopt"} < programs
    assert [name for name in programs if not os.access(root / name, os.X_OK)] == []
    for name in ("ocfs2_mount", "ocfs2_umount"):
        assert subprocess.check_output((root / "opt/x/sbin" / name, "--help"), text=True).startswith(f"usage: {name} ")


def test_every_file_has_a_destination():
    """The Ansible role is for the control machine, which has the checkout."""
    listed = {file for directory, pattern, _, _ in FILES for file in (HERE / directory).glob(pattern)}
    assert {file for file in HERE.glob("[a-z]*/**/*") if file.is_file()} <= listed | {*HERE.glob("ansible/**/*")}


def test_a_second_installation_keeps_the_configuration_and_closes_it_to_other_users(tmp_path):
    assert main([str(tmp_path)]) == 0
    (tmp_path / "etc/ocfs2/controld.toml").write_text("# mine")
    assert (tmp_path / "etc/ocfs2/controld.toml").stat().st_mode & 0o777 == 0o600
    (tmp_path / "etc/ocfs2/controld.toml.~1~").write_text("# old")
    assert main([str(tmp_path)]) == 0
    assert (tmp_path / "etc/ocfs2/controld.toml").read_text() == "# mine"
    assert {file.stat().st_mode & 0o777 for file in (tmp_path / "etc/ocfs2").iterdir()} == {0o600}


@pytest.mark.parametrize("path", ["relative", "/two words", "/100%", "/a/../b"])
def test_a_path_that_a_unit_would_misread_is_refused(tmp_path, capsys, path):
    with pytest.raises(SystemExit):
        main([str(tmp_path), "--private", path])
    assert "Use an absolute path" in capsys.readouterr().err
    assert list(tmp_path.iterdir()) == []


def test_debian_holds_only_packaging():
    """Units and scripts belong in libo2cb/system."""
    names = {file.name.removeprefix("ocfs2-controld.") for file in (SOURCE / "debian").iterdir()} - {"__pycache__"}
    build = {"build", "control", "copyright", "distribution.py", "mount-wrapper", "rules", "source"}
    build |= {"libraries.txt", "list_bundled.py"}
    assert names == build | {"docs", "lintian-overrides", "postinst", "postrm", "preinst", "prerm", "triggers"}
