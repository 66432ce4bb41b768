"""The real plugin, in real Perl, beside modules that have only the names of Proxmox VE's functions."""

import shutil

import pytest

from libo2cb.ctl.check.proxmox import check_wrappers
from libo2cb.status.check_line import Grade
from tests.real.vm.lab.machine import SOURCE

pytestmark = pytest.mark.skipif(not shutil.which("perl"), reason="there is no Perl (Debian: perl)")
MODULES = {
    "ProcFSTools": "",
    "RESTEnvironment": "",
    "Storage/DirPlugin": "sub options { }",
    "Storage": "require OCFS2Plugin;",
    "QemuServer": "sub print_drive_commandline_full { } sub qemu_img_convert { }",
    "LXC": "sub run_command { } sub umount_all { } sub PVE::AbstractConfig::write_config { }",
}


def lines(folder, monkeypatch, old="", new=""):
    (folder / "PVE/Storage").mkdir(parents=True)
    for name, text in MODULES.items():
        (folder / f"PVE/{name}.pm").write_text(f"package PVE::{name.replace('/', '::')}; {text.replace(old, new)} 1;")
    monkeypatch.setenv("PERL5LIB", f"{folder}:{SOURCE / 'libo2cb/system/proxmox'}")
    return list(check_wrappers())


def test_it_passes_while_all_functions_are_there(tmp_path, monkeypatch):
    assert [line.grade for line in lines(tmp_path, monkeypatch)] == [Grade.FINE]


@pytest.mark.parametrize(
    ("function", "risk"),
    [
        ("print_drive_commandline_full", "cache=writeback"),
        ("qemu_img_convert", "qemu-img"),
        ("write_config", "not on the disk"),
        ("run_command", "container's move"),
        ("umount_all", "container's restore"),
    ],
)
def test_a_renamed_function_gets_a_note_with_its_risk(tmp_path, monkeypatch, function, risk):
    [line] = lines(tmp_path, monkeypatch, function, "renamed")
    assert (line.grade, risk in line.what) == (Grade.NOTE, True)


def test_a_plugin_that_does_not_load_gets_a_note_with_the_error(tmp_path, monkeypatch):
    [line] = lines(tmp_path, monkeypatch, "require OCFS2Plugin;", "die 'unknown API';")
    assert (line.grade, "unknown API" in line.what) == (Grade.NOTE, True)
