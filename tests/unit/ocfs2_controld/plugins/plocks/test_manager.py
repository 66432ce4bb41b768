"""What simulation and search do not judge: what locks cost, who comes first, and threads."""

import errno
import sys
from itertools import count, permutations

import pytest

from ocfs2_controld.plugins.plocks import manager as minds
from ocfs2_controld.plugins.plocks.file import GAP, TURN
from ocfs2_controld.plugins.plocks.manager import LockMind
from ocfs2_controld.plugins.plocks.records import RESULT
from ocfs2_controld.plugins.plocks.table import LockBook
from tests.plocks.kernel import FSID, record
from tests.plocks.world import LockWorld


def run(world, node, program, owner=1, but=()):
    """How many messages it took."""
    world.todo[node, owner] = program.split()
    return world.rest(but)


def holders(world):
    return [n for n, node in world.nodes.items() if node.kernel.holds]


def alone():
    mind = LockMind(LockBook(), 1, 0, 0.0)
    mind.groups({FSID: ()}, 0.0)
    return mind


def test_a_file_that_one_node_uses_costs_one_question():
    world = LockWorld([], [])
    assert run(world, 1, "r5") == 2
    assert run(world, 1, "w0-9 u3 g7 c W2 c") == 0


@pytest.mark.parametrize("programs", [("r0 u0", "r0 c"), ("w0 u0", "w1 u1")])
def test_nodes_that_are_not_in_each_others_way_fall_silent(programs):
    world = LockWorld([], [])
    assert [run(world, n, programs[n - 1]) for n in (1, 2) * 3] == [2, 2, 0, 0, 0, 0]


@pytest.mark.parametrize("order", list(permutations((1, 2, 3))))
def test_nodes_get_a_lock_in_the_order_in_which_they_asked(order):
    world = LockWorld([], [], [])
    for n in order:
        run(world, n, "W0")
    for n in order * 3:
        assert holders(world) == [n]
        world.nodes[n].now += 1
        run(world, n, "u0", but=("hear",))
        for other in {*order} - {n}:  # as with corosync: nobody hears an answer before what it answers
            world.do(("hear", other, n))
        run(world, n, "W0")


def test_a_crowd_that_waits_for_one_range_asks_once():
    world = LockWorld([], [])
    run(world, 1, "w0")
    assert sum(run(world, 2, "W0 c", owner) for owner in range(50)) == 1
    assert run(world, 1, "c") == 1
    assert not world.nodes[2].kernel.calls


def test_a_busy_node_keeps_a_file_for_one_turn_and_no_longer():
    world = LockWorld([], [])
    run(world, 1, "W0 u0 W0")
    run(world, 2, "W0")
    assert run(world, 1, "u0 W0 u0 W0", but=("tick",)) == 0
    assert holders(world) == [1]
    world.do(("tick", 1))
    run(world, 1, "u0 W0", but=("tick",))
    assert holders(world) == [2]


@pytest.mark.parametrize(("again", "longest"), [("u0 W0", TURN), ("u0", GAP)])
def test_a_turn_ends_at_its_limit_or_when_the_node_stops_locking(again, longest):
    world = LockWorld([], [])
    run(world, 1, "W0 u0 W0")
    run(world, 2, "W0")
    run(world, 1, again, but=("tick",))
    node = world.nodes[1]
    began = node.now
    while holders(world) != [2] and node.now < began + 1:
        node.now += GAP / 4
        node.mind.tick(node.now)
        world._act(1, node)
        run(world, 1, again if holders(world) == [1] else "", but=("tick",))
    assert node.now - began == pytest.approx(longest, abs=GAP / 2)


def test_a_daemon_that_is_away_holds_up_only_the_files_of_its_node():
    world = LockWorld([], [])
    run(world, 2, "w0@1")
    world.do(("kill", 2))
    run(world, 1, "w0@2 w1@1", but=("start",))
    assert set(world.nodes[1].kernel.holds) == {(1, 2, 0)}
    world.rest()
    assert set(world.nodes[1].kernel.holds) == {(1, 2, 0), (1, 1, 1)}


def test_idle_files_are_forgotten_on_all_nodes(monkeypatch):
    monkeypatch.setattr(minds, "IDLE_FILES", 4)
    world = LockWorld([], [])
    run(world, 1, "w0 " + " ".join(f"w0@{n} c@{n}" for n in range(1, 100)))
    kept = set(world.nodes[1].mind.book.locks[FSID])
    assert 0 in kept
    assert len(kept) <= 10
    assert world.nodes[2].mind.volumes[FSID].peers._uses[1].numbers == kept


def test_a_thread_that_waits_while_another_closes_the_file_is_interrupted():
    mind = alone()
    for raw in (record("w", 1), record("W", 2), record("c", 2)):
        mind.request(raw, 0.0)
    assert [RESULT.unpack(answer)[0] for (answer,) in mind.book.writes] == [0, -errno.EINTR]


def lines(raws):
    """Lines of Python that these requests take."""
    mind, counter, before = alone(), count(), sys.gettrace()

    def trace(*_):
        next(counter)
        return trace

    sys.settrace(trace)
    try:
        for raw in raws:
            if not mind.at_once(raw, 0.0):
                mind.request(raw, 0.0)
    finally:
        sys.settrace(before)
    return next(counter)


@pytest.mark.parametrize(
    "what",
    [lambda n: (1, 2 * n, 2 * n), lambda n: (n, n, n), lambda n: (1, 0, 0, n)],
    ids=["locks", "owners", "files"],
)
def test_work_grows_as_locks_do(what):
    few, many = (lines([record(kind, *what(n)) for kind in "wu" for n in range(size)]) for size in (1000, 10_000))
    assert many < 10.5 * few
