"""Signals, closes, deadlocks and the order of waiters. Simulation and search check what is safe; this, what is fair."""

import asyncio
import errno
import fcntl
import os
import re
import struct
from itertools import permutations
from pathlib import Path

import pytest

from ocfs2_controld.plugins.plocks import deadlock_watch, listing, lockspaces, procfs
from ocfs2_controld.plugins.plocks.deadlock_watch import DeadlockWatch
from ocfs2_controld.plugins.plocks.file import TURN
from ocfs2_controld.plugins.plocks.manager import LockManager
from ocfs2_controld.plugins.plocks.questions import KernelLock, ListLocks
from ocfs2_controld.plugins.plocks.records import CANCEL, ERESTARTSYS, RESULT
from ocfs2_controld.plugins.plocks.remote_deadlocks import Blocked, between_nodes
from ocfs2_controld.plugins.plocks.table import LockTable
from protocol.plocks import LAST_BYTE
from tests.plocks.cluster import LockCluster
from tests.plocks.kernel import FSID, PlockKernel, drain, record


def run(cluster, node, program, owner=1, but=()):
    cluster.todo[node, owner] = program.split()
    cluster.rest(but)


def later(cluster, seconds):
    for node in cluster.nodes.values():
        node.now += seconds


def holders(cluster):
    return [(n, owner) for n, node in cluster.nodes.items() for owner, _, _ in node.kernel.holds]


def results(*requests, kernel=None):
    manager = LockManager(LockTable(), 1, 0)
    drain(lockspaces.set_groups(manager, {FSID: ()}, 0.0))
    for raw in requests:
        drain(manager.handle_request(raw, 0.0), kernel)
    return [RESULT.unpack(reply)[0] for replies in manager.table.writes for reply in replies]


def cancel(owner, byte=0):
    raw = record("W", owner, byte, byte)
    return raw[:12] + bytes((CANCEL, 1, 0)) + raw[15:]


def test_a_signal_lets_the_kernel_restart_the_wait():
    assert results(record("w", 1), record("W", 2), cancel(2), kernel=PlockKernel()) == [0, -ERESTARTSYS, -errno.ENOENT]


def test_lockd_and_one_of_two_threads_get_a_plain_cancel():
    assert results(record("w", 1), record("W", 2), cancel(2)) == [0, 0]
    assert results(record("w", 1), record("W", 2), record("W", 2), cancel(2), kernel=PlockKernel()) == [0, 0]


def test_once_the_kernel_has_cancelled_a_wait_a_close_by_another_thread_ends_none():
    scene = (record("w", 1), record("w", 2, 5, 5), record("W", 2), record("c", 2), record("u", 1))
    assert results(*scene) == [0, 0, -errno.EINTR, 0]
    assert results(record("w", 1), record("W", 3), cancel(3), *scene)[2:] == [0, 0, 0, 0]


@pytest.mark.parametrize("readers", [2, 3, 10])
def test_one_of_two_readers_that_upgrade_gets_edeadlk_whoever_else_reads(readers):
    cluster = LockCluster([])
    for owner in range(readers - 1, 0, -1):
        run(cluster, 1, "r0", owner)
    run(cluster, 1, "r0", 0)
    run(cluster, 1, "W0", 1)
    run(cluster, 1, "W0", 0)
    assert cluster.nodes[1].kernel.errors == [(0, errno.EDEADLK)]


@pytest.mark.parametrize("skew", [{}, {1: 3600.0}, {2: 3600.0}, {3: 3600.0}], ids=str)
@pytest.mark.parametrize("nodes", sorted(set(permutations((1, 1, 2, 3)))), ids=str)
def test_waiters_are_served_in_order_even_with_a_wrong_clock(nodes, skew):
    cluster, waiters = LockCluster([], [], [], skew=skew), [(n, owner) for owner, n in enumerate(nodes, start=2)]
    for n in (2, 3, 1):  # by these first requests, each node has heard of the others' clocks
        run(cluster, n, "W0 u0")
        later(cluster, 1.0)
    for n, owner in [(1, 1), *waiters]:
        run(cluster, n, "W0", owner)
        later(cluster, 1.0)
    for n, owner in [(1, 1), *waiters]:
        assert holders(cluster) == [(n, owner)]
        run(cluster, n, "u0", owner, but=("receive",))
        for other in cluster.nodes.keys() - {n}:  # as with corosync, a reply is never delivered before its request
            while cluster.queues[n, other]:
                cluster.do(("receive", other, n))
        cluster.rest()
        later(cluster, 1.0)


def test_a_waiter_with_a_timer_gets_its_turn_beside_a_node_that_keeps_locking():
    cluster, timers = LockCluster([], []), ("tick", "sweep")
    run(cluster, 1, "W0 u0 W0", but=timers)
    for step in range(100):  # n1 holds the lock for 2 ms at a time, and n2 is interrupted every 24 ms
        if step % 12 == 0:
            if step:
                cluster.do(("signal", 2, 1, False))
            run(cluster, 2, "W0", but=timers)
        later(cluster, 0.002)
        run(cluster, 1, "u0 W0", but=timers)
        if holders(cluster) == [(2, 1)]:
            break
    assert step * 0.002 < 2 * TURN


def cycle_of(cluster, local_node=1):
    locks = (("vm", x) for node in cluster.nodes.values() for x in listing.local_locks(node.manager, FSID))
    return between_nodes(locks, local_node)


def test_a_cycle_through_three_nodes_is_found_by_them_and_ends_no_wait():
    cluster = LockCluster([], [], [], [])
    for n in (1, 2, 3):
        run(cluster, n, f"w0@{n}")
    run(cluster, 4, "W0@1")
    for n in (1, 2):
        run(cluster, n, f"W0@{n + 1}")
    assert cycle_of(cluster) == ()
    run(cluster, 3, "W0@1")
    assert cycle_of(cluster) == (Blocked(1, 1, "vm", 2), Blocked(2, 1, "vm", 3), Blocked(3, 1, "vm", 1))
    assert cycle_of(cluster, 4) == ()
    assert all(node.kernel.calls for node in cluster.nodes.values())


def test_readers_and_other_ranges_make_no_cycle():
    cluster = LockCluster([], [], [])
    for n, program in ((3, "w5@1 w5@2"), (1, "r0@1 R0-5@2"), (2, "r0@2 R0-5@1")):
        run(cluster, n, program)
    assert cycle_of(cluster) == ()


@pytest.mark.parametrize(
    ("answers", "reported"), [([()], 0), ([("a",), ()], 0), ([None, ("a",), ("a",), ("a",), ()], 1)], ids=str
)
def test_a_long_wait_costs_one_search_and_a_deadlock_is_reported_after_two(monkeypatch, answers, reported):
    monkeypatch.setattr(deadlock_watch, "LONG_SECONDS", 0)
    left, reports = list(answers), []

    async def search():
        return left.pop(0)

    watch = DeadlockWatch(lambda: ["a waiter"], search)
    for _ in range(2):
        asyncio.run(watch.run(lambda: reports.append(watch.found)))
    assert (left, reports, watch.found) == ([], [("a",)] * reported, ())


LOCKS = """\
1: POSIX  ADVISORY  WRITE 812 fd:10:77 5 9
1: -> POSIX  ADVISORY  READ 813 fd:10:77 5 5
2: OFDLCK ADVISORY  READ -1 fd:10:77 100 EOF
3: FLOCK  ADVISORY  WRITE 814 fd:10:77 0 EOF
4: POSIX  ADVISORY  WRITE 815 08:00:77 0 EOF
"""


def tree(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return root


def test_the_kernels_list_is_read_for_the_right_volume(tmp_path):
    mounts = "40 20 253:16 / /vm rw - ocfs2 /dev/dm-16 rw\n"
    root = tree(tmp_path, {"proc/locks": LOCKS, "proc/self/mountinfo": mounts, "sys/fs/gfs2/c:web/id": "8:0\n"})
    local = f"sys/fs/gfs2/other:{'A' * 32}"  # it has the name of a lockspace, but does not use it
    tree(root, {f"{local}/id": "8:0\n", f"{local}/lock_module/proto_name": "lock_nolock\n"})
    tree(root, {f"{local}/lock_module/first": "1\n"})
    volumes = {1: ("A" * 32, ("/vm",)), 2: ("web", ()), 3: ("B" * 32, ())}
    assert procfs.list_locks(ListLocks({(1, 77), (2, 77), (2, 78)}), volumes, root) == {
        (1, 77): [KernelLock(5, 9, True, 812), KernelLock(100, LAST_BYTE, False, -1, is_ofd=True)],
        (2, 77): [KernelLock(0, LAST_BYTE, True, 815)],
        (2, 78): [],
    }
    assert procfs.list_locks(ListLocks({(3, 77)}), volumes, root) is None


def test_the_locks_of_a_process_are_read_from_the_real_kernel(tmp_path, monkeypatch):
    with (tmp_path / "file").open("w+") as file:
        fcntl.lockf(file, fcntl.LOCK_EX, 5, 3)
        fcntl.fcntl(file, fcntl.F_OFD_SETLK, struct.pack("hhqqi4x", fcntl.F_RDLCK, 0, 100, 0, 0))
        major, minor, number = re.search(
            r"(\w+):(\w+):(\d+)", Path(f"/proc/self/fdinfo/{file.fileno()}").read_text()
        ).groups()
        monkeypatch.setattr(procfs, "_device", lambda *_: os.makedev(int(major, 16), int(minor, 16)))
        found = procfs.list_locks(ListLocks({(1, int(number))}, {os.getpid(), 2**30}), {1: ("vm", ())})
    assert sorted(found[1, int(number)]) == [
        KernelLock(3, 7, True, os.getpid()),
        KernelLock(100, LAST_BYTE, False, -1, True),
    ]


@pytest.mark.parametrize(("threads", "pending", "signalled"), [(0, 0, True), (8, 0, False), (8, 0x200, True)])
def test_on_an_nfs_server_a_cancel_counts_as_a_signal_only_if_one_is_pending(tmp_path, threads, pending, signalled):
    status = f"State:\tD (disk sleep)\nSigPnd:\t{0:016x}\nShdPnd:\t{pending:016x}\nSigBlk:\t{1:016x}\n"
    root = tree(tmp_path, {"proc/fs/nfsd/threads": f"{threads}\n", "proc/7/task/8/status": status})
    assert procfs.is_signalled(7, root) is signalled
    assert procfs.is_signalled(os.getpid(), root) is (not threads)


@pytest.mark.parametrize(("release", "cancels"), [("6.1.0-40-amd64", False), ("6.12.48+deb13", True), ("7.0", True)])
def test_which_kernels_are_known_to_cancel(release, cancels):
    assert procfs.surely_cancels(release) is cancels


@pytest.mark.parametrize(
    ("state", "threads", "blocked", "found"),
    [("D", 1, 0, {7}), ("D", 2, 0, set()), ("D", 1, 0x2000, set()), ("S", 1, 0, set())],
)
def test_a_signal_that_an_old_kernel_ignores_is_found_if_it_must_be_the_waiters(
    tmp_path, state, threads, blocked, found
):
    status = f"State:\t{state} (x)\nThreads:\t{threads}\nSigPnd:\t0\nShdPnd:\t2000\nSigBlk:\t{blocked:x}\n"
    assert procfs.have_a_signal([7, 8], tree(tmp_path, {"proc/7/status": status})) == found


def test_such_a_signal_ends_the_wait_unless_that_has_ended_meanwhile():
    manager = LockManager(LockTable(), 1, 0)
    drain(lockspaces.set_groups(manager, {FSID: ()}, 0.0))
    for raw in (record("w", 1), record("W", 2), record("W", 3)):
        drain(manager.handle_request(raw, 0.0))
    signalled = list(manager.table.waiters.values())
    drain(manager.handle_request(record("u", 1), 0.0))
    drain(manager.interrupt(signalled, 0.0))
    assert [RESULT.unpack(reply)[0] for (reply,) in manager.table.writes] == [0, 0, 0, -ERESTARTSYS]
