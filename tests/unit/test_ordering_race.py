"""The race without the queue and with it: the naive daemons end in a wrong state, and the real ones do not."""

import pytest

from tests.expected import check
from tests.ordering_race import EXPECTED, MEANING, RETURNED, OldInterpreter, Played, play, text
from tests.transcripts.cluster_commands import Interpreter


@pytest.fixture(scope="module")
def naive() -> Played:
    return play(OldInterpreter())


@pytest.fixture(scope="module")
def real() -> Played:
    return play(Interpreter())


def test_output_matches_the_expected_text() -> None:
    check(EXPECTED, text())


def test_without_the_queue_the_dead_node_stays_and_its_return_is_linked_at_the_old_address(naive: Played) -> None:
    lines = [line.strip() for line in naive.lines]
    dead = lines.index("n2: off")
    assert "n2=10.0.0.12" in lines[dead - 1], "n1 still has the dead node after its link is gone"
    assert "linked" not in lines[dead - 1].partition("n2=")[2].partition(",")[0]
    assert "n1 o2cb: rmdir n2: EBUSY" in lines
    assert "n1 o2cb: mkdir n2: EEXIST" in lines
    assert (naive.standing, naive.linked) == ("10.0.0.12", True)
    assert [b.partition(" (")[0] for b in naive.violations] == list(MEANING)


def test_with_the_queue_the_node_goes_after_its_link_and_comes_back_new(real: Played) -> None:
    lines = [line.strip() for line in real.lines]
    waits = next(i for i, line in enumerate(lines) if line.startswith("n1 o2cb: removal of n2 waits"))
    assert waits < lines.index("n1 ocfs2: unlink F/n2") < lines.index("n1 o2cb: rmdir n2")
    assert not any("EBUSY" in line for line in lines)
    assert (real.standing, real.linked) == (RETURNED, True)
    assert real.violations == ()


def test_both_runs_get_the_same_events(naive: Played, real: Played) -> None:
    reported = [[line for line in p.lines if line.startswith(("> ", "# "))] for p in (naive, real)]
    assert reported[0] == reported[1]
