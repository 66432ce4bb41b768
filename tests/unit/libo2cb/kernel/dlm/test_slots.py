"""Whose failure makes GFS2 skip a journal, by the kernel's log."""

from functools import reduce

import pytest

from libo2cb.kernel.dlm import slots
from libo2cb.kernel.dlm.slots import Slots

BEGUN = "dlm: web: dlm_recover 5"
ADDED = "dlm: web: add member 2"
EARLY = "dlm: web: dlm_recover_members error -4"
ERASED = "dlm: web: dlm_recover_members_wait error -4"
ASSIGNED = "dlm: web: generation 3 slots 2 1:1 2:2"
LATE = "dlm: web: dlm_recover_directory error -4"


@pytest.mark.parametrize(
    ("log", "held"),
    [
        ([ADDED, ASSIGNED, BEGUN, ERASED], True),
        ([ERASED, BEGUN, EARLY], True),
        ([], True),
        ([BEGUN, ADDED], True),
        ([BEGUN, EARLY], False),
        ([ERASED, BEGUN, ASSIGNED, LATE], False),
        ([BEGUN, ADDED, ERASED], False),
    ],
)
def test_the_slots_count_as_lost_unless_the_log_shows_otherwise(log, held):
    known = slots.stopped(reduce(slots.logged, log, slots.started(Slots())))
    assert slots.failed(known, 2, lists_journals=True).held is held
    assert not slots.failed(known, 2, lists_journals=False).held


def test_a_recovery_that_leaves_the_slots_alone_settles_no_earlier_doubt():
    twice = slots.started(slots.stopped(slots.started(Slots())))
    assert slots.logged(twice, EARLY).doubtful


def test_a_member_is_no_newcomer_after_a_gap_in_the_log():
    """The log was off when the first recovery ended, so the member that it added may have got a slot."""
    known = slots.stopped(reduce(slots.logged, [BEGUN, ADDED, BEGUN, ERASED], slots.started(Slots())))
    assert slots.failed(known, 2, lists_journals=True).held


def test_no_old_line_ends_a_hold():
    assert reduce(slots.logged, ["dlm: web: joining the lockspace group...", ASSIGNED], Slots(held=True)).held
