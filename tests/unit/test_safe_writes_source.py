"""What the kernel modules declare about themselves agrees with their code. tests/real/vm/safe_writes loads them."""

import hashlib
import re
from pathlib import Path

import pytest

import libo2cb.system

SYSTEM = Path(libo2cb.system.__file__).parent
FILESYSTEMS = ("ocfs2", "gfs2")
OPTIONAL = {"gfs2_iomap_end", "gfs2_iomap_next"}
"""Without these a module loads, and lacks one cure."""


def source(fstype):
    return (SYSTEM / "safe_writes" / f"{fstype}_safe_writes.c").read_text()


def probed(fstype):
    return set(re.findall(rf'\.symbol_name = "({fstype}_\w+)"', source(fstype)))


def needs(fstype):
    return re.findall(r'(?m)^MODULE_INFO\(needs, "(.+)"\);$', source(fstype))


@pytest.mark.parametrize("fstype", FILESYSTEMS)
def test_each_probed_function_of_the_filesystem_is_needed_without_an_alternative(fstype):
    assert probed(fstype)
    assert probed(fstype) <= set(needs(fstype))


@pytest.mark.parametrize("fstype", FILESYSTEMS)
def test_the_needs_name_exactly_the_functions_that_the_module_looks_for(fstype):
    wanted = probed(fstype) | set(re.findall(r'find_function\("(\w+)"', source(fstype)))
    assert set("|".join(needs(fstype)).split("|")) == wanted - OPTIONAL


def test_each_optional_function_names_the_cure_that_lapses_without_it():
    wanted = re.findall(r'(?m)^MODULE_INFO\(wants, "ordered_data:(\w+)"\);$', source("gfs2"))
    assert set(wanted) == OPTIONAL


def test_dkms_installs_each_module_that_is_built():
    built = re.findall(r"(\w+)\.o\b", (SYSTEM / "safe_writes/Kbuild").read_text())
    installed = re.findall(r"(?m)^BUILT_MODULE_NAME\[\d\]=(\w+)$", (SYSTEM / "config/dkms.conf").read_text())
    assert built == installed == [f"{fstype}_safe_writes" for fstype in FILESYSTEMS]


@pytest.mark.parametrize("fstype", FILESYSTEMS)
def test_a_change_of_a_shared_header_changes_each_modules_own_file(fstype):
    """Otherwise srcversion would stay, and nobody would be told that the new module needs a reboot."""
    headers = b"".join(path.read_bytes() for path in sorted((SYSTEM / "safe_writes").glob("*.h")))
    line = f'MODULE_VERSION("2.{hashlib.sha256(headers).hexdigest()[:8]}");'
    assert line in source(fstype).splitlines(), f"{fstype}_safe_writes.c needs {line}"
