"""Whatever the previous release starts while it runs is still there once this release's package is unpacked.

Its daemons run on until they are replaced, and for good if the new ones cannot start. systemd and udev keep its units
and rules until they are reloaded, and a script of its own can be waiting for a disk. dpkg runs its prerm and postrm.
"""

import re
import sys
from pathlib import Path

import pytest

from libo2cb.system.install import Layout, install
from tests.releases import offer
from tests.simulation.older import ROOT, NoHistory, unpack

PRIVATE = "/usr/lib/ocfs2-controld"
BY_DEBIAN_RULES = {f"{PRIVATE}/{name}" for name in ("bin", "lib", "mount-wrapper")}


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    """The text of each file that runs on a node, by its path. postinst only ever runs with its own release's files."""
    tree = tmp_path_factory.mktemp("previous")
    try:
        unpack(tree, whole=True)
    except NoHistory as why:
        pytest.skip(f"this checkout lacks the history with the old version: {why}")
    paths = [path for top in (*offer.LIBRARIES, *offer.DAEMONS) for path in (tree / top).rglob("*") if path.is_file()]
    paths += [tree / "debian" / name for name in ("ocfs2-controld.prerm", "ocfs2-controld.postrm", "mount-wrapper")]
    return {path.relative_to(tree): path.read_text(errors="replace") for path in paths}


def started_files(old):
    """Yield the source files that a Python is started on, by `-m` or by their paths."""

    def file_of(module):
        stem = Path(*module.split("."))
        return stem.with_suffix(".py") if stem.with_suffix(".py") in old else stem / "__main__.py"

    for path, text in old.items():
        yield from map(file_of, re.findall(r"""-m(?: |", ")(libo2cb(?:\.\w+)+)""", text))
        for line in re.findall(r".*sys\.executable.*", text):
            for name in re.findall(r"(\w+)\.__(?:file|name)__", line):
                package = re.search(rf"from (\S+) import .*\b{name}\b", text)[1]
                yield file_of(f"{package}.{name}")
            if sibling := re.search(r'with_name\("(.*?)"\)', line):
                yield path.with_name(sibling[1])
            elif ", __file__" in line:
                yield path


def test_each_python_file_that_it_starts_keeps_its_path(old):
    started = set(started_files(old))
    one_of_each_form = {"sg_io_helper", "answer", "probe_helper", "inspection", "iscsi_wait", "admitted", "lvm_group"}
    assert one_of_each_form <= {path.stem for path in started}
    assert sorted(str(path) for path in started if not (ROOT / path).is_file()) == []


def test_each_script_and_command_that_it_starts_is_still_installed(old, tmp_path):
    layout = Layout(
        Path("/usr"), Path("/lib/systemd/system"), Path("/lib/udev/rules.d"), Path(PRIVATE), Path(sys.executable)
    )
    installed = {f"/{path.relative_to(tmp_path)}" for path in install(tmp_path, layout)}
    pattern = rf"{PRIVATE}/[\w-]+|/usr/sbin/(?:ocfs2|o2cb)_\w+"
    started = {program for text in old.values() for program in re.findall(pattern, text)}
    assert {f"{PRIVATE}/unmount", "/usr/sbin/ocfs2_ctl"} <= started
    assert sorted(started - installed - BY_DEBIAN_RULES) == []
