"""The warning of a quorum that nodes can have as soon as they boot, beside those that work."""

import pytest

from libo2cb.config import Fencing
from libo2cb.ctl.check.fencing import check_expected_votes, check_wait_for_all
from libo2cb.engine.corosync.votes import votes
from libo2cb.engine.port import ConfiguredNode, EngineUp

COMMAND = {"kind": "command", "command": ["/bin/true"]}
SCSI = {"kind": "agents", "device": [{"agent": "fence_scsi"}]}


@pytest.mark.parametrize(
    ("quorum", "fencing", "warned"),
    [
        ({"two_node": 1, "wait_for_all": 0}, COMMAND, True),
        ({"two_node": 1, "wait_for_all": 0}, SCSI, False),
        ({"two_node": 1, "wait_for_all": 0}, {}, False),
        ({"two_node": 1}, COMMAND, False),
        ({"last_man_standing": 1}, SCSI, True),
        ({"last_man_standing": 1, "wait_for_all": 1}, COMMAND, False),
        ({"wait_for_all": 0}, COMMAND, False),
    ],
)
def test_it_is_given_only_where_a_working_node_would_be_fenced(quorum, fencing, warned):
    counted = votes({f"quorum.{key}": value for key, value in quorum.items()})
    engine = EngineUp("demo", 1, (), two_node="two_node" in quorum, votes=counted)
    lines = list(check_wait_for_all(Fencing.model_validate(fencing), engine))
    assert ["wait_for_all" in line.what for line in lines] == [True] * warned


@pytest.mark.parametrize(("nodes", "expected", "warned"), [(2, 1, True), (5, 3, True), (2, 2, False), (2, 0, False)])
def test_too_few_expected_votes_are_named(nodes, expected, warned):
    listed = tuple(ConfiguredNode(n, f"n{n}", f"10.0.0.{n}") for n in range(1, nodes + 1))
    engine = EngineUp("demo", 1, listed, votes=votes({"quorum.expected_votes": expected}))
    assert [f"expected_votes is {expected}" in line.what for line in check_expected_votes(engine)] == [True] * warned
