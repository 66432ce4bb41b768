"""Scenarios with the dlm driver: what the kernels of n1 and n2 have recorded."""

from tests.invariants.history import OCFS2, Kernel
from tests.invariants.scenarios.cluster import F, Scenario, ScenarioFactory


def call(s: Scenario, n: int, kind: Kernel, **fields: object) -> None:
    s.kernel(f"n{n}", kind, fs=F, errno=0, **fields)


def joining() -> Scenario:
    """n1 runs F, and n2 has asked to join it, and has linked both."""
    s = Scenario()
    for n in (1, 2):
        s.boot(n)
        s.up(n, OCFS2)
        s.make(n, 1)
        s.make(n, 2)
    call(s, 1, Kernel.ASK, what="join")
    s.link(1, 1)
    call(s, 1, Kernel.START)
    call(s, 1, Kernel.ANSWER, result=0)
    call(s, 2, Kernel.ASK, what="join")
    s.link(2, 1)
    s.link(2, 2)
    return s


def running() -> Scenario:
    s = joining()
    call(s, 1, Kernel.STOP)
    s.link(1, 2)
    for n in (1, 2):
        call(s, n, Kernel.START)
    call(s, 2, Kernel.ANSWER, result=0)
    return s


def without_n2(s: Scenario) -> Scenario:
    s.off(2)
    call(s, 1, Kernel.STOP)
    s.unlink(1, 2)
    return s


def forgotten_and_back() -> Scenario:
    s = without_n2(running())
    s.back(2)
    s.rmdir(1, 2)
    s.make(1, 2)
    call(s, 1, Kernel.START)
    return s


def leaver_keeps_its_entry() -> Scenario:
    s = running()
    call(s, 2, Kernel.ASK, what="leave")
    call(without_n2(s), 1, Kernel.START)
    return s


def leaver_makes_a_last_start() -> Scenario:
    s = running()
    for n in (1, 2):
        call(s, n, Kernel.STOP)
    call(s, 2, Kernel.ASK, what="leave")
    for n in (1, 2):
        call(s, n, Kernel.START)
    call(without_n2(s), 1, Kernel.START)
    return s


def lockspace_ends_without_a_request() -> Scenario:
    s = running()
    call(s, 2, Kernel.END)
    call(without_n2(s), 1, Kernel.START)
    return s


def a_closed_monitor_is_a_stop() -> Scenario:
    s = running()
    s.kernel("n2", Kernel.CLOSE_MONITOR)
    call(s, 1, Kernel.STOP)
    for n in (1, 2):
        call(s, n, Kernel.START)
    return s


def start_on_the_old_entry() -> Scenario:
    s = without_n2(running())
    call(s, 1, Kernel.START)
    return s


def one_sided_start() -> Scenario:
    s = running()
    call(s, 1, Kernel.STOP)
    call(s, 1, Kernel.START)
    return s


def joiner_starts_alone() -> Scenario:
    s = joining()
    call(s, 2, Kernel.START)
    return s


def unlink_before_the_stop() -> Scenario:
    s = running()
    s.off(2)
    s.unlink(1, 2)
    return s


def answered_twice() -> Scenario:
    s = running()
    call(s, 2, Kernel.ANSWER, result=0)
    return s


def join_accepted_without_a_start() -> Scenario:
    s = joining()
    call(s, 2, Kernel.ANSWER, result=0)
    return s


def monitor_was_not_parked() -> Scenario:
    s = running()
    s.kernel("n1", Kernel.STORE)
    s.kernel("n1", Kernel.CLOSE_MONITOR)
    return s


def stop_after_the_leave() -> Scenario:
    s = running()
    s.kernel("n1", Kernel.HARM, why="control=0 comes after an answered leave")
    return s


KEEPS: tuple[ScenarioFactory, ...] = (
    forgotten_and_back,
    leaver_keeps_its_entry,
    leaver_makes_a_last_start,
    lockspace_ends_without_a_request,
    a_closed_monitor_is_a_stop,
)
BREAKS: dict[int, tuple[ScenarioFactory, ...]] = {
    5: (monitor_was_not_parked,),
    19: (start_on_the_old_entry, one_sided_start, joiner_starts_alone, unlink_before_the_stop),
    20: (joining, answered_twice, join_accepted_without_a_start),
    21: (stop_after_the_leave,),
}
