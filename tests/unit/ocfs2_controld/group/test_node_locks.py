"""What ocfs2_controld does about a node that a LOCK message cannot name."""

from errno import EINVAL

import pytest

from ocfs2_controld.core import actions as do
from ocfs2_controld.core.cluster import Locks
from ocfs2_controld.core.filesystem import Local
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.drivers.links.driver import LINKS
from ocfs2_controld.group import node_locks
from protocol import ordering
from protocol.frozen import FrozenMap
from protocol.identity import NodeIdentity
from tests.support.settings import settings_for

FS = "F" * 32
GOOD = NodeIdentity(2, "10.0.0.2", 7777, "n2")


def asked_for(identity: NodeIdentity) -> Step:
    """The step in which the locks of this node and of a plain one are needed."""
    local = Local(needs=frozenset({GOOD, identity}))
    state = State(settings_for("boot1", "run1", 101, LINKS), locks=Locks(connected=True), locals=FrozenMap({FS: local}))
    turn = Step(state, 0.0)
    node_locks.settle(turn)
    return turn


@pytest.mark.parametrize(
    ("identity", "why"),
    [
        (NodeIdentity(3, "10.0.0.3", 7777, "x" * 65), "its name has 65 bytes"),
        (NodeIdentity(3, "10.0.0.3", 7777, "a/b"), "a slash"),
        (NodeIdentity(3, "10.0.0.3", 7777, ""), "its name is empty"),
        (NodeIdentity(2**31, "10.0.0.3", 7777, "n3"), "2147483648 is outside 1 to 254"),
        (NodeIdentity(3, "a host", 7777, "n3"), "not a dotted IPv4 address"),
    ],
)
def test_unencodable_node_is_refused_locally_and_other_locks_are_requested(identity: NodeIdentity, why: str) -> None:
    turn = asked_for(identity)
    messages = [a.message for a in turn.actions if isinstance(a, do.SendOrdering)]
    assert [ordering.parse(ordering.encode(m).rstrip(b"\0")) for m in messages] == messages == [ordering.Lock(1, GOOD)]
    ((key, (errno, text)),) = turn.state.locks.refused.items()
    assert (key, errno) == (identity.key, EINVAL)
    assert why in text


def test_a_refusal_is_forgotten_when_the_node_is_needed_no_more() -> None:
    turn = asked_for(NodeIdentity(3, "10.0.0.3", 7777, "a/b"))
    turn.local(FS).needs = frozenset({GOOD})
    node_locks.settle(turn)
    assert not turn.state.locks.refused


def test_the_reason_fits_a_status_however_long_the_name_is() -> None:
    turn = asked_for(NodeIdentity(3, "10.0.0.3", 7777, "x" * 255))
    ((_, (_, text)),) = turn.state.locks.refused.items()
    assert text == "its name has 255 bytes, but the limit is 64; give it a name of 1 to 64 bytes without a slash"
