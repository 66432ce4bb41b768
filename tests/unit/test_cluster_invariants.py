"""Violates once each invariant that simulation, transcripts and search check at an action, with either driver."""

from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import replace

import pytest

from libo2cb.events import Event, log
from o2cb_controld import actions as o2do
from ocfs2_controld.core import actions as ocdo
from ocfs2_controld.core.events import Call
from protocol.frozen import FrozenMap
from protocol.identity import Life
from tests.cluster.checked import CheckedCluster
from tests.cluster.invariants import InvariantCluster, InvariantViolation
from tests.cluster.simulated import O2CB, OCFS2, Client, uuid
from tests.search.checks import CheckedModel

F = uuid("F")
LIVES = ["1/boot1", "2/boot1", "3/boot1"]


def add_log_line(cluster: InvariantCluster, number: int, event: Event, **fields: object) -> None:
    """Add a log line of ocfs2_controld."""
    cluster._note(cluster.nodes[number], OCFS2, log(event, fs=F, **fields))


def does(cluster: InvariantCluster, number: int, action: object) -> None:
    """Perform an action of ocfs2_controld or o2cb_controld."""
    node = cluster.nodes[number]
    if isinstance(action, o2do.Action):
        node.o2cb_todo.append(action)
        cluster._o2cb_act(node)
    else:
        node.ocfs2_todo.append(action)
        cluster._ocfs2_act(node)


def starts(cluster: InvariantCluster, number: int, members: list[str], lost: list[str], count: int = 9) -> None:
    ring = cluster.engine.engines[number].ring
    add_log_line(cluster, number, Event.GROUP_STARTED, start=f"{ring}#{count}", members=members, lost=lost)


def stop(cluster: InvariantCluster, *numbers: int) -> None:
    """Mark the group as stopped in these nodes' states."""
    for number in numbers:
        node = cluster.nodes[number]
        assert node.ocfs2 is not None
        local = replace(node.ocfs2.local(F), running=False)
        node.ocfs2 = replace(node.ocfs2, locals=FrozenMap({**node.ocfs2.locals, F: local}))


def cut_off(cluster: InvariantCluster) -> None:
    """Partition n1 from the others, and deliver the events."""
    cluster.engine.cut([[1], [2, 3]])
    cluster.settle()


def removes_a_linked_node(cluster: InvariantCluster) -> None:
    does(cluster, 1, o2do.RemoveNode(2, "n2"))


def closes_the_lock_of_a_linked_node(cluster: InvariantCluster) -> None:
    does(cluster, 1, ocdo.CloseLock((2, "10.0.0.12", 7777)))


def links_a_node_without_an_entry(cluster: InvariantCluster) -> None:
    does(cluster, 1, ocdo.CallKernel(Call.LINK, F, 9))


def links_without_a_lock(cluster: InvariantCluster) -> None:
    cluster.nodes[1].kernel = cluster.nodes[1].kernel.close_all("ocfs2")
    does(cluster, 1, ocdo.CallKernel(Call.LINK, F, 2))


def links_an_old_address(cluster: InvariantCluster) -> None:
    kernel = cluster.nodes[1].kernel
    nodes = tuple(replace(n, address="10.0.0.99") if n.number == 2 else n for n in kernel.nodes)
    cluster.nodes[1].kernel = replace(kernel, nodes=nodes)
    cluster.check_invariants()


def writes_unlinked(cluster: InvariantCluster) -> None:
    cluster.nodes[1].kernel = cluster.nodes[1].kernel.unlink(F, "n2")
    cluster.check_invariants()


def starts_without_quorum(cluster: InvariantCluster) -> None:
    cut_off(cluster)
    starts(cluster, 1, LIVES[:1], [])


def fences_without_quorum(cluster: InvariantCluster) -> None:
    cut_off(cluster)
    does(cluster, 1, ocdo.RunFence(Life(2, "boot1"), "n2", "10.0.0.12"))


def evicts_without_quorum(cluster: InvariantCluster) -> None:
    cut_off(cluster)
    does(cluster, 1, ocdo.Evict(2, ""))


def starts_before_all_have_stopped(cluster: InvariantCluster) -> None:
    starts(cluster, 1, LIVES, [])


def finishes_a_start_that_a_member_lacks(cluster: InvariantCluster) -> None:
    ring = cluster.engine.engines[1].ring
    add_log_line(cluster, 1, Event.GROUP_FINISHED, start=f"{ring}#9", members=LIVES)


def starts_with_the_recovered(cluster: InvariantCluster) -> None:
    stop(cluster, 1, 2, 3)
    cluster.recovered.add((Life(3, "boot1"), F, Life(2, "boot1")))
    starts(cluster, 1, LIVES, [])


def starts_with_a_boot_that_a_peer_recovered(cluster: InvariantCluster) -> None:
    stop(cluster, 1, 2, 3)
    cluster.falsely_fenced.add(Life(3, "boot1"))
    starts(cluster, 1, LIVES[:2], LIVES[2:])
    starts(cluster, 2, LIVES, [], 10)


def answers_before_it_is_linked(cluster: InvariantCluster) -> None:
    does(cluster, 2, ocdo.CallKernel(Call.UNLINK, F, 1))
    cluster.nodes[1].clients[99] = Client(1, "F", "ocfs2")
    does(cluster, 1, ocdo.Answer(99, 0, "mount it"))


def answers_for_an_older_start(cluster: InvariantCluster) -> None:
    cluster.nodes[1].mounts.clear()
    cluster.made.clear()
    cluster.nodes[1].clients[99] = Client(1, "F", "ocfs2")
    does(cluster, 1, ocdo.Answer(99, 0, "mount it"))


def starts_without_a_writer(cluster: InvariantCluster) -> None:
    starts(cluster, 1, LIVES[:2], LIVES[2:])


def fences_a_new_boot(cluster: InvariantCluster) -> None:
    does(cluster, 1, ocdo.RunFence(Life(2, "boot0"), "n2", "10.0.0.12"))


def o2cb_ends(cluster: InvariantCluster) -> None:
    does(cluster, 1, o2do.Exit(0))


def o2cb_allows_a_shutdown(cluster: InvariantCluster) -> None:
    does(cluster, 1, o2do.AnswerShutdown(1, True, ""))


def ocfs2_ends(cluster: InvariantCluster) -> None:
    does(cluster, 1, ocdo.Exit(0, "asked"))


def ocfs2_allows_a_shutdown(cluster: InvariantCluster) -> None:
    does(cluster, 1, ocdo.AnswerShutdown(1, True, ""))


def unexpected_log_entry(cluster: InvariantCluster) -> None:
    cluster._note(cluster.nodes[1], O2CB, log(Event.SURPRISE, state="idle", cause="x"))


BREAKS: dict[Callable[[InvariantCluster], None], str] = {
    removes_a_linked_node: "invariant 1: n1 asks to remove n2",
    closes_the_lock_of_a_linked_node: "invariant 1: n1 closes the lock of n2",
    links_a_node_without_an_entry: "invariant 2: n1 would link n9, which has no entry",
    links_without_a_lock: "invariant 2: n1 would link n2 without its lock",
    links_an_old_address: "invariant 4: n1 and n2 write to F; its link is to 10.0.0.99",
    writes_unlinked: "invariants 4, 10: n1 and n2 write to F",
    starts_without_quorum: "invariant 6: n1 starts .* without quorum",
    fences_without_quorum: "invariant 6: n1 fences without quorum",
    evicts_without_quorum: "invariant 6: n1 evicts n2 without quorum",
    starts_before_all_have_stopped: "invariant 6: n1 starts .*, and n2 has not stopped",
    finishes_a_start_that_a_member_lacks: "invariant 7: n1 finishes START .*, which n1 has not performed",
    starts_with_the_recovered: "invariant 9: n1 starts .* with 3/boot1, which 2/boot1 has recovered",
    starts_with_a_boot_that_a_peer_recovered: "invariant 9: n2 starts .* with 3/boot1, which 1/boot1 has recovered",
    answers_before_it_is_linked: "invariant 10: n1 answers 0, and n2 does not link n1",
    answers_for_an_older_start: "invariant 10: n1 answers 0 after START",
    starts_without_a_writer: "invariant 11: n1 starts .* without n3, which can write",
    fences_a_new_boot: "invariant 11: n1 fences n2 although it knows of its new boot",
    o2cb_ends: "invariant 15: o2cb_controld of n1 exits",
    o2cb_allows_a_shutdown: "invariant 15: o2cb_controld of n1 allows the engine to stop",
    ocfs2_ends: "invariant 15: ocfs2_controld of n1 exits",
    ocfs2_allows_a_shutdown: "invariant 15: ocfs2_controld of n1 allows the engine to stop",
    unexpected_log_entry: "unexpected log entry",
}


@pytest.mark.parametrize("kind", [CheckedCluster, CheckedModel])
@pytest.mark.parametrize("breaks", BREAKS, ids=lambda it: it.__name__)
def test_action_that_violates_an_invariant_is_detected(
    kind: type[InvariantCluster], breaks: Callable[[InvariantCluster], None]
) -> None:
    cluster = kind(3)
    cluster.manual_fences = True
    for number in cluster.nodes:
        cluster.power_on(number)
    cluster.settle()
    for number in cluster.nodes:
        cluster.client(number, "F")
        cluster.settle()
    cluster.check_invariants()
    with pytest.raises(InvariantViolation, match=BREAKS[breaks]):
        breaks(cluster)


def three_nodes_up():
    cluster = CheckedCluster(3)
    for number in cluster.nodes:
        cluster.power_on(number)
    cluster.settle()
    return cluster


@pytest.mark.parametrize(
    ("had_quorum", "has_read", "excused"), [(True, False, True), (True, True, False), (False, False, False)]
)
def test_a_start_without_quorum_is_excused_only_until_the_loss_is_read(had_quorum, has_read, excused):
    cluster = three_nodes_up()
    cluster.power_off(2)
    cluster.power_off(3)
    cluster.settle()
    cluster.lower_votes(1)
    if had_quorum:
        cluster.settle()
    cluster.engine.configure(cluster.engine.nodes)
    if has_read:
        cluster.settle()
    with nullcontext() if excused else pytest.raises(InvariantViolation, match="without quorum"):
        starts(cluster, 1, LIVES[:1], LIVES[1:])


@pytest.mark.parametrize(("fenced", "count", "excused"), [(True, 8, True), (True, 10, False), (False, 8, False)])
def test_a_start_without_a_writer_is_excused_only_if_it_is_outdated_and_its_node_is_fenced(fenced, count, excused):
    cluster = three_nodes_up()
    cluster.client(3, "F")
    cluster.settle()
    stop(cluster, 3)
    starts(cluster, 3, LIVES[2:], [], 9)
    if fenced:
        cluster.falsely_fenced.add(Life(1, "boot1"))
    with nullcontext() if excused else pytest.raises(InvariantViolation, match="n3, which can write"):
        starts(cluster, 1, LIVES[:2], [], count)


def with_a_recovered_boot(*, mounted):
    """n2 has recovered n3 on F, although n3 still runs. It may have another filesystem mounted."""
    cluster = three_nodes_up()
    if mounted:
        cluster.client(3, "G")
        cluster.settle()
    cluster.falsely_fenced.add(Life(3, "boot1"))
    cluster.recovered.add((Life(3, "boot1"), F, Life(2, "boot1")))
    return cluster


def test_a_recovered_boot_may_not_return_while_it_has_another_filesystem_mounted():
    cluster = with_a_recovered_boot(mounted=True)
    with pytest.raises(InvariantViolation, match="invariant 9"):
        starts(cluster, 1, LIVES, [])


@pytest.mark.parametrize(("mounted", "members", "excused"), [(False, 3, True), (True, 3, False), (False, 1, False)])
def test_a_recovered_boot_is_excused_only_if_it_meets_the_others_without_a_mount(mounted, members, excused):
    cluster = with_a_recovered_boot(mounted=mounted)
    add_log_line(cluster, 3, Event.CHANGE_COMPLETE, members=LIVES[-members:])
    assert (not cluster.recovered) == excused
