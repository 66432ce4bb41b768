"""Votes and nodeids from corosync's keys. Which of two nodes has quorum alone was measured on corosync 3.1.7."""

import pytest

from libo2cb.engine.corosync.callbacks import Value
from libo2cb.engine.corosync.votes import renumbered, votes
from libo2cb.engine.votes import Votes

TWO: dict[str, Value] = {
    "nodelist.local_node_pos": 0,
    "nodelist.node.0.nodeid": 1,
    "nodelist.node.1.nodeid": 2,
    "quorum.provider": "corosync_votequorum",
}
QDEVICE: dict[str, Value] = {"quorum.device.model": "net", "quorum.device.votes": 1}


@pytest.mark.parametrize(
    ("keys", "found", "alone"),
    [
        ({}, Votes(), []),
        ({"nodelist.node.0.quorum_votes": 2}, Votes(uneven=((1, 2),)), [1]),
        ({"quorum.auto_tie_breaker": 1}, Votes(breaker=1), [1]),
        ({"quorum.auto_tie_breaker": 1, "quorum.auto_tie_breaker_node": "highest"}, Votes(breaker=2), [2]),
        ({"quorum.auto_tie_breaker": 1, "quorum.auto_tie_breaker_node": "2 1"}, Votes(breaker=2), [2]),
        ({"quorum.auto_tie_breaker": 0}, Votes(), []),
        ({"quorum.last_man_standing": 1}, Votes(shrinking=True), []),
        ({"quorum.last_man_standing": 1, "quorum.auto_tie_breaker": 1}, Votes(breaker=1, shrinking=True), [1]),
        (QDEVICE, Votes(device=1), []),
        ({"quorum.device.model": "net"}, Votes(device=1), []),
        ({"quorum.expected_votes": 5}, Votes(expected=5), []),
        ({"quorum.expected_votes": 1}, Votes(expected=1), []),
        (QDEVICE | {"quorum.auto_tie_breaker": 1}, Votes(device=1), []),
        ({"quorum.wait_for_all": 1}, Votes(together=True), []),
        ({"quorum.two_node": 1}, Votes(together=True), []),
        ({"quorum.two_node": 1, "quorum.wait_for_all": 0}, Votes(), []),
    ],
)
def test_votes_determine_which_of_two_nodes_has_quorum_alone(
    keys: dict[str, Value], found: Votes, alone: list[int]
) -> None:
    read = votes(TWO | keys)
    assert read == found
    assert [node for node in (1, 2) if read.has_quorum((node,), (1, 2))] == alone


def test_changed_nodeid_is_detected_but_a_removed_node_is_not_renumbered() -> None:
    assert renumbered(TWO, 1) == 0
    assert renumbered(TWO, 174260225) == 1
    gone = {key: value for key, value in TWO.items() if key != "nodelist.local_node_pos"}
    assert renumbered(gone, 3) == 0
