"""Many fence disks are asked together, within bounds, and seldom at rest. tests/bench/disks.py has the times."""

import errno
import os
import subprocess
import threading
from collections import Counter
from contextlib import contextmanager
from pathlib import Path

import pytest

from libo2cb.fence import runner
from libo2cb.fence.proof import Proof
from libo2cb.fence.scsi import parallel, record, sg_io
from libo2cb.fence.tester import FenceTester
from protocol.frozen import replace
from tests.process.lab import DAEMONS, OCFS2, Lab, NodeSettings, until
from tests.real.fence.agents import script
from tests.real.fence.pair import Machine
from tests.real.fence.slow_array import SlowArray
from tests.support.fence_agents import configure, until_action
from tests.unit.libo2cb.fence.scsi.sysfs import Sysfs

DISKS = 10
PATHS = {f"sd{disk}p{path}" for disk in range(DISKS) for path in range(2)}


@pytest.fixture
def array(tmp_path):
    return SlowArray(tmp_path, DISKS)


@pytest.fixture
def n1(array, tmp_path, monkeypatch):
    """It has two paths to each disk."""
    monkeypatch.setattr(parallel, "_hanging", set())
    monkeypatch.setattr(parallel, "_threads", parallel._Threads())
    monkeypatch.setattr(parallel, "LATE_SECONDS", 60)
    sysfs = Sysfs(tmp_path, monkeypatch)
    for disk, file in enumerate(array.files):
        sysfs.disk(f"sd{disk}p0", str(disk)), sysfs.disk(f"sd{disk}p1", str(disk))
        sysfs.mapped(file.name, f"mpath-3{disk}", f"sd{disk}p0", f"sd{disk}p1")
    machine = Machine(array, 1)
    machine.note_registration()
    return machine


def before_each_command(monkeypatch, call):
    def execute(title, command, *more, real=runner.execute, **options):
        call(command)
        return real(title, command, *more, **options)

    monkeypatch.setattr(runner, "execute", execute)


def assert_fenced(n1, array):
    result = n1.fence()
    assert (result.proved, "waiting" in result.output) == (Proof.STORAGE_LOST, False), result.output
    assert array.registered() == [{1}] * DISKS


def test_the_first_disk_goes_alone_and_the_others_together(n1, array, monkeypatch):
    others = threading.Barrier(DISKS - 1, timeout=60)

    def meet(command):
        if "-A" in command and command[-1] != "/dev/sd0p0":
            assert array.registered()[0] == {1}
            others.wait()

    before_each_command(monkeypatch, meet)
    assert_fenced(n1, array)
    assert set(array.sent("-k")[-len(PATHS) :]) == PATHS


def test_the_silent_paths_of_all_disks_are_waited_for_together_and_once(n1, array, monkeypatch):
    monkeypatch.setattr(parallel, "LATE_SECONDS", 0.2)
    array.silence([0])

    def is_waiting_for_all():
        return (array.directory / "n1.sent").exists() and sum(it.endswith("p0") for it in array.sent()) == DISKS

    before_each_command(monkeypatch, lambda it: it[-1].endswith("p0") or until("all are asked", is_waiting_for_all))
    try:
        assert_fenced(n1, array)
    finally:
        array.silence([])
        until("the commands end", lambda: not parallel._hanging)


def test_the_commands_at_a_time_are_bounded(n1, array, monkeypatch):
    monkeypatch.setattr(parallel, "MAX_COMMANDS", 6)
    running, counts = [], []

    def execute(*arguments, real=runner.execute, **options):
        running.append(None)
        counts.append(len(running))
        result = real(*arguments, **options)
        running.pop()
        return result

    monkeypatch.setattr(runner, "execute", execute)
    array.delay(0.02)
    assert_fenced(n1, array)
    assert max(counts) <= 6


def test_a_command_that_waits_for_its_turn_is_not_sent_after_a_loss_of_quorum(n1, array, monkeypatch):
    def lose_quorum(command):
        if "-A" in command and command[-1] == "/dev/sd1p0":
            known = record.load(n1.context.run_dir)
            record.save(n1.context.run_dir, replace(known, cluster=replace(known.cluster, has_quorum=False)))

    monkeypatch.setattr(parallel, "MAX_DISKS", 1)
    before_each_command(monkeypatch, lose_quorum)
    assert "lost quorum" in n1.fence().text
    assert array.sent("-A") == ["sd0p0", "sd1p0"]


@pytest.mark.parametrize("short_of", ["threads", "processes"])
def test_a_node_that_is_short_of_resources_fences_and_still_reads_every_path(n1, array, monkeypatch, short_of):
    def no_thread(_):
        raise RuntimeError("can't start new thread")

    def few_processes(command, real=subprocess.Popen, **options):
        if threading.current_thread().name == "disks" and command[-1].endswith("p1"):
            raise OSError(errno.EAGAIN, "Resource temporarily unavailable")
        return real(command, **options)

    if short_of == "threads":
        monkeypatch.setattr(threading.Thread, "start", no_thread)
    else:
        monkeypatch.setattr(parallel, "SHORTAGE_SECONDS", 600)
        monkeypatch.setattr(subprocess, "Popen", few_processes)
    assert_fenced(n1, array)
    assert set(array.sent("-k")[-len(PATHS) :]) == PATHS


def test_a_path_that_this_node_cannot_ask_is_not_taken_for_dead(n1, monkeypatch):
    def no_process(command, real=subprocess.Popen, **options):
        if command[-1] == "/dev/sd3p1":
            raise OSError(errno.ENOMEM, "Cannot allocate memory")
        return real(command, **options)

    monkeypatch.setattr(parallel, "SHORTAGE_SECONDS", 0)
    monkeypatch.setattr(subprocess, "Popen", no_process)
    result = n1.fence()
    assert (result.proved, "Cannot allocate memory" in result.text) == (Proof.NOTHING, True)


def test_the_disks_are_tested_once_for_all_nodes_and_again_in_the_next_round(n1, array):
    tester = FenceTester(n1.fencing, n1.context)
    for node, rounds in (("n1", 1), ("n2", 1), ("n1", 2)):
        assert tester.test(node, runs=True)[0].text.endswith(f"{node} is registered with key 0x{node[1]}")
        assert (Counter(array.sent("-k")), len(array.sent("-A"))) == (dict.fromkeys(PATHS, rounds), rounds * DISKS)


@pytest.fixture
def helper(n1, array, monkeypatch):
    """The helper for SG_IO. The paths of n1 look like SCSI devices, and it has the stand-in as its sg_persist."""
    for name, value in array.sg_io.items():
        monkeypatch.setenv(name, value)
    script(n1.context.run_dir / "sg_persist", f'exec {array.tool("n1")} "$@"')
    monkeypatch.setenv("PATH", str(n1.context.run_dir), prepend=":")
    monkeypatch.setattr(sg_io, "is_scsi_device", lambda _: True)
    monkeypatch.setattr(sg_io, "_helper", helper := sg_io._Helper())
    yield helper
    array.silence([])
    helper._socket.close()
    for child in helper._children:
        child.wait()


@pytest.mark.usefixtures("helper")
def test_only_a_change_of_keys_needs_a_program_unless_the_table_names_one(n1, array):
    by_program, direct = n1.disks[0].read(), Machine(array, 1, sg_persist_path="sg_persist")
    assert not array.sent("SG_IO")
    before = len(array.sent("-n"))
    assert direct.disks[0].read() == by_program
    assert direct.disks[0].test_connection(1).confirms(by_program)
    assert_fenced(direct, array)
    assert len(array.sent("-n")) - before == DISKS
    assert direct.disks[0].test_connection(2).refused


def test_a_helper_that_dies_is_replaced(helper, array):
    disk = Machine(array, 1, sg_persist_path="sg_persist").disks[0]
    reading = disk.read()
    helper._children[0].kill(), helper._children[0].wait()
    assert disk.read() == reading
    programs = array.sent("-n")
    assert (disk.read(), array.sent("-n")) == (reading, programs)


def test_nothing_piles_up_behind_an_ioctl_that_does_not_end(helper, array):
    disk = Machine(array, 1, sg_persist_path="sg_persist").disks[0]
    reading = disk.read()
    impatient = replace(disk, timeout=0.1)
    array.silence([0, 1])
    for _ in range(3):
        assert "did not answer within 0.1 s" in impatient.read().error
        assert "an earlier command" in impatient.transport.reserve(disk.all_paths[0], 1).text
    (child,) = helper._children
    assert len(list(Path(f"/proc/{child.pid}/task").iterdir())) <= 1 + len(disk.all_paths)
    array.silence([])
    assert (disk.read(), array.sent("-n")) == (reading, [])


def test_no_program_follows_one_that_outlives_its_kill(n1, array, monkeypatch):
    killed = []
    monkeypatch.setattr(os, "killpg", lambda pid, _: killed.append(pid))  # as in an uninterruptible wait
    monkeypatch.setattr(runner, "KILL_SECONDS", 0)
    disk = n1.disks[0]
    reading = disk.read()
    array.silence([0, 1])
    errors = [replace(disk, timeout=0.1).read().error for _ in range(3)]
    array.silence([])
    assert all(errors)
    assert len(killed) == len(disk.all_paths)
    assert disk.read() == reading


@contextmanager
def mounted(array, source=None, **settings):
    with Lab.up(2, NodeSettings(driver="dlm", **settings), daemons=False) as lab:
        for node in lab.nodes.values():
            configure(node, array.fencing(node.name))
            for daemon in DAEMONS:
                node.start(daemon, source=source)
        volume = lab.volume("vm")
        for node in lab.nodes.values():
            node.ready()
            until("it has registered", lambda node=node: len(node.lines(OCFS2, "reservation")) == len(array.files))
        array.delay(0.1)
        for node in lab.nodes.values():
            node.mount(volume, "/vm")
        yield lab


def until_at_rest(array):
    until("only the first disk is read", lambda: array.sent("-k")[-3:] == ["lun00"] * 3)


@pytest.mark.apart
@pytest.mark.process
def test_thirty_slow_disks_allow_a_mount_and_are_all_watched_only_after_a_fence(tmp_path):
    array = SlowArray(tmp_path, 30)
    with mounted(array, join=10.0) as lab:
        until_at_rest(array)
        lab.power_off("n2")
        lab["n1"].event(OCFS2, "life_fenced")
        before = Counter(array.sent("-k"))
        since = until("four readings", lambda: (new := Counter(array.sent("-k")) - before)["lun29"] >= 4 and new)
        assert since["lun00"] <= since["lun29"] + 2


NO_THREADS = """
import os, threading

def start(thread, real=threading.Thread.start):
    if os.path.exists(__file__ + ".active"):
        raise RuntimeError("can't start new thread")
    real(thread)

threading.Thread.start = start
"""


@pytest.mark.long
@pytest.mark.process
def test_a_daemon_that_can_start_no_thread_fences_and_recovers(array, tmp_path):
    """The call itself needs a thread, and has to find one among those that the daemon keeps."""
    (tmp_path / "sitecustomize.py").write_text(NO_THREADS)
    with mounted(array, tmp_path) as lab:
        (tmp_path / "sitecustomize.py.active").touch()
        array.delay(0.01)  # each command now follows the last
        lab.power_off("n2")
        fenced = lab["n1"].event(OCFS2, "life_fenced")
        until("the volume runs again", lambda: lab["n1"].lines(OCFS2, "group_started")[-1]["mono"] > fenced["mono"])
    assert array.registered() == [{1}] * DISKS


@pytest.mark.apart
@pytest.mark.process
@pytest.mark.parametrize("disk", [0, DISKS - 1])
@pytest.mark.parametrize("content", [bytes((2, 0, 1)), bytes(3)], ids=["fenced", "keys lost"])
def test_a_change_on_any_disk_is_noticed_at_rest(array, disk, content):
    with mounted(array) as lab:
        until_at_rest(array)
        with array.files[disk].open("r+b") as file:
            file.write(content)
        if any(content):
            until("n1 resets", lambda: not lab.is_on("n1"), 120)
        else:
            until_action(lab["n1"], "has lost this node's key")
