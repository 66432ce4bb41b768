"""May this absent node be writing? Decided from the Statements of a view. Pure, and the same on every node.

This is the question of startup fencing: it concerns mounts that nobody here knows of. A boot that a table or a kernel
lists as a member needs its fence in any case (reconcile_group.py).

A, B and C have nothing mounted. A is partitioned; B and C have quorum and mount. B loses power and returns, while C is
partitioned and keeps writing. A and B now have quorum and a table without that group, yet no START may be made before
C is fenced.
"""

from collections.abc import Sequence

from protocol.frozen import frozen
from protocol.group import Statement
from protocol.group.features import Features
from protocol.identity import Life


@frozen
class Evidence:
    """What the members of a view know of the other nodes.

    Attributes:
        absent: the configured nodes that have sent no Statement.
        newest: the Statements whose table knows the newest START; empty if no daemon has a table.
        settled: the absent nodes that needed no fence when a daemon was restarted, if the ring is still the same.
        minority: a daemon of an earlier release reports a ring without a majority.
        members_know_writers: with this driver, nobody starts a volume without each member's STOP or fence.
    """

    features: Features
    absent: frozenset[int]
    newest: tuple[Statement, ...]
    settled: frozenset[int]
    minority: bool
    members_know_writers: bool


def may_be_writing(life: Life, evidence: Evidence, members: Sequence[Statement] | None = None) -> bool:
    """Whether this boot has to be fenced. It is assumed to be writing unless the members can rule that out.

    Args:
        members: None for a first mount. For a mounted volume, those of its members that know of every join.
    """
    if life.node not in evidence.absent:
        return False  # it is here, and has reported its own mounts
    if members and _rule_out_writers(members, evidence):
        return False  # it would have had to fence those members first
    if not evidence.newest:
        return life.node not in evidence.settled  # a cold start, or all daemons are new: only a handover can tell
    if members is None and evidence.minority and life.unknown:
        return True  # an operator may lower the expected votes on both sides
    return not any(_vouches_for(statement, life) for statement in evidence.newest)


def _rule_out_writers(members: Sequence[Statement], evidence: Evidence) -> bool:
    """Whether no absent node can have joined the volume, because it would have had to fence these members first.

    F runs on A, B and C. D is off, and was fenced long ago. The switch restarts, so each of the three could have missed
    a quorate partition. But nobody starts F without A's STOP or A's fence, so F needs no second fence of D. This holds
    only if A would know of its fence: the fence stops it, or A can ask the device (fence/self_check.py).
    """
    if not (evidence.members_know_writers and evidence.features.members_know_writers):
        return False
    return not any(member.opaque for member in members)


def _vouches_for(statement: Statement, life: Life) -> bool:
    """Whether the sender's table says that this boot needs no fence, and is up to date (core/vouching.py)."""
    listed = statement.table is None or life in statement.table.unseen
    return not listed and not (statement.doubt and life.unknown)
