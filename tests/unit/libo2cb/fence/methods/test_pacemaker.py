"""Which entries of Pacemaker's history count as the end of a boot."""

import pytest

from libo2cb.fence.methods.pacemaker import has_ended, seen_alive
from libo2cb.fence.pacemaker import History


def history(text):
    """A letter for each successful fence, and ? for a pending one."""
    return History(frozenset(text) - {"?"}, "?" in text)


@pytest.mark.parametrize(
    ("while_alive", "afterwards", "counts"),
    [
        (["a", "a"], "ab", True),
        (["", "", "?"], "a", True),
        (["a", "a"], "a", False),
        (["a", "a"], "a?", False),
        ([], "a", False),
        (["?", "?"], "a", False),  # the reboot that started this boot completes
        ([""], "a", False),  # a new fencer gets the old history from its peers
        (["a", "a"], "bc", False),  # a restarted one gets it with other times
        (["", "", "a", "a"], "a", False),  # a fence that the node has survived
    ],
)
def test_only_a_fence_after_the_node_was_last_seen_alive_counts(while_alive, afterwards, counts):
    baseline = None
    for reading in while_alive:
        baseline = seen_alive(baseline, "boot", history(reading))
    assert has_ended(baseline, "boot", history(afterwards)) is counts
    assert not has_ended(baseline, "next boot", history(afterwards))
    assert not has_ended(baseline, "", history(afterwards))
