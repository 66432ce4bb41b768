"""The lab's remedies for the faults of older User-Mode Linux."""

import subprocess

import pytest

from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.uml import STABLE
from tests.support.waiting import until


@pytest.mark.apart
@pytest.mark.parametrize("suite", ["bookworm", STABLE])
def test_a_guest_that_loses_a_timer_tick_goes_on(suite, tmp_path):
    with VmLab.up("uml", suite) as lab:
        if lab.why_qemu:
            pytest.skip(lab.why_qemu)
        guest = lab.guest()
        kernel = guest.machine._descendants()[-1]
        log = tmp_path / "strace"
        lose = ("-e", "trace=timer_settime", "-e", "signal=none", "-e", "inject=timer_settime:retval=0:when=1")
        with subprocess.Popen(("strace", *lose, "-o", log, "-p", str(kernel.pid))) as strace:
            try:
                until("a tick is lost", lambda: log.exists() and "INJECTED" in log.read_text())
            finally:
                strace.terminate()
        guest.run("sleep 1", seconds=60).check()
