"""A daemon is killed before its system calls, one call site after the other (killpoints.py).

Each scenario runs for a sample of its sites, chosen by a hash. To run all: python -m tests.process.killpoints.
"""

import shutil
import signal
import subprocess
import sys
from pathlib import Path
from typing import Final

import pytest

from tests.process.kill_scenarios import SCENARIOS, Scenario
from tests.process.killpoints import KillLab, MissedError, run, share
from tests.process.killsites import KillPlan, Places, Site, Strace, calls, kill_plans, killed_at, socket_roles
from tests.process.lab import O2CB
from tests.support.waiting import DEADLINE

needs_strace = pytest.mark.skipif(shutil.which("strace") is None, reason="strace is not installed")

SHARE: Final = 3
"""Kills for each scenario."""
IN_CI: Final = ("mount", "death")
_THREADS: Final = """
import threading, time
for _ in range(4):
    threading.Thread(target=lambda: [time.sleep(0.0005) for _ in range(10**6)], daemon=True).start()
print("up", flush=True)
time.sleep(600)
"""
_CHURN: Final = """
import socket, sys
server = socket.create_server(sys.argv[1], family=socket.AF_UNIX)
print("up", flush=True)
while True:
    socket.socketpair(), socket.socket(socket.AF_UNIX)
    open("/dev/null")
"""


@needs_strace
@pytest.mark.process
@pytest.mark.long
@pytest.mark.parametrize(
    "scenario", [pytest.param(it, id=it.name, marks=() if it.name in IN_CI else pytest.mark.apart) for it in SCENARIOS]
)
def test_cluster_recovers_from_a_kill_before_a_system_call(scenario: Scenario) -> None:
    kills, sites = run(scenario, SHARE)
    print(f"{scenario.name}: killed before {len(kills)} of {sites} call sites")
    assert len(kills) == min(SHARE, sites)


@needs_strace
@pytest.mark.process
@pytest.mark.short
def test_kill_at_a_real_site_succeeds_and_at_a_missing_site_is_reported() -> None:
    mount = SCENARIOS[0]
    never = KillPlan(Site(mount.name, O2CB, "rmdir", "kernel/tree/never"), "{home}/kernel/tree/never", 1)
    with KillLab.open(mount) as it:
        with pytest.raises(MissedError, match="rmdir kernel/tree/never, but before nothing"):
            it.kill(never, tries=1)
        (shot,) = share(it.record(), 1)
        assert it.kill(shot).site == shot.site


FS: Final = "0123456789ABCDEF0123456789ABCDEF"
TREE: Final = "/lab/n1/kernel/tree/demo"
PLACES: Final = Places(Path("/lab/n1"), FS, {"socket:[7]": "hub.sock", "socket:[8]": "wake-up"})
LINES: Final = f"""\
10 recvfrom(6<socket:[7]>,  <unfinished ...>
11 openat(AT_FDCWD</>, "{TREE}/node/n2/num", O_RDONLY|O_CLOEXEC) = 9<{TREE}/node/n2/num>
11 read(9<{TREE}/node/n2/num>, "2\\n", 8192) = 2
11 read(9<{TREE}/node/n2/num>, "", 8192) = 0
10 <... recvfrom resumed>"{{}}", 4096, 0, NULL, NULL) = 2
12 close(9</lab/n1/kernel/lock>) = 0
12 execve("/usr/bin/python", ["python"], 0x7ffd /* 9 vars */) = 0
11 symlink("../../node/n2", "/lab/n1/kernel/aside/new") = 0
11 rename("/lab/n1/kernel/aside/new", "{TREE}/heartbeat/{FS}/n2") = 0
10 sendto(5<socket:[8]>, "\\0", 1, 0, NULL, 0) = 1
10 sendto(6<socket:[7]>, "{{\\"op\\":\\"ack\\",\\"count\\":1}}\\n", 23, 0, NULL, 0) = 23
10 sendmsg(9<socket:[99]>, {{msg_iov=[{{iov_base="STATUS 0 OK"..., iov_len=256}}]}}, 0) = 256
11 openat(AT_FDCWD</>, "/etc/passwd", O_RDONLY|O_CLOEXEC) = 9</etc/passwd>
11 rename("/lab/n1/kernel/aside/new", "{TREE}/node/n2/num" <unfinished ...>
10 sendto(6<socket:[7]>, "{{\\"op\\":\\"send\\",\\"data\\":\\"\\"}}\\n", 23, 0, NULL, 0) = ?
10 +++ killed by SIGKILL +++
11 +++ killed by SIGKILL +++
""".splitlines()


def test_recording_is_parsed_into_calls() -> None:
    """Children that executed another program and unrelated calls are left out, and numbers are normalized."""
    seen = [(c.thread, c.name, c.about, c.path, c.nth) for c in calls(LINES[:-5], PLACES)]
    num, new = "{home}/kernel/tree/demo/node/n2/num", "{home}/kernel/aside/new"
    assert seen == [
        (10, "recvfrom", "hub.sock", "hub.sock", 1),
        (11, "openat", "kernel/tree/demo/node/nN/num", num, 1),
        (11, "read", "kernel/tree/demo/node/nN/num", num, 1),
        (11, "read", "kernel/tree/demo/node/nN/num", num, 2),
        (11, "symlink", "kernel/aside/new", new, 1),
        (11, "rename", "kernel/tree/demo/heartbeat/FS/nN", new, 1),
        (10, "sendto", "hub.sock ack", "hub.sock", 2),
        (10, "sendmsg", "connection STATUS", "", 1),
    ]


def test_one_kill_for_each_site_or_for_each_count() -> None:
    recording = list(calls(LINES[:-5], PLACES))
    assert len(kill_plans(recording, "s", O2CB, each=False)) == 7
    assert len(kill_plans(recording, "s", O2CB, each=True)) == 8
    sent = [s for s in kill_plans(recording, "s", O2CB, each=False) if s.site.call == "sendto"]
    # -P narrows the count to the hub's socket.
    assert [(s.path, s.when) for s in sent] == [("hub.sock", 1)]


def test_a_role_selects_all_its_sockets() -> None:
    """With only one of the connections to the hub, the kill could wait on an idle channel."""
    places = Places(Path("/lab/n1"), FS, {"socket:[7]": "hub.sock", "socket:[8]": "wake-up", "socket:[9]": "hub.sock"})
    assert places.real("hub.sock") == ["socket:[7]", "socket:[9]"]


def test_kill_site_is_found_in_the_recording() -> None:
    assert [(c.name, c.about) for c in killed_at(LINES, PLACES)] == [
        ("sendto", "hub.sock send"),
        ("rename", "kernel/tree/demo/node/nN/num"),
    ]
    assert killed_at(LINES[:-2], PLACES) == []


@pytest.mark.process
def test_roles_are_found_while_the_process_opens_and_closes_descriptors(tmp_path: Path) -> None:
    command = (sys.executable, "-Wignore", "-c", _CHURN, "hub.sock")
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE) as process:
        try:
            process.stdout.readline()
            for _ in range(2000):
                assert "listening hub.sock" in dict(socket_roles(process.pid)).values()
        finally:
            process.kill()


def test_sample_does_not_depend_on_the_order() -> None:
    many = [KillPlan(Site("s", O2CB, "read", f"kernel/{name}"), "", 1) for name in "abcdefgh"]
    chosen = share(many, 3)
    assert share(reversed(many), 3) == chosen
    assert len(chosen) == 3
    # Adding or removing a site changes at most one other.
    assert len(set(share(many[1:], 3)) & set(chosen)) >= 2


@needs_strace
@pytest.mark.process
@pytest.mark.long
def test_daemon_dying_while_strace_detaches_does_not_hang_the_test(tmp_path: Path) -> None:
    """If a threaded process is killed while strace detaches, strace waits forever (in about one run of ten)."""
    for number in range(10):
        with subprocess.Popen((sys.executable, "-c", _THREADS), stdout=subprocess.PIPE) as victim:
            assert victim.stdout is not None
            victim.stdout.readline()
            with Strace.recorder(victim.pid, tmp_path / f"{number}.strace") as trace:
                victim.kill()
                trace.stop()
            assert victim.wait(DEADLINE) == -signal.SIGKILL
