"""The lab itself: it cleans up even when it is killed, and detects kernel faults."""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.guest import GuestDied, KernelComplained
from tests.real.vm.lab.machine import SOURCE
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.qemu import QEMU, accelerator, refuse
from tests.real.vm.lab.rig import emulated
from tests.support.waiting import until

PATIENCE = 120.0
NOBODY = 65534
WITHOUT_COMMAND_LINE = """
import ctypes, os, signal
PR_SET_MM, PR_SET_MM_ARG_END = 35, 9
start = int(open("/proc/self/stat").read().split()[47])
assert ctypes.CDLL(None).prctl(PR_SET_MM, *map(ctypes.c_ulong, (PR_SET_MM_ARG_END, start, 0, 0))) == 0
print(os.fork() or signal.pause())
"""
"""Leaves a process that looks like one in the middle of execve(2), and prints its id."""


def test_without_qemu_the_tests_are_skipped_and_say_what_is_missing(tmp_path: Path) -> None:
    for program in ("busybox", "depmod"):
        (tmp_path / program).symlink_to(shutil.which(program) or "/bin/true")
    # Without root, that is the reason which is given instead.
    missing = f"there is no {QEMU} (Debian: qemu-system-x86)" if os.geteuid() == 0 else "which needs root"
    this = f"{Path(__file__)}::{test_commands_return_code_and_output_and_time_out.__name__}"
    output = subprocess.run(
        (sys.executable, "-m", "pytest", "-p", "no:cacheprovider", this),
        cwd=SOURCE,
        env={**os.environ, "PATH": str(tmp_path)},
        check=False,
        capture_output=True,
        text=True,
    )
    assert output.returncode == 0, output
    assert "1 skipped" in output.stdout
    assert missing in output.stdout


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to be somebody else")
def test_without_root_there_are_no_guests() -> None:
    os.seteuid(NOBODY)
    try:
        with pytest.raises(Unavailable, match="which needs root"):
            refuse()
    finally:
        os.seteuid(0)


@pytest.mark.parametrize("flag", ["vmx", "svm"])
def test_kvm_is_used_only_where_the_processor_has_it(tmp_path: Path, flag: str) -> None:
    processor = tmp_path / "cpuinfo"
    processor.write_text("flags\t\t: fpu vme hypervisor\n")
    assert accelerator(processor) == "tcg"
    processor.write_text(f"flags\t\t: fpu {flag} vme\n")
    assert accelerator(processor) == ("kvm" if os.access("/dev/kvm", os.R_OK | os.W_OK) else "tcg")


@pytest.mark.long
def test_a_killed_lab_leaves_no_guest_and_no_file(vms: VmLab, tmp_path: Path) -> None:
    del vms  # it skips where there can be no lab
    lab = subprocess.Popen(
        (sys.executable, "-m", "tests.real.vm", "run", "sleep 600"),
        cwd=SOURCE,
        env={**os.environ, "TMPDIR": str(tmp_path)},
        stdout=subprocess.DEVNULL,
    )

    def qemu() -> psutil.Process | None:
        # process_iter skips the lab's short-lived children that end while they are read.
        children = (it for it in psutil.process_iter(["ppid", "name"]) if it.info["ppid"] == lab.pid)
        return next((child for child in children if (child.info["name"] or "").startswith(QEMU[:15])), None)

    guest = until("a guest runs", qemu, PATIENCE)
    assert any(tmp_path.iterdir())
    lab.send_signal(signal.SIGKILL)
    lab.wait()
    until("the guest is gone", lambda: not guest.is_running() or guest.status() == psutil.STATUS_ZOMBIE, PATIENCE)
    until("its files are gone", lambda: not any(tmp_path.iterdir()), PATIENCE)


@pytest.mark.long
def test_reused_guest_gets_a_working_network(vms):
    vms.guest().run("modprobe sch_netem && tc qdisc add dev eth0 root netem loss 100%").check()
    assert "netem" not in vms.guest().run("tc qdisc show dev eth0").check()


@pytest.mark.long
def test_commands_return_code_and_output_and_time_out(vms: VmLab) -> None:
    guest = vms.guest()
    with guest.scenario("commands"):
        done = guest.run("echo out; echo err >&2; exit 3")
        assert (done.code, done.out) == (3, "out\nerr\n")
        assert guest.run("sleep 1000", seconds=0.5).code is None
        assert guest.run("kill -9 $$").code == -signal.SIGKILL
        assert guest.run(["no-such-program"]).code == 126


def test_a_sweep_kills_what_was_left_running_even_without_a_command_line(vms: VmLab) -> None:
    guest = vms.guest()
    with guest.scenario("leftovers"):
        sleeper = guest.run("setsid sleep 1000 >/dev/null 2>&1 & echo $!").check().strip()
        nameless = guest.run([sys.executable, "-c", WITHOUT_COMMAND_LINE]).check().strip()
        assert guest.run(f"cat /proc/{nameless}/cmdline").check() == ""
        guest.sweep()
        # A killed process keeps its name until init has reaped it, but it has given up its memory.
        assert guest.run(f"grep -s VmSize /proc/{sleeper}/status /proc/{nameless}/status").out == ""


def test_a_kprobe_can_be_set_in_code_that_another_processor_is_running(boot):
    """With QEMU 7.2 the guest crashes within some dozens of times."""
    why = "User-Mode Linux has one processor, and no kprobes"
    cluster = boot(emulated(why, nodes=1, volumes=0, blank=1, control="nobody", processors=2))
    cluster.begin(1, "taskset 2 bash -c 'while :; do echo >/run/busy; done'", "busy")
    probing = """set -e; taskset -p 1 $$ >/dev/null; mount --mkdir -t tracefs none /run/tracing; cd /run/tracing
        echo 'p:write __generic_file_write_iter' >kprobe_events
        for _ in {1..300}; do echo 1 >events/kprobes/enable; echo 0 >events/kprobes/enable; done
        cat kprobe_profile"""
    _, hits, _ = cluster.run(1, probing).check().split()
    assert int(hits) > 300


def test_kernel_warning_fails_the_scenario(vms: VmLab) -> None:
    guest = vms.guest()
    with pytest.raises(KernelComplained, match="WARNING: something"), guest.scenario("a warning"):
        guest.run("echo '<4>WARNING: something is wrong' >/dev/kmsg").check()
    with guest.scenario("no warning"):
        assert guest.run("true").code == 0


@pytest.mark.long
def test_a_crash_ends_the_guest_and_the_next_one_boots(vms: VmLab) -> None:
    guest = vms.guest(4)
    with pytest.raises(GuestDied, match=r"sysrq: Trigger a crash|Kernel panic"), guest.scenario("a crash"):
        guest.run("echo c >/proc/sysrq-trigger")
    vms.end(4)
