"""The lab itself: whatever it starts ends with it, and its checkers can detect a violation."""

import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Final

import pytest

from libo2cb.sandbox.kernel.tree import SandboxFs
from tests.process.lab import DAEMONS, until
from tests.real.corosync.cluster import Settings as Corosync
from tests.real.corosync.keeper import Namespace, end_all, processes_in
from tests.real.corosync.lab import RealLab, Settings
from tests.real.corosync.namespaces import SOURCE, environment
from tests.real.corosync.rings import undelivered

pytestmark = pytest.mark.process

BRINGS_UP: Final = """
from tests.real.corosync.lab import RealLab
with RealLab.of(2) as lab:
    volume = lab.volume("vm")
    lab["n1"].mount(volume, "/vm")
    print(lab.sandbox.root, *(seat.machine.holder.pid for seat in lab.cluster.seats.values()), flush=True)
    input()
"""


@pytest.mark.long
def test_nothing_is_left_of_a_lab_whose_process_is_killed() -> None:
    command = (sys.executable, "-c", BRINGS_UP)
    with subprocess.Popen(
        command, cwd=SOURCE, env=environment(), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as run:
        assert run.stdout is not None
        home, *holders = run.stdout.readline().split()
        networks = [Namespace.of(int(pid)) for pid in holders]
        assert len(processes_in(networks)) >= 2 * (2 + len(DAEMONS))  # on each a holder, a corosync, and both daemons
        run.send_signal(signal.SIGKILL)
    try:
        until("the keeper has ended all processes", lambda: not processes_in(networks))
        until("the directory is removed", lambda: not Path(home).exists())
    finally:
        end_all(networks)
        for network in networks:
            network.close()


def test_nothing_is_left_of_a_lab_whose_test_fails() -> None:
    networks: list[Namespace] = []

    def fails() -> None:
        with RealLab.of(1) as lab:
            networks.append(Namespace.of(lab.cluster.seats[1].machine.holder.pid))
            lab.hang_engine("n1")
            raise LookupError

    with pytest.raises(LookupError):
        fails()
    assert not processes_in(networks)
    networks[0].close()


@pytest.mark.long
def test_undetected_failure_does_not_count_as_settled() -> None:
    """The token time-out is much longer than the check takes."""
    with RealLab.of(2, Settings(corosync=Corosync(token=20_000))) as lab:
        lab.rest()
        assert list(undelivered(lab)) == []
        lab.kill_engine("n2")
        assert "n1: corosync's ring is [1, 2], not [1]" in list(undelivered(lab))


@pytest.mark.long
def test_running_fence_command_does_not_count_as_settled() -> None:
    with RealLab.of(1) as lab:
        lab.rest()
        fence = lab.run(lab["n1"], ["sh", "-c", "sleep 600; exit", "libo2cb.sandbox.cli", "kill"], {})
        until("the lab sees the fence command", lambda: any("switches a node off" in what for what in lab._moving()))
        os.killpg(fence.process.pid, signal.SIGKILL)
        fence.wait()
        lab.rest()


@pytest.mark.long
def test_checkers_detect_a_violation() -> None:
    """The link of a live member is removed behind the daemon's back."""
    with RealLab.of(1) as lab:
        n1, vm = lab["n1"], lab.volume("vm")
        n1.mount(vm, "/vm")
        n1.group(vm, links=[1])
        lab.rest()
        assert lab.violations(at_rest=True) == ""
        SandboxFs(n1.home.root).unlink(f"demo/heartbeat/{vm.uuid}/n1")
        assert "invariant violated" in lab.violations(at_rest=True)
