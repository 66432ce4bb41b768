"""The safety rules of fs/dlm: each is violated once, next to a similar run that obeys it.

Errnos are compared with a real kernel's in tests/kernel/test_dlm.py.
"""

import pytest

from libo2cb.kernel.dlm.port import Waits
from libo2cb.sandbox.kernel.dlm.barrier import Barrier
from libo2cb.sandbox.kernel.dlm.model import DlmKernel, UnsafeCall
from libo2cb.sandbox.kernel.dlm.parts import Fate
from protocol.frozen import EMPTY

A, N = 1, 2


def node(kernel: DlmKernel, number: int) -> DlmKernel:
    name = str(number)
    made = kernel.make_comm(name).set_comm(name, number).add_address(name, b"10.0.0.%d" % number)
    return made.set_local(name, 1) if number == A else made


def link(kernel: DlmKernel, *numbers: int, space: str = "F") -> DlmKernel:
    kernel = kernel if space in kernel.links else kernel.make_links(space)
    for number in numbers:
        kernel = kernel.make_link(space, str(number)).set_link(space, str(number), number)
    return kernel


@pytest.fixture
def alone() -> DlmKernel:
    """A, which knows N, and has no lockspace."""
    return node(node(DlmKernel().make_cluster("cluster").open_monitor(), N), A)


@pytest.fixture
def both(alone: DlmKernel) -> DlmKernel:
    """A and N are in F, which runs."""
    return link(alone.join("F"), A, N).start("F").answer("F", 0)


def test_lockspace_goes_through_join_and_leave_events(both: DlmKernel) -> None:
    assert (both.owed, both.blocked) == ("", "")
    leaving = both.leave("F")
    assert (leaving.owed, leaving.blocked, leaving.spaces["F"].waits) == ("F", "F", Waits.LEAVE)
    left = leaving.stop("F").answer("F", 0)
    assert (left.owed, left.blocked) == ("", "F"), "the next join should wait until the kernel has finished"
    assert left.end("F").spaces == EMPTY


def test_removing_a_member_of_a_running_lockspace_is_unsafe(both: DlmKernel) -> None:
    with pytest.raises(UnsafeCall, match="while a running lockspace has it") as broken:
        both.remove_comm("2")
    assert broken.value.after is not None
    assert "2" not in broken.value.after.comms, "the kernel performs the removal"
    assert both.stop("F").remove_comm("2").spaces["F"].running is False


def test_removing_an_unlinked_member_before_the_stop_is_unsafe(both: DlmKernel) -> None:
    with pytest.raises(UnsafeCall, match="while a running lockspace has it"):
        both.remove_link("F", "2").remove_comm("2")


def test_start_with_the_old_entry_of_a_failed_node_is_unsafe(both: DlmKernel) -> None:
    fenced = both.lose(N).stop("F").fence(N).remove_link("F", "2")
    with pytest.raises(UnsafeCall, match="old comms entry"):
        fenced.start("F")
    forgotten = fenced.remove_comm("2")
    assert forgotten.start("F").spaces["F"].running
    assert node(forgotten, N).start("F").spaces["F"].running, "a recreated entry means that N is back"


def test_relinking_the_old_entry_of_a_failed_node_is_unsafe(both: DlmKernel) -> None:
    """N returns before A has started, and is linked again to the entry of its previous boot."""
    fenced = both.lose(N).stop("F").fence(N).remove_link("F", "2")
    with pytest.raises(UnsafeCall, match="old comms entry"):
        link(fenced, N).start("F")
    assert link(node(fenced.remove_comm("2"), N), N).start("F").spaces["F"].running


def test_entry_of_a_node_that_left_cleanly_may_stay(both: DlmKernel) -> None:
    assert both.stop("F").remove_link("F", "2").start("F").has(N)


def test_duplicate_answer_lets_the_next_leave_pass(both: DlmKernel) -> None:
    with pytest.raises(UnsafeCall, match="written twice") as broken:
        both.answer("F", 0)
    assert broken.value.after is not None
    leaving = broken.value.after.leave("F")
    assert (leaving.owed, leaving.spaces["F"].ending) == ("", True)
    with pytest.raises(UnsafeCall, match="control=0 comes after") as hung:
        leaving.stop("F")
    assert hung.value.after is None


def test_unanswered_event_stays_owed(alone: DlmKernel) -> None:
    assert alone.join("F").owed == "F"
    refused = alone.join("F").answer("F", -13)
    assert (refused.owed, refused.spaces["F"].ending) == ("", True)


def test_stop_or_start_after_an_answered_leave_is_unsafe(both: DlmKernel) -> None:
    left = both.leave("F").answer("F", 0)
    with pytest.raises(UnsafeCall, match="control=0 comes after"):
        left.stop("F")
    with pytest.raises(UnsafeCall, match="control=1 comes after"):
        left.start("F")


def test_second_cluster_is_unsafe(both: DlmKernel) -> None:
    with pytest.raises(UnsafeCall, match="takes over"):
        both.make_cluster("another")


def test_removing_the_local_node_under_a_lockspace_is_unsafe(both: DlmKernel) -> None:
    stopped = both.stop("F")
    with pytest.raises(UnsafeCall, match="local comms entry"):
        stopped.remove_comm("1")
    assert stopped.leave("F").answer("F", 0).end("F").remove_comm("1").number == 0


def test_unlinking_a_failed_node_before_its_fence_is_unsafe(both: DlmKernel) -> None:
    lost = both.lose(N).stop("F")
    with pytest.raises(UnsafeCall, match="before it is fenced"):
        lost.remove_link("F", "2")
    assert lost.heal(N).links["F"]["2"].fate is Fate.WELL
    assert "2" not in lost.fence(N).remove_link("F", "2").links["F"]


def test_node_fails_only_in_lockspaces_that_it_is_a_member_of(both: DlmKernel) -> None:
    """N has left F, and dies before A has unlinked it there: it owes nothing, and needs no fence."""
    lost = both.lose(N, frozenset({"G"})).stop("F")
    assert "2" not in lost.remove_link("F", "2").links["F"]


def test_start_with_an_unknown_node_is_unsafe(both: DlmKernel) -> None:
    with pytest.raises(UnsafeCall, match="cannot reach"):
        link(both.stop("F"), 3).start("F")


def test_start_of_a_running_lockspace_with_new_members_is_unsafe(both: DlmKernel) -> None:
    assert both.start("F") == both
    with pytest.raises(UnsafeCall, match="on a running lockspace"):
        link(both, 3).start("F")


def test_the_last_close_of_the_monitor_stops_all(both: DlmKernel) -> None:
    closed = both.close_monitor()
    assert not closed.spaces["F"].running
    with pytest.raises(OSError, match="Protocol driver not attached"):
        closed.join("G")
    assert closed.leave("F").spaces["F"].ending, "the leave should not wait for a daemon"
    assert closed.open_monitor().stop("F").start("F").spaces["F"].running


def test_all_survivors_must_stop_before_one_starts() -> None:
    running = Barrier().start(1).start(2).start(3)
    with pytest.raises(UnsafeCall, match="before all survivors have stopped"):
        running.stop(1).start(1)
    with pytest.raises(UnsafeCall, match="before all survivors have stopped"):
        running.stop(1).stop(2).start(1)
    assert running.stop(1).stop(2).leave(3).start(1).start(2) == Barrier(running=frozenset({1, 2}))
    again = running.stop(1).stop(2).stop(3).start(1)
    with pytest.raises(UnsafeCall, match="before all survivors have stopped"):
        again.start(2).stop(1).start(1)
    assert again.stop(3).start(2).start(3) == running, "a second stop changes nothing"


def test_a_start_may_be_made_late() -> None:
    assert Barrier().start(1).start(2).stop(1).start(3).running == {2, 3}


def test_start_does_not_wait_for_the_stop_of_a_nonmember() -> None:
    assert Barrier().start(1).start(2).stop(1).start(1, {1}).running == {1, 2}


def test_a_joiner_has_no_journal_to_replay(alone: DlmKernel) -> None:
    started = link(alone.join("F"), A, N).start("F")
    assert started.lose(N).stop("F").fence(N).remove_link("F", "2").start("F").spaces["F"].running


def test_equal_kernels_compare_and_hash_equal(both: DlmKernel) -> None:
    again = both.stop("F").start("F")
    assert again == both
    assert hash(again) == hash(both)
