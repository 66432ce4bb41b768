"""What the sandbox's fs/dlm adds to the kernel's rules: calls that are atomic under kills, and an exact journal."""

import errno
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest

from libo2cb.errors import KernelRefusal
from libo2cb.kernel.dlm.port import Running, Waits
from libo2cb.sandbox.kernel.dlm import lease, programs, tree
from libo2cb.sandbox.kernel.dlm.fs import SandboxDlm
from libo2cb.sandbox.kernel.dlm.home import DlmHome
from libo2cb.sandbox.kernel.dlm.model import DlmKernel
from libo2cb.sandbox.kernel.journal import Entry
from libo2cb.sandbox.kernel.tree import boot, clear_fault, clear_stop, set_fault, set_stop
from tests.kernel.conftest import answer, killed_at
from tests.kernel.dlm_lab import CLUSTER, DlmLab, Program, dlm_lab
from tests.kernel.dlm_replay import kernels
from tests.support.kernel_journal import read_journal

F = "kernel/dlm/F"


@pytest.fixture
def home(tmp_path: Path) -> Path:
    return tmp_path / "n1"


@pytest.fixture
def lab(home: Path) -> Iterator[DlmLab]:
    """A node that has joined F."""
    with dlm_lab(home) as made:
        made.up()
        made.joined("F")
        yield made


def lines(home: Path) -> list[Entry]:
    return read_journal(home / "log" / "dlm.jsonl")


def replayed(home: Path) -> DlmKernel:
    """The kernel state according to the journal."""
    return [kernel for _, kernel in kernels(lines(home))][-1]


def files(at: Path) -> dict[str, bytes]:
    return {str(path.relative_to(at)): path.read_bytes() for path in at.rglob("*") if path.is_file()}


def wanted(kernel: DlmKernel, path: tuple[str, ...] = ()) -> dict[str, bytes]:
    found: dict[str, bytes] = {}
    for name, content in tree.directory(kernel, path).items():
        if content is None:
            found |= wanted(kernel, (*path, name))
        else:
            found["/".join((*path, name))] = content
    return found


def test_state_is_mirrored_in_plain_files(lab: DlmLab, home: Path) -> None:
    shown = home / "kernel" / "dlm" / "sys"
    assert (shown / CLUSTER / "comms/2/addr_list").read_text() == "AF_INET\t127.0.0.2\n"
    assert (shown / F / "recover_status").read_text() == "ff\n"
    assert files(shown) == wanted(DlmHome(home).current())
    lab.left("F")
    assert not (shown / F).exists()
    assert files(shown) == wanted(DlmHome(home).current())


def test_journal_replays_to_the_current_state(lab: DlmLab, home: Path) -> None:
    assert answer(lab.fs.rmdir, f"{CLUSTER}/comms/9") == "ENOENT"
    assert replayed(home) == DlmHome(home).current()
    reported = [
        (e["call"], e["path"], e["errno"], e.get("log")) for e in lines(home) if e["path"] in {"F", f"{F}/control"}
    ]
    assert reported == [
        ("join", "F", 0, ["dlm: F: joining the lockspace group..."]),
        (
            *("write", f"{F}/control", 0),
            ["dlm: F: dlm_recover 1", "dlm: F: dlm_recover 1 generation 1 done: 0 ms"],
        ),
        ("took", "F", 0, None),
    ]
    assert lines(home)[-1]["errno"] == errno.ENOENT


def test_journal_marks_calls_that_would_break_a_cluster(lab: DlmLab, home: Path) -> None:
    """A real kernel reports nothing. Our port would have refused each of these calls."""
    lab.lockspaces.link("F", 2)
    lab.lockspaces.stop("F")
    lab.lockspaces.start("F")
    assert answer(lab.fs.rmdir, f"{CLUSTER}/comms/2") == "ok"
    assert lines(home)[-1]["breaks"] == "a node's comms entry is removed while a running lockspace has it"
    lab.lockspaces.stop("F")
    assert answer(lab.fs.write, f"{F}/control", b"1") == errno.errorcode[errno.EDEADLK], "a real call never returns"
    assert lines(home)[-1]["breaks"] == "a lockspace starts with a node that the kernel cannot reach"
    assert replayed(home) == DlmHome(home).current()


CALLS: dict[str, Callable[[Path], object]] = {
    "mkdir": lambda home: SandboxDlm(home).mkdir(f"{CLUSTER}/comms/3"),
    "rmdir": lambda home: SandboxDlm(home).rmdir(f"{CLUSTER}/comms/2"),
    "write": lambda home: SandboxDlm(home).write(f"{F}/control", b"0"),
    "open monitor": lambda home: SandboxDlm(home).open_monitor(),
    "clear": lambda home: DlmHome(home).clear(),
}


@pytest.mark.parametrize("call", CALLS)
@pytest.mark.long
def test_a_kill_at_any_point_leaves_the_kernel_as_before_or_as_after(lab: DlmLab, home: Path, call: str) -> None:
    del lab
    before, seen, undone = DlmHome(home).current(), [], 0
    for count in range(1, 500):
        again = home.with_name("again")
        shutil.copytree(home, again, symlinks=True)
        # Hold the monitor, because no process has the copied one open.
        held = os.open(again / "kernel" / "dlm" / "monitor", os.O_RDWR)
        lease.take(held)
        killed = killed_at(count, partial(CALLS[call], again))
        seen.append(DlmHome(again).current())
        if seen[-1].cluster:
            # The next caller gets the lock although its holder was killed, and repairs the state.
            SandboxDlm(again).write(f"{CLUSTER}/mark", b"1")
            now = DlmHome(again).current()
            assert replayed(again) == now
            assert files(again / "kernel" / "dlm" / "sys") == wanted(now)
            assert len(list((again / "kernel" / "dlm").glob("state.*"))) <= 2
            assert list((again / "kernel" / "dlm" / "aside").iterdir()) == []
        undone += any(line["call"] == "undone" for line in lines(again))
        os.close(held)
        shutil.rmtree(again)
        if not killed:
            break
    else:
        pytest.fail("the call never completed")
    assert all(kernel in (before, seen[-1]) for kernel in seen)
    assert seen[0] == before
    if call not in {"open monitor", "clear"}:
        assert seen[-1] != before
        assert undone, "no kill fell between a journal line and its effect, so that case is untested"


def test_finished_join_returns_while_the_next_one_is_pending(lab: DlmLab, home: Path) -> None:
    """F's program and a killed mount resume late, after G's join has begun. Neither blocks that join."""
    mount = lab.programs.process("M", "o2cb")
    lab.event("M", Waits.JOIN)
    with DlmHome(home).locked():  # so that it is not stopped while holding the lock
        mount.send_signal(signal.SIGSTOP)
        os.waitpid(mount.pid, os.WUNTRACED)
    lab.let_in("M")
    program = lab.join("G")
    lab.event("G", Waits.JOIN)
    DlmHome(home).change("took", "F")
    mount.kill()
    mount.wait()
    lab.let_in("G")
    assert program.answer() == "ok"
    lab.event("M", Waits.LEAVE)
    lab.let_go("M")
    assert [space.name for space in lab.lockspaces.lockspaces()] == ["F", "G"]


def test_refused_join_of_a_dead_program_leaves_nothing(lab: DlmLab) -> None:
    mount = lab.programs.process("G")
    lab.event("G", Waits.JOIN)
    mount.kill()
    mount.wait()
    lab.lockspaces.answer("G", errno.EPERM)
    assert [space.name for space in lab.lockspaces.lockspaces()] == ["F"]


def test_the_daemons_death_closes_the_monitor_unless_it_is_kept(lab: DlmLab, home: Path) -> None:
    lab.lockspaces.stop("F")
    lab.lockspaces.start("F")
    text = "import os, sys, time; os.write(1, b'.'); time.sleep(600)"
    monitor = lab.lockspaces.hold_monitor()
    keeper = subprocess.Popen([sys.executable, "-c", text], pass_fds=[monitor], stdout=subprocess.PIPE)
    assert keeper.stdout is not None
    keeper.stdout.read(1)
    os.close(monitor)
    lab.lockspaces._monitor = None
    assert lab.until("F", lambda _: True).running is Running.RUNNING
    keeper.kill()
    keeper.wait()
    keeper.stdout.close()
    assert lab.until("F", lambda _: True).running is Running.STOPPED
    assert lines(home)[-1]["call"] == "close_monitor"


def test_leaving_an_unknown_lockspace_fails(lab: DlmLab, home: Path) -> None:
    del lab
    assert answer(programs.leave, home, "G") == "EINVAL"


def test_boot_resets_the_kernel(lab: DlmLab, home: Path) -> None:
    assert lab.lockspaces.lockspaces()
    boot(home)
    assert DlmHome(home).current() == DlmKernel()
    assert SandboxDlm(home).listdir("kernel/config/dlm") == []
    lab.up()
    lab.joined("G")
    assert replayed(home) == DlmHome(home).current()
    DlmHome(home).clear()
    DlmHome(home).clear()
    assert DlmHome(home).current() == DlmKernel()
    assert not (home / "kernel" / "dlm" / "sys").exists()


def test_injected_faults_and_stops_take_effect(lab: DlmLab, home: Path) -> None:
    set_fault(home, "rmdir", f"{CLUSTER}/comms/2", errno.EBUSY)
    with pytest.raises(KernelRefusal) as refusal:
        lab.nodes.remove_node(2)
    assert refusal.value.errno == errno.EBUSY
    clear_fault(home, "rmdir", f"{CLUSTER}/comms/2")
    set_fault(home, "read", f"{F}/*", errno.EIO)
    assert answer(lab.fs.read, f"{F}/id") == "EIO"
    clear_fault(home, "read", f"{F}/*")
    set_stop(home, "rmdir", "*/comms/2")
    child = os.fork()
    if child == 0:
        SandboxDlm(home).rmdir(f"{CLUSTER}/comms/2")
        os._exit(0)
    assert os.WIFSTOPPED(os.waitpid(child, os.WUNTRACED)[1])
    assert [node.number for node in lab.nodes.nodes()] == [1], (
        "it should stop after the effect, without holding the lock"
    )
    clear_stop(home, "rmdir", "*/comms/2")
    os.kill(child, signal.SIGCONT)
    assert os.waitpid(child, 0)[1] == 0


def test_lost_events_make_the_port_report_every_lockspace(lab: DlmLab, home: Path) -> None:
    received: list[str] = []
    lab.lockspaces._changed = received.append
    program = Program(lambda: programs.join(home, "G"))
    lab.event("G", Waits.JOIN)
    assert received == ["G"]
    set_fault(home, "read", "events", errno.ENOBUFS)
    lab.lockspaces.answer("G", errno.EPERM)
    assert program.answer() == "EPERM"
    program = Program(lambda: programs.join(home, "G"))
    lab.event("G", Waits.JOIN)
    # How often G is reported depends on how many reads its events are spread over.
    assert set(received[1:]) == {"F", "G"}, "any lockspace may have lost an event"
    clear_fault(home, "read", "events")
    lab.lockspaces.answer("G", errno.EPERM)
    assert program.answer() == "EPERM"


def test_many_calls_leave_no_files_but_the_journal(lab: DlmLab, home: Path) -> None:
    begin = time.monotonic()
    for number in range(100):
        lab.fs.write(f"{CLUSTER}/mark", b"%d" % number)
    assert time.monotonic() - begin < 60
    assert len(list((home / "kernel" / "dlm").iterdir())) < 10
