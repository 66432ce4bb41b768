"""The lab itself: whatever it starts ends with it, and its checkers can detect a violation."""

import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Final

import pytest

from libo2cb.kernel.tasks.processes import Process
from libo2cb.sandbox.homes import read_record
from libo2cb.sandbox.kernel.tree import SandboxFs
from tests.process.lab import DAEMONS, OCFS2, Lab, until

pytestmark = pytest.mark.process

ROOT: Final = Path(__file__).parents[2]
BRINGS_UP: Final = """
from tests.process.lab import Lab
with Lab.up(1) as lab:
    print(lab.sandbox.root, flush=True)
    input()
"""


def processes(lab: Lab) -> list[Process]:
    """The hub and all daemons."""
    hub = read_record(lab.sandbox.hub_record)
    assert hub is not None
    return [hub, *(node.process(daemon) for node in lab.nodes.values() for daemon in DAEMONS)]


def test_nothing_is_left_of_a_lab_whose_test_fails() -> None:
    known: list[Process] = []

    def fails() -> None:
        with Lab.up(1) as lab:
            known.extend(processes(lab))
            lab["n1"].freeze(OCFS2)
            raise LookupError

    with pytest.raises(LookupError):
        fails()
    assert len(known) == 3
    assert not any(process.alive() for process in known)


def test_process_that_escaped_its_power_off_is_killed_and_reported() -> None:
    known: list[Process] = []

    def escapes() -> None:
        with Lab.up(1, daemons=False) as lab:
            # Its parent exits at once, and no node has a record of it, so only the subreaper finds it.
            command = ("/bin/sh", "-c", "sleep 600 >/dev/null & echo $!")
            environ = {**os.environ, "HOME": str(lab.sandbox.root)}
            shell = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, env=environ)
            orphan = Process.of(int(shell.stdout))
            assert orphan is not None
            known.append(orphan)

    with pytest.raises(AssertionError, match="left behind: pid"):
        escapes()
    assert not known[0].alive()


def test_an_interrupt_in_the_start_of_a_command_ends_it_and_stays_an_interrupt() -> None:
    known: list[subprocess.Popen[bytes]] = []

    def interrupted() -> None:
        with Lab.up(1, daemons=False) as lab:
            known.append(subprocess.Popen(("sleep", "600"), env={**os.environ, "HOME": str(lab.sandbox.root)}))
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        interrupted()
    assert known[0].poll() is not None


def test_command_with_which_a_node_resets_itself_may_finish() -> None:
    with Lab.up(1, daemons=False) as lab:
        command = (sys.executable, "-m", "libo2cb.sandbox.cli", "--home", lab.sandbox.root, "kill", "n1")
        switch = subprocess.Popen(command, cwd=ROOT, stdout=subprocess.DEVNULL, start_new_session=True)
    assert switch.wait() == 0


@pytest.mark.long
def test_nothing_is_left_of_a_lab_whose_process_is_killed() -> None:
    with subprocess.Popen(
        (sys.executable, "-c", BRINGS_UP), cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as run:
        assert run.stdout is not None
        home = Path(run.stdout.readline().strip())
        records = [home / "hub.json", *(home / "n1" / "run" / "processes" / f"{d}.json" for d in DAEMONS)]
        known = [process for process in map(read_record, records) if process is not None]
        assert len(known) == 3
        run.send_signal(signal.SIGKILL)
    until("the keeper has ended all processes", lambda: not any(process.alive() for process in known))
    until("the directory is removed", lambda: not home.exists())


def test_checkers_detect_a_violation() -> None:
    """The link of a live member is removed behind the daemon's back."""
    with Lab.up(1) as it:
        n1, vm = it["n1"], it.volume("vm")
        n1.mount(vm, "/vm")
        n1.group(vm, links=[1])
        it.rest()
        assert it.violations(at_rest=True) == ""
        SandboxFs(n1.home.root).unlink(f"demo/heartbeat/{vm.uuid}/n1")
        assert "invariant violated" in it.violations(at_rest=True)
