"""What simulation and search do not check: the message cost of locks, fairness, and threads."""

import errno
import random
from itertools import pairwise, permutations

import pytest

from ocfs2_controld.plugins.plocks import held, lockspaces
from ocfs2_controld.plugins.plocks import manager as managers
from ocfs2_controld.plugins.plocks.file import GAP, TURN
from ocfs2_controld.plugins.plocks.manager import LockManager
from ocfs2_controld.plugins.plocks.quota import Quota
from ocfs2_controld.plugins.plocks.records import CANCEL, RESULT
from ocfs2_controld.plugins.plocks.table import LockTable
from protocol.plocks import Verb
from tests.plocks.cluster import LockCluster
from tests.plocks.kernel import FSID, drain, record
from tests.plocks.workloads import WORKLOADS, count_lines


def run(cluster, node, program, owner=1, but=()):
    """Run the program, and return the number of messages that it caused."""
    cluster.todo[node, owner] = program.split()
    return cluster.rest(but)


def holders(cluster):
    return [n for n, node in cluster.nodes.items() if node.kernel.holds]


def alone():
    manager = LockManager(LockTable(Quota(lambda pid: pid // 100)), 1, 0)
    drain(lockspaces.set_groups(manager, {FSID: ()}, 0.0))
    return manager


def test_a_file_that_one_node_uses_costs_one_request():
    cluster = LockCluster([], [])
    assert run(cluster, 1, "r5") == 2
    assert run(cluster, 1, "w0-9 u3 g7 c W2 c") == 0


@pytest.mark.parametrize("programs", [("r0 u0", "r0 c"), ("w0 u0", "w1 u1")])
def test_nodes_with_disjoint_ranges_stop_exchanging_messages(programs):
    cluster = LockCluster([], [])
    assert [run(cluster, n, programs[n - 1]) for n in (1, 2) * 3] == [2, 2, 0, 0, 0, 0]


@pytest.mark.parametrize("order", list(permutations((1, 2, 3))))
def test_nodes_get_a_lock_in_the_order_of_their_requests(order):
    cluster = LockCluster([], [], [])
    for n in order:
        run(cluster, n, "W0")
    for n in order * 3:
        assert holders(cluster) == [n]
        cluster.nodes[n].now += 1
        run(cluster, n, "u0", but=("receive",))
        for other in {*order} - {n}:  # as with corosync, a reply is never delivered before its request
            cluster.do(("receive", other, n))
        run(cluster, n, "W0")


def test_many_waiters_for_one_range_cause_one_request():
    cluster = LockCluster([], [])
    run(cluster, 1, "w0")
    assert sum(run(cluster, 2, "W0 c", owner) for owner in range(50)) == 1
    assert run(cluster, 1, "c") == 1
    assert not cluster.nodes[2].kernel.calls


def test_a_busy_node_keeps_a_file_for_one_turn_and_no_longer():
    cluster = LockCluster([], [])
    run(cluster, 1, "W0 u0 W0")
    run(cluster, 2, "W0")
    assert run(cluster, 1, "u0 W0 u0 W0", but=("tick",)) == 0
    assert holders(cluster) == [1]
    cluster.do(("tick", 1))
    run(cluster, 1, "u0 W0", but=("tick",))
    assert holders(cluster) == [2]


def one_millisecond(cluster, *relocking):
    """Let it pass. The holder then locks again if it is one of these nodes. Returns the holder."""
    for node in cluster.nodes.values():
        node.now += 0.001
    for holder in set(holders(cluster)).intersection(relocking):
        run(cluster, holder, "u0 W0", but=("tick",))
    return holders(cluster)[0]


@pytest.mark.parametrize("pause", [15, 30, 200])
def test_an_occasional_lock_waits_only_for_the_next_unlock_of_a_busy_node(pause):
    cluster = LockCluster([], [])
    run(cluster, 1, "W0")
    for _ in range(3):
        for _ in range(pause):
            one_millisecond(cluster, 1)
        run(cluster, 2, "W0", but=("tick",))
        assert one_millisecond(cluster, 1) == 2
        run(cluster, 2, "u0", but=("tick",))


@pytest.mark.parametrize("nodes", [(1, 2), (1, 2, 3)])
def test_busy_nodes_hand_a_file_over_once_in_a_turn_and_none_starves(nodes):
    cluster = LockCluster(*[[] for _ in nodes])
    run(cluster, 1, "W0")
    for _ in range(100):
        one_millisecond(cluster, 1)
    for node in nodes[1:]:
        run(cluster, node, "W0", but=("tick",))
    history = [one_millisecond(cluster, *nodes) for _ in range(600)]
    changes = sum(before != after for before, after in pairwise(history))
    assert changes == pytest.approx(0.6 / TURN, abs=2)
    assert min(map(history.count, nodes)) >= 100


@pytest.mark.parametrize("kind", "rwRW")
def test_linux_6_1_gets_no_lock_for_a_client_of_nfs3_but_may_unlock(kind):
    manager = alone()
    drain(manager.handle_request(record("w", 1, 9, 9), 0.0))  # the fast path only serves a file that it knows
    raw = record(kind, 2, address=0)
    assert manager.try_fast_path(raw, 0.0) == managers.DECLINED
    drain(manager.handle_request(raw, 0.0))
    assert [lock.start for lock in manager.table.file(FSID, 0)] == [9]
    assert not manager.table.undecided
    assert manager.refusal == managers.NFS3_REFUSAL
    assert manager.try_fast_path(record("u", 2, address=0), 0.0) == managers.GRANTED


def test_a_long_held_lock_does_not_shorten_the_turn():
    cluster = LockCluster([], [])
    run(cluster, 2, "W0")
    run(cluster, 1, "W9 W5 u5 W0")
    run(cluster, 2, "u0 W0", but=("tick",))
    assert run(cluster, 1, "u0 W0 u0 W0", but=("tick",)) == 0
    assert holders(cluster) == [1]


def test_nodes_that_follow_each_other_through_a_file_hand_over_at_each_unlock():
    """CTDB's ping_pong: each node locks the next of three bytes, and then unlocks the previous one."""
    cluster = LockCluster([], [])
    run(cluster, 1, "W0")
    run(cluster, 2, "W1")
    run(cluster, 1, "W1")
    run(cluster, 2, "W2")
    for byte in range(6):
        for node, at in ((2, byte + 1), (1, byte)):
            assert run(cluster, node, f"u{at % 3}", but=("tick", "receive")) == 0
            ((record,),) = cluster.queues[node, 3 - node]
            assert record[0] == Verb.GIVE
            run(cluster, node, f"W{(at + 2) % 3}", but=("tick",))


@pytest.mark.parametrize(("again", "longest"), [("u0 W0", TURN), ("u0", GAP)])
def test_a_turn_ends_at_its_limit_or_when_the_node_stops_locking(again, longest):
    cluster = LockCluster([], [])
    run(cluster, 1, "W0 u0 W0")
    run(cluster, 2, "W0")
    run(cluster, 1, again, but=("tick",))
    node = cluster.nodes[1]
    began = node.now
    while holders(cluster) != [2] and node.now < began + 1:
        node.now += GAP / 4
        drain(node.manager.tick(node.now))
        cluster._act(1, node)
        run(cluster, 1, again if holders(cluster) == [1] else "", but=("tick",))
    assert node.now - began == pytest.approx(longest, abs=GAP / 2)


def test_a_stopped_daemon_blocks_only_the_files_of_its_node():
    cluster = LockCluster([], [])
    run(cluster, 2, "w0@1")
    cluster.do(("kill", 2))
    run(cluster, 1, "w0@2 w1@1", but=("start",))
    assert set(cluster.nodes[1].kernel.holds) == {(1, 2, 0)}
    cluster.rest()
    assert set(cluster.nodes[1].kernel.holds) == {(1, 2, 0), (1, 1, 1)}


def test_idle_files_are_dropped_on_all_nodes(monkeypatch):
    monkeypatch.setattr(managers, "IDLE_FILES", 4)
    cluster = LockCluster([], [])
    run(cluster, 1, "w0 " + " ".join(f"w0@{n} c@{n}" for n in range(1, 100)))
    kept = set(cluster.nodes[1].manager.table.locks[FSID])
    assert 0 in kept
    assert len(kept) <= 10
    assert cluster.nodes[2].manager.volumes[FSID].peers._uses[1].numbers == kept


def test_a_thread_that_waits_while_another_closes_the_file_is_interrupted():
    manager = alone()
    for raw in (record("w", 1), record("W", 2), record("c", 2)):
        drain(manager.handle_request(raw, 0.0))
    assert [RESULT.unpack(answer)[0] for (answer,) in manager.table.writes] == [0, -errno.EINTR]


@pytest.mark.parametrize("name", WORKLOADS)
def test_work_grows_with_the_number_of_locks_and_is_done_in_short_steps(name, monkeypatch):
    monkeypatch.setattr(held, "MAX_INDEXED", 4)
    (few, _), (many, longest) = (count_lines(name, size) for size in (80, 800))
    assert many < 16 * few  # ten times the locks, and the logarithm of the interval tree
    assert longest < 8000


def results(manager, *calls):
    """Make these calls, and return the results that the kernel got."""
    for call in calls:
        if manager.try_fast_path(raw := record(*call), 0.0):
            manager.table.writes += [[raw]] if call[0] != "c" else []
        else:
            drain(manager.handle_request(raw, 0.0))
    replies, manager.table.writes = manager.table.writes, []
    return [RESULT.unpack(reply)[0] for batch in replies for reply in batch]


def limited():
    """A node where a user (pid // 100) may have 4 locks, and all users together 10."""
    manager = alone()
    manager.table.quota.fit_into(10)
    return manager


def test_locks_and_waiters_beyond_a_limit_get_enolck_until_some_are_released():
    manager, no = limited(), -errno.ENOLCK
    assert results(manager, ("w", 100, 0, 0), ("w", 101, 2, 2), ("w", 102, 0, 0, 1), ("W", 103, 0, 0)) == [0, 0, 0]
    assert results(manager, ("w", 104, 9, 9), ("W", 104, 0, 0), ("g", 104, 0, 0)) == [no, no, 1]
    assert "uid 1 (pid 104)" in manager.table.quota.exceeded
    assert results(manager, *(("r", pid, 5, 5) for pid in (200, 201, 202, 203, 300, 301, 302))) == [0] * 6 + [no]
    assert "this node" in manager.table.quota.exceeded
    assert results(manager, ("c", 100), ("w", 104, 9, 9)) == [0, 0]


def test_unlocks_that_split_a_range_always_succeed_and_stay_bounded():
    manager = limited()
    assert set(results(manager, ("w", 100, 0, 999), *(("u", 100, n, n) for n in range(1, 999, 2)))) == {
        0,
        -errno.ENOENT,  # which the kernel reports as success
    }
    assert manager.table.quota.total == 8
    assert results(manager, ("w", 200, 1, 1), ("w", 200, 501, 501)) == [0, -errno.EAGAIN]
    assert results(manager, ("c", 100), ("w", 200, 501, 501)) == [0]


@pytest.mark.parametrize("seed", range(20))
def test_no_waiter_is_lost_among_many_threads_of_few_owners(seed):
    rng, manager = random.Random(seed), alone()  # noqa: S311 (reproducible from the seed)
    table = manager.table
    for _ in range(400):
        start = rng.randrange(4)
        raw = record(rng.choice("RRWWWrwuuuuc"), rng.randrange(5), start, rng.choice((start, 3)))
        if table.undecided and rng.random() < 0.1:
            raw = rng.choice(list(table.undecided.values())).raw
            raw = raw[:12] + bytes((CANCEL, raw[13], 0)) + raw[15:]
        if not manager.try_fast_path(raw, 0.0):
            drain(manager.handle_request(raw, 0.0))
        locks = table.file(FSID, 0)
        assert all(locks.conflict(r.owner, r.start, r.end, r.exclusive) for r in table.undecided.values())
        assert not any(locks.conflict(x.owner, x.start, x.end, x.exclusive) for x in locks)
        assert table.quota.total == len(table.undecided) + len(list(locks))
