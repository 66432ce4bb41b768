"""Node states, and when a cluster is degraded."""

from dataclasses import replace

import pytest

from libo2cb.engine.advice import critical_nodes
from libo2cb.engine.votes import DEFAULT_VOTES, Votes
from libo2cb.status import screens
from libo2cb.status.facts import Facts
from libo2cb.status.redundancy import degraded, node_states, strict_exit_code
from libo2cb.status.schema import ListedNode, QuorumDevice
from libo2cb.status.verdict import exit_code, findings
from tests.unit import samples


def after_recovery():
    """n3 has failed, and is fenced and removed from the kernel."""
    listed = tuple(ListedNode(name=f"n{n}", number=n, address=f"10.0.0.1{n}", critical=n < 3) for n in (1, 2, 3))
    engine = samples.engine(2, 3).model_copy(update={"nodelist": listed})
    peers = (samples.peer(1), samples.peer(2), samples.peer(3, up=None, away=70))
    return Facts(
        samples.o2cb(engine=engine, nodes=(samples.node(1), samples.node(2))),
        samples.ocfs2(engine=engine, nodes=peers, groups=(samples.backup(),)),
    )


def test_a_dead_node_stays_in_the_table_and_only_the_strict_exit_code_changes():
    facts = after_recovery()
    lines = screens.status(facts)
    assert lines[0].startswith("OK  cluster prod, 2/3 nodes")
    assert lines[1] == "DEGRADED  n3 is missing; quorum is lost if n1 or n2 fails"
    assert lines[5].split() == ["n3", "3", "10.0.0.13", "offline", "seen", "1m", "ago"]
    assert "degraded: n3 is missing" in screens.headline(facts)
    assert (exit_code(findings(facts)), strict_exit_code(facts)) == (0, 1)
    assert [strict_exit_code(each) for each in (samples.healthy(), samples.dead())] == [0, 2]


@pytest.mark.parametrize(
    ("facts", "state"),
    [
        (samples.healthy(), "online"),
        (samples.dead(), "unclean"),
        (replace(after_recovery(), ocfs2=None), "offline"),
        (Facts(None, samples.ocfs2(nodes=(samples.peer(3, up=None),))), "no daemon"),
        (Facts(samples.o2cb(engine=samples.engine(3, 3).model_copy(update={"up": False}))), "unknown"),
    ],
)
def test_each_node_state_is_derived_from_the_facts(facts, state):
    assert node_states(facts)["n3"] == state


def test_a_quorum_device_without_a_vote_degrades_the_cluster():
    assert degraded(Facts(None, samples.ocfs2(quorum_device=QuorumDevice()))) == ()
    facts = Facts(None, samples.ocfs2(quorum_device=QuorumDevice(no_vote_for=(2,))))
    assert degraded(facts) == ("the quorum device gives no vote to n2",)


@pytest.mark.parametrize(
    ("votes", "members", "configured", "critical"),
    [
        (DEFAULT_VOTES, 1, 1, set()),
        (DEFAULT_VOTES, 2, 2, {1, 2}),
        (DEFAULT_VOTES, 3, 3, set()),
        (DEFAULT_VOTES, 3, 4, {1, 2, 3}),
        (Votes(device=1), 2, 2, set()),
        (Votes(uneven=((1, 3),)), 3, 3, {1}),
        (Votes(breaker=1), 2, 2, {1}),
        (Votes(expected=5), 3, 3, {1, 2, 3}),
        (Votes(shrinking=True), 3, 5, set()),
    ],
)
def test_critical_nodes_are_those_whose_failure_would_lose_quorum(votes, members, configured, critical):
    here, nodes = range(1, members + 1), range(1, configured + 1)
    assert critical_nodes(votes, here, nodes, two_node=False) == critical
    assert critical_nodes(votes, here, nodes, two_node=True) == set()
