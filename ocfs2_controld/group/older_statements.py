"""Removes from Statements what the oldest daemon in the view does not understand. Pure.

All members must compute the same table, and an older daemon skips the fields that it does not know. So newer daemons
must ignore those fields too. They are emptied here, before the merge, which then has to check the version only where a
rule itself differs.
"""

from collections.abc import Sequence

from protocol.frozen import EMPTY, FrozenMap, replace
from protocol.group import MINOR, NO_INHERITANCE, GroupTable, Phase, Statement
from protocol.group.features import Features, features_of


def as_version(statements: Sequence[Statement], minor: int) -> Sequence[Statement]:
    """Return the Statements without what this minor version of the group protocol lacks."""
    if minor >= MINOR:
        return statements
    features = features_of(minor)
    known = [_known_fields(s, features) for s in statements]
    if not features.runs_without_daemon:
        # Statements that share a table go on sharing it, so that the merge reads it once.
        tables = {id(s.table): s.table for s in known if s.table is not None}
        read = {key: _as_version_1_0(table) for key, table in tables.items()}
        known = [replace(s, table=read.get(id(s.table))) for s in known]
    return known


def _known_fields(s: Statement, features: Features) -> Statement:
    if not features.self_check:
        s = replace(s, opaque=False)
    if not features.machines:
        s = replace(s, machines=EMPTY)
    if not features.inheritance:
        claims = FrozenMap({fs: replace(claim, links=()) for fs, claim in s.claims.items()})
        s = replace(s, claims=claims, inheritance=NO_INHERITANCE)
    if not features.storage_fences:
        s = replace(s, keyless=())
    if not features.members_know_writers:
        s = replace(s, minority=False)
    return s


def _as_version_1_0(table: GroupTable) -> GroupTable:
    """Return a table as version 1.0 of the group protocol reads it.

    That version has no list of members that have yet to stop, and notes a daemon as down only in a group that is in
    RECOVER.
    """
    newer = {
        fs: replace(g, away=g.away if g.phase is Phase.RECOVER else (), unstopped=())
        for fs, g in table.groups.items()
        if g.unstopped or (g.away and g.phase is not Phase.RECOVER)
    }
    return replace(table, groups=table.groups.merge(newer)) if newer else table
