"""Runs the suite of the fs/dlm port in a guest. The sandbox has to pass the same tests."""

import re
import sys
from dataclasses import replace

import pytest

from tests.real.vm.lab.guest import Guest, complaints
from tests.real.vm.lab.machine import Kind
from tests.real.vm.lab.pool import VmLab


@pytest.mark.parametrize(
    ("kind", "suite"),
    [
        pytest.param("uml", "", id="own", marks=pytest.mark.long),
        pytest.param("qemu", "trixie", id="trixie", marks=pytest.mark.apart),
    ],
)
def test_dlm_suite_passes_on_the_real_kernel(kind: Kind, suite: str) -> None:
    with VmLab.up(kind, suite) as lab, Guest(replace(lab.hardware(1), network=None), lab.home) as guest:
        guest.run("modprobe -a ocfs2 ocfs2_stack_user").check()
        here = (sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "--basetemp=/run/pytest", "--maxfail=3")
        # What the other tests need takes a guest longer to import than this suite takes to run.
        lean = ("-c", "/dev/null", "--rootdir=.", "--confcutdir=tests/kernel", "--tb=short")
        environ = {"OCFS2_LAB_DISK": "/dev/vda", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        output = guest.run([*here, *lean, "tests/kernel/test_dlm.py"], seconds=1200, environ=environ).check()
        assert re.search(r"^\d\d+ passed in ", output, re.MULTILINE), output
        # Linux 6.12 warns when an entry goes that never got an address, and the suite makes such entries.
        assert not [it for it in complaints(guest.kernel) if not re.search("WARNING.*lowcomms_close|Call Trace", it)]
