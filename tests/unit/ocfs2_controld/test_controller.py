"""What ocfs2_controld makes of the engine's membership, where its two services disagree."""

from libo2cb.engine.port import Configured, ConfiguredNode, EngineDown, EngineUp, Members
from ocfs2_controld import controller
from ocfs2_controld.core.cluster import Fence, FencePhase
from ocfs2_controld.core.events import FenceDone, KernelFound, MountsRead, Proof
from ocfs2_controld.core.settings import Settings
from ocfs2_controld.core.state import State
from ocfs2_controld.drivers.links.driver import LINKS
from ocfs2_controld.group.membership import has_left
from protocol.frozen import FrozenMap
from protocol.identity import Life, NodeIdentity, Ring
from tests.support.reports import cluster, report

FS = "F" * 32
NODES = tuple(ConfiguredNode(n, f"n{n}", f"10.0.0.{10 + n}") for n in (1, 2, 3, 4))


def told(*members: Members, spoke: Ring) -> State:
    """n4's mind after these words of the membership; n1 last spoke on the channel in that ring."""
    state = controller.begin(Settings("boot", "run", 100, LINKS))
    state, _ = controller.step(state, 0.0, (EngineUp("demo", 4, NODES), *members))
    return state.__class__(**{**{f: getattr(state, f) for f in state.__slots__}, "last_ring": FrozenMap({1: spoke})})


def test_who_was_cut_off_alone_does_not_take_the_others_for_gone() -> None:
    # n4 is cut off, sees the others "leave", and is back; n1's daemon had died meanwhile, and n1 was never away.
    alone = Members(Ring(12, 4), False, (4,), (), (1, 2, 3))
    back = Members(Ring(16, 1), True, (1, 2, 3, 4), (1, 2, 3), ())
    assert not has_left(told(alone, back, spoke=Ring(8, 1)), Life(1, "b1"))


def test_who_left_a_quorate_part_and_came_back_is_a_new_life() -> None:
    fast = Members(Ring(12, 1), True, (1, 2, 3, 4), (1,), (1,))
    assert has_left(told(fast, spoke=Ring(8, 1)), Life(1, "b1"))


def test_a_departure_before_the_last_word_is_over() -> None:
    fast = Members(Ring(12, 1), True, (1, 2, 3, 4), (1,), (1,))
    assert not has_left(told(fast, spoke=Ring(12, 1)), Life(1, "b1"))


def test_who_is_not_a_member_any_more_has_left() -> None:
    without = Members(Ring(12, 2), False, (2, 4), (), (1, 3))
    assert has_left(told(without, spoke=Ring(8, 1)), Life(1, "b1"))


def test_a_fence_goes_by_what_a_node_was_called_while_it_was_configured() -> None:
    # n3 dies, and is taken out of the configuration before it is fenced, as for another address.
    state = controller.begin(Settings("boot", "run", 100, LINKS))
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
    state = controller.begin(Settings("boot", "run", 100, LINKS))
    found = (MountsRead(FrozenMap({FS: ("/mnt",)})), KernelFound(FrozenMap({FS: (4,)}), old))
    state, _ = controller.step(state, 0.0, (*found, EngineUp("demo", 4, moved)))
    assert state.identity == old, "B must not link this node at an address that its own kernel does not have"
    without, _ = controller.step(
        controller.begin(Settings("boot", "run", 100, LINKS)), 0.0, (EngineUp("demo", 4, moved),)
    )
    assert without.identity == new


def test_a_fence_that_fails_for_days_is_tried_again() -> None:
    # At a try a minute a power switch that is away for a weekend has refused thousands.
    state = controller.begin(Settings("boot", "run", 100, LINKS, fence_retry_seconds=5.0, max_fence_retry=60.0))
    state.fences = FrozenMap({Life(1, "b1"): Fence(FencePhase.RUNNING, attempts=5000)})
    state, _ = controller.step(state, 300_000.0, (FenceDone(1, Proof.NOTHING, "no route to the power switch"),))
    fence = state.fences[Life(1, "b1")]
    assert (fence.phase, fence.due) == (FencePhase.FAILED, 300_060.0)


def test_a_daemon_that_hangs_goes_alone_also_while_another_is_started_anew() -> None:
    # F runs on n2 and n3. n3's daemon hangs, and n1's new one, of the lowest number, has no table yet.
    world = cluster(3)
    for number in (2, 3):
        world.client(number, "F")
        world.settle()
    world.pause(3, "ocfs2_controld")
    world.kill_ocfs2(1)
    world.start_ocfs2(1)
    world.wait(60)
    assert [n for n, node in world.nodes.items() if node.power] == [1, 2], "n3 was fenced"
    for number in (1, 2):
        found = report(world, number)
        assert (found.ready, found.engine.members, found.waits) == (True, (1, 2), ())
        assert [m.phase for m in found.groups[0].members] == ["running"]


def test_who_went_on_without_a_daemon_that_answers_again_starts_anew() -> None:
    # n1's daemon hangs, and n2's new one knows nobody who could say whether n1 has a table.
    world = cluster(2)
    world.pause(1, "ocfs2_controld")
    world.kill_ocfs2(2)
    world.start_ocfs2(2)
    world.wait(40)
    assert report(world, 2).ready
    world.go_on(1, "ocfs2_controld")
    world.settle()
    assert world.nodes[2].ocfs2 is None, "it has ended, and the service manager starts it again"
    world.start_ocfs2(2)
    world.settle()
    one, other = (world.nodes[n].ocfs2 for n in (1, 2))
    assert one is not None
    assert other is not None
    assert (one.table, set(one.present)) == (other.table, {1, 2})
