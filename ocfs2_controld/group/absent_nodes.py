"""May this absent node be writing? Decided from the Statements of a view. Pure, and the same on every node.

This concerns mounts that nobody here knows of. A boot that a table lists as a member, or that a kernel links, needs its
fence in any case (reconcile_group.py).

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
        settled: the absent nodes that needed no fence when the predecessor of a new daemon left this very ring.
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
    """Whether this boot has to be fenced. It has, unless one of the guards disproves that it writes.

    Args:
        members: None for a first mount. For a mounted volume, those of its members that know who else has joined it.
    """
    if life.node not in evidence.absent:
        return False  # it has stated its own mounts
    if members and _rule_out_writers(members, evidence):
        return False  # it would have had to fence those members first
    if not evidence.newest:
        return life.node not in evidence.settled  # a cold start, or all daemons are new: only a handover can tell
    if members is None and evidence.minority and life.unknown:
        return True  # an operator may lower the expected votes on both sides
    return not any(_vouches_for(statement, life) for statement in evidence.newest)


def _rule_out_writers(members: Sequence[Statement], evidence: Evidence) -> bool:
    """Whether it is enough that these members are alive.

    F runs on A, B and C. D is off, and was fenced long ago. The switch restarts, so each of the three could have missed
    a quorate partition. But nobody starts F without A's STOP or A's fence, so F needs no second fence of D. That takes
    a fence that stops A, or one that A can ask about before its START (fence/self_check.py).
    """
    if not (evidence.members_know_writers and evidence.features.members_know_writers):
        return False
    return not any(member.opaque for member in members)


def _vouches_for(statement: Statement, life: Life) -> bool:
    """Whether the sender's table takes this boot for harmless, and is proved to be current (core/vouching.py)."""
    listed = statement.table is None or life in statement.table.unseen
    return not listed and not (statement.doubt and life.unknown)
