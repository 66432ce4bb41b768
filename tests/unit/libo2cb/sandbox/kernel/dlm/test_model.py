"""The rules of fs/dlm that a run must not break: each is broken once, and the run beside it that keeps it holds.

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


def test_a_lockspace_lives_from_event_to_event(both: DlmKernel) -> None:
    assert (both.owed, both.blocked) == ("", "")
    leaving = both.leave("F")
    assert (leaving.owed, leaving.blocked, leaving.spaces["F"].waits) == ("F", "F", Waits.LEAVE)
    left = leaving.stop("F").answer("F", 0)
    assert (left.owed, left.blocked) == ("", "F"), "the next join waits until the kernel is through"
    assert left.end("F").spaces == EMPTY


def test_a_node_goes_under_a_running_lockspace(both: DlmKernel) -> None:
    with pytest.raises(UnsafeCall, match="while a running lockspace has it") as broken:
        both.remove_comm("2")
    assert broken.value.after is not None
    assert "2" not in broken.value.after.comms, "the kernel obeys"
    assert both.stop("F").remove_comm("2").spaces["F"].running is False


def test_an_unlinked_node_goes_under_a_running_lockspace(both: DlmKernel) -> None:
    with pytest.raises(UnsafeCall, match="while a running lockspace has it"):
        both.remove_link("F", "2").remove_comm("2")


def test_a_start_after_a_failure_while_the_old_node_stands(both: DlmKernel) -> None:
    fenced = both.lose(N).stop("F").fence(N).remove_link("F", "2")
    with pytest.raises(UnsafeCall, match="old comms entry"):
        fenced.start("F")
    forgotten = fenced.remove_comm("2")
    assert forgotten.start("F").spaces["F"].running
    assert node(forgotten, N).start("F").spaces["F"].running, "made anew: N is back"


def test_a_node_that_was_renewed_too_late_counts_as_failed(both: DlmKernel) -> None:
    """N is back before A has started: linked again, on the entry of the life that died."""
    fenced = both.lose(N).stop("F").fence(N).remove_link("F", "2")
    with pytest.raises(UnsafeCall, match="old comms entry"):
        link(fenced, N).start("F")
    assert link(node(fenced.remove_comm("2"), N), N).start("F").spaces["F"].running


def test_who_has_left_keeps_its_node(both: DlmKernel) -> None:
    assert both.stop("F").remove_link("F", "2").start("F").has(N)


def test_one_answer_too_many_lets_the_leave_pass(both: DlmKernel) -> None:
    with pytest.raises(UnsafeCall, match="written twice") as broken:
        both.answer("F", 0)
    assert broken.value.after is not None
    leaving = broken.value.after.leave("F")
    assert (leaving.owed, leaving.spaces["F"].ending) == ("", True)
    with pytest.raises(UnsafeCall, match="control=0 comes after") as hung:
        leaving.stop("F")
    assert hung.value.after is None


def test_an_answer_that_never_comes_is_owed(alone: DlmKernel) -> None:
    assert alone.join("F").owed == "F"
    refused = alone.join("F").answer("F", -13)
    assert (refused.owed, refused.spaces["F"].ending) == ("", True)


def test_a_stop_after_the_answered_leave(both: DlmKernel) -> None:
    left = both.leave("F").answer("F", 0)
    with pytest.raises(UnsafeCall, match="control=0 comes after"):
        left.stop("F")
    with pytest.raises(UnsafeCall, match="control=1 comes after"):
        left.start("F")


def test_a_second_cluster(both: DlmKernel) -> None:
    with pytest.raises(UnsafeCall, match="takes over"):
        both.make_cluster("another")


def test_this_node_goes_while_a_lockspace_stands(both: DlmKernel) -> None:
    stopped = both.stop("F")
    with pytest.raises(UnsafeCall, match="local comms entry"):
        stopped.remove_comm("1")
    assert stopped.leave("F").answer("F", 0).end("F").remove_comm("1").number == 0


def test_a_lost_life_is_unlinked_before_its_fence(both: DlmKernel) -> None:
    lost = both.lose(N).stop("F")
    with pytest.raises(UnsafeCall, match="before it is fenced"):
        lost.remove_link("F", "2")
    assert lost.heal(N).links["F"]["2"].fate is Fate.WELL
    assert "2" not in lost.fence(N).remove_link("F", "2").links["F"]


def test_only_where_it_is_a_member_a_life_is_lost(both: DlmKernel) -> None:
    """N has left F, and dies before A has unlinked it there: it owes nothing, and needs no fence."""
    lost = both.lose(N, frozenset({"G"})).stop("F")
    assert "2" not in lost.remove_link("F", "2").links["F"]


def test_a_start_with_a_node_that_the_kernel_has_not(both: DlmKernel) -> None:
    with pytest.raises(UnsafeCall, match="cannot reach"):
        link(both.stop("F"), 3).start("F")


def test_a_start_that_runs_already_forgets_who_came_back(both: DlmKernel) -> None:
    assert both.start("F") == both
    with pytest.raises(UnsafeCall, match="on a running lockspace"):
        link(both, 3).start("F")


def test_the_last_close_of_the_monitor_stops_all(both: DlmKernel) -> None:
    closed = both.close_monitor()
    assert not closed.spaces["F"].running
    with pytest.raises(OSError, match="Protocol driver not attached"):
        closed.join("G")
    assert closed.leave("F").spaces["F"].ending, "nobody is asked"
    assert closed.open_monitor().stop("F").start("F").spaces["F"].running


def test_all_stop_before_one_starts() -> None:
    running = Barrier().start(1).start(2).start(3)
    with pytest.raises(UnsafeCall, match="before all survivors have stopped"):
        running.stop(1).start(1)
    with pytest.raises(UnsafeCall, match="before all survivors have stopped"):
        running.stop(1).stop(2).start(1)
    assert running.stop(1).stop(2).leave(3).start(1).start(2) == Barrier(running=frozenset({1, 2}))
    again = running.stop(1).stop(2).stop(3).start(1)
    with pytest.raises(UnsafeCall, match="before all survivors have stopped"):
        again.start(2).stop(1).start(1)
    assert again.stop(3).start(2).start(3) == running, "to stop twice is to stop"


def test_a_start_may_be_made_late() -> None:
    assert Barrier().start(1).start(2).stop(1).start(3).running == {2, 3}


def test_nobody_waits_for_the_stop_of_who_is_no_member() -> None:
    assert Barrier().start(1).start(2).stop(1).start(1, {1}).running == {1, 2}


def test_a_joiner_has_no_journal_to_replay(alone: DlmKernel) -> None:
    started = link(alone.join("F"), A, N).start("F")
    assert started.lose(N).stop("F").fence(N).remove_link("F", "2").start("F").spaces["F"].running


def test_equal_kernels_are_one_state(both: DlmKernel) -> None:
    again = both.stop("F").start("F")
    assert again == both
    assert hash(again) == hash(both)
