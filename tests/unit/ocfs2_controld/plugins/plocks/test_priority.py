"""The real-time priority of a hand-over, on the real scheduler."""

import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from ocfs2_controld.plugins.plocks.priority import RealTime

ORDINARY = (os.SCHED_OTHER, 0)


def scheduling():
    return os.sched_getscheduler(0) & ~os.SCHED_RESET_ON_FORK, os.sched_getparam(0).sched_priority


def in_new_thread(call):
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(call).result()


def test_it_ends_with_the_block_even_after_an_error_and_is_not_inherited():
    try:
        in_new_thread(lambda: os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(7)))
    except PermissionError:
        pytest.skip("real-time priority is not permitted here")

    def scene():
        seen = []
        with suppress(KeyError), RealTime(lambda: 7):
            seen += scheduling(), in_new_thread(scheduling)
            raise KeyError
        return [*seen, scheduling()]

    assert in_new_thread(scene) == [(os.SCHED_RR, 7), ORDINARY, ORDINARY]


@pytest.mark.parametrize(
    ("policy", "priority"),
    [(os.SCHED_OTHER, 0), (os.SCHED_OTHER, 100), (os.SCHED_BATCH, 7)],
    ids=["corosync has none", "the kernel refuses", "the administrator has set a policy"],
)
def test_nothing_changes_if(policy, priority):
    def scene():
        os.sched_setscheduler(0, policy, os.sched_param(0))
        with RealTime(lambda: priority):
            during = scheduling()
        return during, scheduling()

    assert in_new_thread(scene) == ((policy, 0),) * 2
