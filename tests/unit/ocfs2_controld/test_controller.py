"""How ocfs2_controld interprets the engine's membership where its two services disagree."""

from libo2cb.engine.port import Configured, ConfiguredNode, EngineDown, EngineUp, Members
from ocfs2_controld import controller
from ocfs2_controld.core.cluster import Fence, FencePhase
from ocfs2_controld.core.events import FenceDone, KernelFound, MountsRead, Proof
from ocfs2_controld.core.state import State
from ocfs2_controld.drivers.links.driver import LINKS
from ocfs2_controld.group.membership import has_left
from protocol.frozen import FrozenMap
from protocol.identity import Life, NodeIdentity, Ring
from tests.support.reports import cluster, report
from tests.support.settings import settings_for

FS = "F" * 32
NODES = tuple(ConfiguredNode(n, f"n{n}", f"10.0.0.{10 + n}") for n in (1, 2, 3, 4))


def state_after(*members: Members, spoke: Ring) -> State:
    """n4's state after these membership events. n1 last sent a CPG message in the ring `spoke`."""
    state = controller.begin(settings_for("boot", "run", 100, LINKS))
    state, _ = controller.step(state, 0.0, (EngineUp("demo", 4, NODES), *members))
    return state.__class__(**{**{f: getattr(state, f) for f in state.__slots__}, "last_ring": FrozenMap({1: spoke})})


def test_isolated_node_does_not_take_the_others_for_departed() -> None:
    # n4 is cut off, sees the others "leave", and returns. n1's daemon has died meanwhile, but n1 never left.
    alone = Members(Ring(12, 4), False, (4,), (), (1, 2, 3))
    back = Members(Ring(16, 1), True, (1, 2, 3, 4), (1, 2, 3), ())
    assert not has_left(state_after(alone, back, spoke=Ring(8, 1)), Life(1, "b1"))


def test_node_that_left_a_quorate_partition_and_returned_has_departed() -> None:
    fast = Members(Ring(12, 1), True, (1, 2, 3, 4), (1,), (1,))
    assert has_left(state_after(fast, spoke=Ring(8, 1)), Life(1, "b1"))


def test_departure_before_the_nodes_last_message_does_not_count() -> None:
    fast = Members(Ring(12, 1), True, (1, 2, 3, 4), (1,), (1,))
    assert not has_left(state_after(fast, spoke=Ring(12, 1)), Life(1, "b1"))


def test_nonmember_has_departed() -> None:
    without = Members(Ring(12, 2), False, (2, 4), (), (1, 3))
    assert has_left(state_after(without, spoke=Ring(8, 1)), Life(1, "b1"))


def test_fence_uses_the_name_that_a_node_had_while_it_was_configured() -> None:
    # n3 dies, and is taken out of the configuration before it is fenced, as for another address.
    state = controller.begin(settings_for("boot", "run", 100, LINKS))
    state, _ = controller.step(state, 0.0, (EngineUp("demo", 4, NODES), Configured(NODES[:2] + NODES[3:])))
    assert state.engine.node(3) is None
    assert (state.engine.name(3), state.engine.known(3)) == ("n3", NODES[2])
    state, _ = controller.step(state, 1.0, (EngineDown("gone"), EngineUp("demo", 4, NODES[3:])))
    assert [state.engine.name(n) for n in (1, 2, 3, 4, 5)] == ["n1", "n2", "n3", "n4", "nodeid 5"]
    moved = ConfiguredNode(3, "new", "10.0.0.99")
    state, _ = controller.step(state, 2.0, (Configured((*NODES[3:], moved)),))
    assert state.engine.known(3) == moved
    assert [*state.engine.former] == [1, 2]


def test_an_address_that_the_kernel_pins_is_kept_until_nothing_pins_it() -> None:
    old, new = NodeIdentity(4, "10.0.0.14", 7777, "n4"), NodeIdentity(4, "10.0.0.99", 7777, "n4")
    moved = (*NODES[:3], ConfiguredNode(4, "n4", new.address))
    state = controller.begin(settings_for("boot", "run", 100, LINKS))
    found = (MountsRead(FrozenMap({FS: ("/mnt",)})), KernelFound(FrozenMap({FS: (4,)}), old))
    state, _ = controller.step(state, 0.0, (*found, EngineUp("demo", 4, moved)))
    assert state.identity == old, "a peer must not link this node at an address that its own kernel does not have"
    without, _ = controller.step(
        controller.begin(settings_for("boot", "run", 100, LINKS)), 0.0, (EngineUp("demo", 4, moved),)
    )
    assert without.identity == new


def test_a_fence_that_fails_for_days_is_tried_again() -> None:
    # At one attempt a minute, a power switch that is down for a weekend fails thousands of times.
    state = controller.begin(settings_for("boot", "run", 100, LINKS, fence_retry_seconds=5.0, max_fence_retry=60.0))
    state.fences = FrozenMap({Life(1, "b1"): Fence(FencePhase.RUNNING, attempts=5000)})
    state, _ = controller.step(state, 300_000.0, (FenceDone(1, Proof.NOTHING, "no route to the power switch"),))
    fence = state.fences[Life(1, "b1")]
    assert (fence.phase, fence.due) == (FencePhase.FAILED, 300_060.0)


def test_hung_daemon_is_removed_alone_even_while_another_restarts() -> None:
    # F runs on n2 and n3. n3's daemon hangs, and n1's new one, of the lowest number, has no table yet.
    sim = cluster(3)
    for number in (2, 3):
        sim.client(number, "F")
        sim.settle()
    sim.pause(3, "ocfs2_controld")
    sim.kill_ocfs2(1)
    sim.start_ocfs2(1)
    sim.wait(60)
    assert [n for n, node in sim.nodes.items() if node.power] == [1, 2], "only n3 should be fenced"
    for number in (1, 2):
        found = report(sim, number)
        assert (found.ready, found.engine.members, found.waits) == (True, (1, 2), ())
        assert [m.phase for m in found.groups[0].members] == ["running"]


def test_daemon_that_ran_without_a_hung_peer_restarts_when_that_answers() -> None:
    # n1's daemon hangs, and n2's new one has no peer that could say whether n1 has a table.
    sim = cluster(2)
    sim.pause(1, "ocfs2_controld")
    sim.kill_ocfs2(2)
    sim.start_ocfs2(2)
    sim.wait(40)
    assert report(sim, 2).ready
    sim.go_on(1, "ocfs2_controld")
    sim.settle()
    assert sim.nodes[2].ocfs2 is None, "it should exit, to be restarted by the service manager"
    sim.start_ocfs2(2)
    sim.settle()
    one, other = (sim.nodes[n].ocfs2 for n in (1, 2))
    assert one is not None
    assert other is not None
    assert (one.table, set(one.present)) == (other.table, {1, 2})
