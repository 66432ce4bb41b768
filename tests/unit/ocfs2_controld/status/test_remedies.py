"""Each wait of ocfs2_controld says whether an operator is needed and what to do, in states that it really reaches."""

from collections.abc import Callable

import pytest

from libo2cb.status.facts import Facts
from libo2cb.status.finding import Finding, Verdict
from libo2cb.status.screens import status
from libo2cb.status.verdict import findings
from ocfs2_controld.core.table import needs_fence
from ocfs2_controld.runtime.queries import FirstSeen
from tests.cluster.simulated import SimulatedCluster
from tests.support.reports import report
from tests.unit.group_scenarios import (
    awaits_manual_fence,
    cpg_join_refused,
    daemon_not_responding,
    engine_hangs,
    engine_unavailable,
    fence_fails,
    fence_runs,
    mounted,
    no_o2cb,
    no_quorum,
    used_after_its_unmount,
)


def remedies_of(found: tuple[Finding, ...]) -> list[str]:
    return [text for finding in found for key, text in finding.lines if key == "do"]


@pytest.mark.parametrize(
    ("scenario", "node", "words"),
    [
        (awaits_manual_fence, 1, "ocfs2_ctl fence ack n2"),
        (awaits_manual_fence, 3, "ocfs2_ctl fence ack n2"),
        (fence_fails, 1, "ocfs2_ctl fence ack n2"),
        (engine_unavailable, 1, "start the membership layer"),
        (no_quorum, 1, "bring the missing nodes up"),
        (engine_hangs, 1, "hang"),
        (cpg_join_refused, 1, "correct the problem described in the reason"),
        (used_after_its_unmount, 1, "stop whatever still uses the device"),
        (no_o2cb, 3, "start"),
    ],
    ids=lambda value: value.__name__ if callable(value) else "",
)
def test_a_state_that_needs_an_operator_says_what_to_do(
    scenario: Callable[[], SimulatedCluster], node: int, words: str
) -> None:
    facts = Facts(ocfs2=report(scenario(), node))
    found = findings(facts)
    assert found[0].verdict in {Verdict.ACTION, Verdict.STOPPED}, status(facts)
    assert any(words in text for text in remedies_of(found)), status(facts)


@pytest.mark.parametrize("scenario", [fence_runs, daemon_not_responding], ids=lambda s: s.__name__)
def test_a_state_that_resolves_itself_asks_for_no_action(scenario: Callable[[], SimulatedCluster]) -> None:
    facts = Facts(ocfs2=report(scenario(), 1))
    waits = facts.ocfs2.waits if facts.ocfs2 else ()
    assert waits
    assert not [wait.do for wait in waits if wait.do], status(facts)


def test_a_failing_fence_asks_for_action_on_all_nodes() -> None:
    """n1 runs the fence; n3 is notified that it has started and that it has failed."""
    cluster, seen = fence_runs(), FirstSeen()

    def found() -> tuple[Finding, ...]:
        controller = cluster.nodes[3].ocfs2
        assert controller is not None
        seen.update(controller, cluster.now)
        return findings(Facts(ocfs2=report(cluster, 3, failures=seen.failures)))

    assert found()[0].lines[:2] == (
        ("why", "fence command for n2 on n1: attempt 1 is in progress"),
        ("do", "nothing yet: fencing is in progress"),
    )
    cluster.fence_done(0, ok=False)
    cluster.settle()
    assert found()[0].lines[:2] == (
        ("why", 'fence command for n2 on n1: attempt 1 failed, "see the log of n1"'),
        ("do", "power n2 off, make sure that it is off, then:  ocfs2_ctl fence ack n2"),
    )
    cluster.wait(6)
    assert found()[0].lines[0] == ("why", "fence command for n2 on n1: attempt 2 is in progress")
    cluster.fence_done(0, ok=True)
    cluster.settle()
    assert not found()
    assert seen.failures == {}


def test_a_peer_is_said_to_be_fencing_only_once_the_table_shows_it() -> None:
    """n2 fails. n3 looks after every event, from the state exchange until n1's announcement has arrived."""
    cluster, shown = mounted(), {}
    cluster.power_off(2)
    while choices := cluster.choices():
        cluster.do(choices[0])
        state = cluster.nodes[3].ocfs2
        if state.has_quorum and needs_fence(state.table):
            headline = findings(Facts(ocfs2=report(cluster, 3)))[0]
            shown.setdefault(bool(state.table.begun), set()).add((headline.code, headline.lines[0][1]))
    assert shown == {
        False: {("fence_held", "fence command for n2 on n1: no attempt has begun yet")},
        True: {("fence_running", "fence command for n2 on n1: attempt 1 is in progress")},
    }
