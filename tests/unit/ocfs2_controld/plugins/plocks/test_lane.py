"""What simulation and search do not check about lanes: messages, limits, status, the real journal and real corosync."""

import asyncio
import errno
import os
import socket
from contextlib import AsyncExitStack
from io import FileIO

import pytest

from ocfs2_controld.plugins.plocks import device, lane, listing, messages, service
from ocfs2_controld.plugins.plocks.journal import Journal
from ocfs2_controld.plugins.plocks.plugin import _unanswered
from ocfs2_controld.plugins.plocks.records import RECORD, RESULT
from ocfs2_controld.plugins.plocks.service import LockService
from protocol.plocks import LockRecord, Verb, encode, unpack_record
from tests.engine.adapters import running_corosync
from tests.engine.recorder import PATIENCE
from tests.plocks.cluster import LockCluster
from tests.plocks.kernel import ADDRESS, FSID, drain, record
from tests.plocks.proofs import CHASING
from tests.support.waiting import eventually

NO_TIMERS = ("tick", "sweep")


def call(cluster, node, calls, owner=1):
    """Return how many messages were delivered."""
    cluster.todo[node, owner] = calls.split()
    return cluster.rest(NO_TIMERS)


def ping_pong(nodes, laps, files=1, idle=0, **options):
    """Return the cluster, and the messages that one node got for each lock."""
    cluster, size = LockCluster(*[[]] * (nodes + idle), **options), nodes + 1
    for file in range(files):
        for n in range(nodes):
            call(cluster, n + 1, f"W{n}@{file}", file + 1)
        for n in range(nodes):
            steps = (f"W{(at + 1) % size}@{file} u{at % size}@{file}" for at in range(n, n + laps * size))
            cluster.todo[n + 1, file + 1] = " ".join((*steps, f"c@{file}")).split()
    received = cluster.rest(NO_TIMERS) / (nodes + idle - 1)
    assert not any(cluster.todo.values()), "it has waited for a timer"
    return cluster, received / (nodes * laps * size * files)


@pytest.mark.parametrize(
    ("options", "most"), [({}, 1.1), ({"files": 3}, 1.1), ({"idle": 2}, 1.2), ({"older": (2,)}, 2.1)]
)
def test_a_hand_over_between_two_nodes_takes_one_message_and_no_timer(options, most):
    assert ping_pong(2, 12, **options)[1] < most


@pytest.mark.parametrize("nodes", [2, 3, 5])
def test_any_number_of_nodes_stay_in_their_lanes(nodes, monkeypatch):
    closed, close = [], lane.Lane.close
    monkeypatch.setattr(lane.Lane, "close", lambda *arguments: closed.append(close(*arguments)))
    ping_pong(nodes, 8)
    assert nodes <= len(closed) <= 4 * nodes


def waiting_in_a_lane():
    cluster = LockCluster([], [], before=f"{CHASING} 1:W0")
    manager = cluster.nodes[1].manager
    assert manager.table.lane_waiters
    return cluster, manager


def test_status_dlm_tool_and_the_fallback_see_a_waiter_in_a_lane():
    _, manager = waiting_in_a_lane()
    counts = listing.counts(manager, FSID, "vm")
    assert (counts.files, counts.held, counts.waiting) == (1, 1, 1)
    assert [(x.start, x.waiting) for x in listing.local_locks(manager, FSID)] == [(2, False), (0, True)]
    assert list(_unanswered(manager.table)) == [record("W", 1, 0, 0)]


@pytest.mark.parametrize("before", [CHASING, f"{CHASING} 1:W0"], ids=["the request", "another one"])
def test_the_limits_apply_in_a_lane_and_count_its_waiter(before):
    manager = LockCluster([], [], before=before).nodes[1].manager
    quota, raw = manager.table.quota, record("W", 1, 1, 1)
    quota.user_limit = 1 + len(manager.table.lane_waiters)
    assert not manager.try_fast_path(raw, 0.0)
    drain(manager.handle_request(raw, 0.0))
    assert [RESULT.unpack(reply) for (reply,) in manager.table.writes] == [(-errno.ENOLCK,)]


def reserved_for_n1():
    """n2 has returned byte 0 to n1, which has not asked for it, and waits for it again."""
    cluster = LockCluster([], [], before=f"{CHASING} 2:W1 2:u0 2:W0")
    assert cluster.nodes[1].manager.lanes[FSID, 0].reserved
    assert cluster.nodes[2].kernel.calls
    return cluster


def test_an_unused_reserved_range_is_given_up_at_the_second_check():
    cluster = reserved_for_n1()
    for waits in (True, False):
        cluster.do(("sweep", 1))
        cluster.rest(NO_TIMERS)
        assert bool(cluster.nodes[2].kernel.calls) == waits


@pytest.mark.parametrize("calls", ["u2", "c", "W1", "W7"])
def test_a_reservation_ends_when_its_process_does_something_else(calls):
    cluster = reserved_for_n1()
    cluster.nodes[1].now += 1  # too late for a turn
    call(cluster, 1, calls)
    assert (FSID, 0) not in cluster.nodes[1].manager.lanes
    cluster.rest(("sweep",))
    assert not cluster.nodes[2].kernel.calls


def test_f_setlk_never_waits_for_a_reservation():
    cluster = LockCluster([], [], before=f"{CHASING} 2:W1 2:u0")
    call(cluster, 2, "w0")
    assert (1, 0, 0) in cluster.nodes[2].kernel.holds


def test_a_long_held_lock_opens_no_lane():
    cluster = LockCluster([], [], before="1:W9 1:W0 1:u0 2:W0 1:W0")
    assert cluster.nodes[1].manager.table.undecided


@pytest.mark.parametrize(
    "change",
    [{"start": 1, "end": 1}, {"exclusive": False}, {"end": 2**63}, {"verb": 99}],
    ids=["another range", "for reading", "out of range", "an unknown verb"],
)
def test_an_unexpected_answer_grants_nothing_in_a_lane(change):
    _, manager = waiting_in_a_lane()
    (serial,) = manager.lanes[FSID, 0]._asked
    give = LockRecord(Verb.GIVE, 1, FSID, serial, exclusive=True)
    (message,) = encode([give._replace(**change), give])
    assert messages.try_fast_message(manager, 2, message) == message
    assert not manager.table.writes


def test_a_loan_ends_when_a_third_node_asks_for_its_range():
    cluster = LockCluster([], [], [], before=f"{CHASING} 2:W1 2:u0 1:W0 1:u2 2:W2 2:u1 1:W1 1:u0 1:W2")
    manager = cluster.nodes[1].manager
    assert (0, 0) in manager.lanes[FSID, 0]._loans
    (message,) = encode([LockRecord(Verb.ASK, 1, FSID, 1, exclusive=True, wait=True)])
    assert messages.try_fast_message(manager, 3, message) == message


def test_a_loan_does_not_replace_the_dropped_right_of_another_node():
    cluster = LockCluster([], [], [], before=f"{CHASING} 2:W1 2:u0 1:W0 1:u2 2:W2 2:u1 1:W1 1:u0")
    manager = cluster.nodes[1].manager
    assert (2, 2) in manager.lanes[FSID, 0]._loans
    del manager.volumes[FSID].files[0].rights[3]
    assert not manager.try_fast_path(record("W", 1, 2, 2), 0.0)


def test_a_file_is_not_idle_while_a_thread_waits_in_its_lane(monkeypatch):
    monkeypatch.setattr("ocfs2_controld.plugins.plocks.manager.IDLE_FILES", 0)
    _, manager = waiting_in_a_lane()
    assert manager.try_fast_path(record("u", 1, 2, 2), 0.0)
    drain(manager.drop_idle_files())
    assert 0 in manager.volumes[FSID].files
    assert listing.counts(manager, FSID, "vm").files == 1


def lane_of_n1(before=CHASING):
    """After CHASING, n1 holds byte 2, which n2 waits for, and has lent byte 0."""
    manager = LockCluster([], [], before=before).nodes[1].manager
    manager.out.take()
    return manager.lanes[FSID, 0]


def sent(own):
    return [LockRecord(*unpack_record(each)) for each in own._out.take()]


def wait_for(own, start, end):
    assert own.wait(record("W", 1, start, end), 1, start, end, [2])
    own.file.record_request(start, end, 0.0)


def test_a_give_of_only_the_first_bytes_grants_nothing():
    own = lane_of_n1()
    wait_for(own, 5, 6)
    (ask,) = sent(own)
    assert not own.handle_give(2, ask.serial, 5, 5)
    assert own.handle_give(2, ask.serial, 5, 6)


def test_the_answer_to_a_withdrawn_ask_gives_no_right():
    own = lane_of_n1()
    assert own.handle_give(2, 1, 0, 0)
    assert own.file.missing_rights(0, 0, True) == [2]


def test_a_waiter_takes_the_last_place_in_line_and_nothing_passes_it():
    own = lane_of_n1()
    before = own._out.clock
    wait_for(own, 5, 5)
    assert sent(own)[0].value > before
    assert not own.lock(2, 2)
    assert not own.wait(record("W", 2, 7, 7), 2, 7, 7, [2])
    assert not own.handle_give(2, own._loans[0, 0][1], 0, 0)


def test_a_lock_or_an_ask_that_concerns_no_waiter_stays_in_the_lane():
    own = lane_of_n1()
    assert own.lock(2, 2)
    wait_for(own, 5, 5)
    assert own.handle_ask(2, 1, 9, 9, 0)
    assert [each.verb for each in sent(own)] == [Verb.ASK, Verb.GIVE], "it has lent a range that it never used"


@pytest.mark.parametrize("has_a_lock", [False, True])
def test_only_the_unlock_of_its_holder_gives_a_range_away(has_a_lock):
    own = lane_of_n1(f"{CHASING} 1:W0")
    (holder,) = own.file.locks.owners
    if has_a_lock:
        own.file.locks.lock(holder + 1, 9, 9, True, 2)
    assert (2, 2) in own.owed
    assert not own.unlock(holder + 1, 2, 2)
    assert own.unlock(holder, 2, 2)


def test_an_unlock_does_not_give_a_reserved_range_away():
    assert not reserved_for_n1().nodes[1].manager.lanes[FSID, 0].unlock(1, 0, 0)


def test_the_queue_decides_on_a_turn_after_a_lock_that_needed_no_message():
    own = lane_of_n1()
    own.file.record_request(5, 5, 0.0)
    assert not own.unlock(1, 2, 2)


def test_an_unlocked_range_is_given_once(monkeypatch):
    own = lane_of_n1()
    monkeypatch.setattr(lane, "MAX_RANGES", len(own._loans))
    own.handle_drop(*own.owed[2, 2][:2])
    assert own.unlock(1, 9, 9)
    assert own.handle_ask(2, 1, 9, 9, 0)
    assert [each.verb for each in sent(own)] == [Verb.GIVE], "it has too many loans"
    assert not own.handle_ask(2, 2, 9, 9, 0)


def test_a_lane_has_a_limited_number_of_remote_waiters(monkeypatch):
    own = lane_of_n1()
    file = LockCluster([], [], before="1:W0 2:W0").nodes[1].manager.volumes[FSID].files[0]
    assert lane.Lane.fits(file, ADDRESS + 1)
    monkeypatch.setattr(lane, "MAX_RANGES", 0)
    assert not lane.Lane.fits(file, ADDRESS + 1)
    assert not own.handle_ask(2, 1, 2, 3, 0)


def test_the_busy_for_a_loan_is_kept_until_its_give():
    own = lane_of_n1()
    _, serial, _ = own._loans[0, 0]
    own.handle_busy(2, serial)
    assert serial in own._busy
    own.handle_give(2, serial, 0, 0)
    assert serial not in own._busy


def test_closing_withdraws_the_loans():
    own = lane_of_n1()
    _, serial, _ = own._loans[0, 0]
    own.close(1, 0.0)
    assert LockRecord(Verb.DROP, 2, FSID, serial) in sent(own)


async def serving(stack, engine, node, folder):
    """Start a node's service on real corosync, and return it with the kernel's end of its device."""
    kernel, ours = socket.socketpair(type=socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK)
    file = stack.enter_context(FileIO(ours.detach(), "r+"))
    locks = LockService(file, Journal(folder / f"{node}", "boot"), engine.channel(node, "locks"), bool, bool)
    await locks.run(locks.device.create())
    stack.push_async_callback(locks.close)
    stack.callback(asyncio.create_task(locks.serve(node, {FSID: (3 - node,)}, refusing=False)).cancel)
    return locks, stack.enter_context(kernel)


@pytest.mark.slow
def test_ping_pong_on_real_corosync_excludes_and_survives_compactions_and_a_restart_of_corosync(tmp_path, monkeypatch):
    monkeypatch.setattr(device, "SPARE_SLOTS", 64)
    monkeypatch.setattr(service, "MAX_STAY", 0.1)
    monkeypatch.setattr(service, "LINGER_MS", 5)
    holders, fetched = {0: 0, 1: 1}, []

    def priority(pid=0):
        return os.sched_getparam(pid).sched_priority

    async def fcntl(kernel, kind, byte):
        kernel.send(record(kind, 1, byte % 3, byte % 3))
        assert RESULT.unpack(await asyncio.get_running_loop().sock_recv(kernel, RECORD.size)) == (0,)

    async def chase(kernel, first, engine):
        for at in range(first, first + 60):
            await fcntl(kernel, "W", at + 1)
            assert holders.setdefault((at + 1) % 3, first) == first
            del holders[at % 3]
            await fcntl(kernel, "u", at)
            if (first, at) == (1, 30):
                await engine.do(2, "kill")
                await engine.do(2, "start")
        holders.pop((at + 1) % 3)
        kernel.send(record("c", 1))

    async def scenario():
        async with running_corosync(2) as engine, AsyncExitStack() as stack, asyncio.timeout(3 * PATIENCE):
            nodes = [await serving(stack, engine, node, tmp_path) for node in (1, 2)]
            of_corosync = priority(engine.cluster.seats[1].corosync.pid)
            for byte, (locks, kernel) in enumerate(nodes):
                await fcntl(kernel, "W", byte)
                source = locks._pollable.source
                locks._pollable.source = lambda source=source: fetched.append((source(), priority())) or fetched[-1][0]
            await asyncio.gather(*(chase(kernel, first, engine) for first, (_, kernel) in enumerate(nodes)))
            await eventually(
                lambda: not any(locks.device.table.quota.total or locks.manager.lanes for locks, _ in nodes)
            )
        assert {during for source, during in fetched if source} == {of_corosync}
        assert priority() == 0

    asyncio.run(scenario())
