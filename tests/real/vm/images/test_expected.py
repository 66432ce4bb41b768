"""The rule by which an image is judged."""

import pytest

from tests.real.vm.images.disk_user import GARBAGE
from tests.real.vm.images.expected import Expected, lost_writes

BEFORE, ANY = 7, {0, 1, 2, 7, 9, GARBAGE}


@pytest.mark.parametrize(
    ("ledger", "allowed"),
    [
        ("", {BEFORE}),
        ("W 1 5 1", {BEFORE, 1}),
        ("W 1 4 2, F 1, END", {1}),
        ("W 1 5 1, W 2 5 1, F 1", {1, 2}),
        ("W 1 5 1, W 2 5 1, F 2 1, E request 3: Input/output error", {2}),
        ("W 1 5 1, W 2 5 1, F 2", {2}),
        ("W 1 5 1, W 2 5 1, F 2, F 1", {2}),
        ("Z 1 5 1, F 1", {0}),
        ("D 1 5 1, F 1", {BEFORE, 0}),
        ("D 1 5 1", ANY),
        ("D 1 5 1, W 2 5 1, F 1 2", {2}),
        ("D 1 6 1, W 2 0 5", {BEFORE}),
    ],
)
def test_a_block_holds_what_was_flushed_last_or_what_was_sent_later(ledger, allowed):
    expected = Expected({5: BEFORE})
    expected.record(ledger.split(", "))
    assert {it for it in ANY if all(each.block != 5 for each in expected.wrong({5: it} if it else {}))} == allowed


def test_lost_writes_are_counted_once_and_foreign_data_is_wrong_too():
    expected = Expected()
    expected.record(["W 1 0 4", "W 2 4 1", "Z 3 8 1", "F 1 2 3"])
    wrong = expected.wrong({4: 2, 20: 99})
    assert ([each.block for each in wrong], lost_writes(wrong), expected.flushed) == ([0, 1, 2, 3, 20], 1, 2)
