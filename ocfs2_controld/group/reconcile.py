"""Merges the Statements of all members of a view into one table. Pure, and the same on every node.

The table after a membership change is a function of its Statements alone. `reconcile` finds out, in this order, which
absent nodes may be writing, which nodes are fenced, whose table is the newest for each group, and what each group
becomes. reconcile_group.py has the rules for that last stage.

This also merges the sides of a healed partition. A node that reports a mount, but that the newest table lists neither
as a member nor as awaiting recovery, has been recovered by the others. Its locks are stale, so it resets.

The rules that apply are those of the lowest minor version of the group protocol among the members. In a rolling update,
the new rules apply from the first change without an old daemon.
"""

import hashlib
from collections.abc import Iterable, Mapping, Sequence

from ocfs2_controld.core.driver import Rules
from ocfs2_controld.core.machines import returned_after_fence
from ocfs2_controld.core.table import advance, pruned
from ocfs2_controld.group.absent_nodes import Evidence, may_be_writing
from ocfs2_controld.group.older_statements import as_version
from ocfs2_controld.group.reconcile_group import (
    Facts,
    as_member,
    missing_group,
    reconcile_group,
    without_tables,
)
from protocol.framing import BadMessage
from protocol.frozen import EMPTY, FrozenMap, frozen, replace
from protocol.group import NO_START, NOBODY, Claim, Group, GroupTable, StartName, Statement, View, ViewMember
from protocol.group.features import Features, features_of
from protocol.handshake import Handshake
from protocol.identity import UNKNOWN_BOOT, Life, Ring


@frozen
class Alone:
    """What a daemon that is alone in its view knows besides its Statement.

    Attributes:
        sole: the groups of which, according to its kernel, this node is the only member.
        contested: with two_node, it has just lost the other node, which has quorum too and will try to fence it.
    """

    sole: frozenset[str] = frozenset()
    contested: bool = False


NOT_ALONE = Alone()


@frozen
class Outcome:
    """The result of a completed state exchange.

    Attributes:
        change: its name, a hash over the nonces.
        table: the new table, the same on all members.
        stale: boots whose claim is stale, because others have recovered them.
        minor: the minor version of the group protocol that all members support.
    """

    change: str
    table: GroupTable
    stale: tuple[Life, ...]
    minor: int = 0


@frozen
class _Exchange:
    """The Statements of a view, sorted by node.

    Attributes:
        statements: all of them.
        returned: the senders that still have a mount although they were fenced.
        current: the Statements of the other senders. Only their tables count.
        tables: those of `current` that have a table, each with that table.
        distinct: the same, with each table only once.
    """

    statements: Sequence[Statement]
    returned: set[Life]
    current: Sequence[Statement]
    tables: Sequence[tuple[Statement, GroupTable]]
    distinct: Sequence[tuple[Statement, GroupTable]]


@frozen
class _Absent:
    """The absent nodes that may be writing. `unseen` goes into the new table; Facts describes the other fields."""

    evidence: Evidence
    unseen: set[Life]
    doubted: set[Life]
    before_first_mount: set[Life]


def name_of(statements: Iterable[Statement]) -> str:
    """Return the name of the change that these Statements form: 16 hexadecimal digits."""
    text = "\n".join(f"{s.life.node} {s.nonce}" for s in sorted(statements, key=lambda s: s.life))
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def _newest(s: Statement) -> StartName:
    """Return the newest START that a Statement knows of, in any group."""
    made = [c.started for c in s.claims.values()]
    return max([s.table.newest, *made]) if s.table else max(made, default=NO_START)


def _rank(s: Statement, table: GroupTable, fs: str) -> StartName:
    """Return how recent a Statement's information about one group is.

    A table without the group is as recent as its newest START of any group: it has either dropped the group after its
    last START, or never heard of one that was made later.
    """
    group = table.groups.get(fs)
    claim = s.claims.get(fs)
    known = table.newest if group is None else group.made
    return known if claim is None else max(known, claim.started)


def _involvement(s: Statement, fs: str) -> int:
    """Rank the sender's own part in the group. Among equally recent tables, that of a member wins.

    B and C have F mounted. A has not, is partitioned, and considers both lost. B and C have lost no member and keep
    running. When the network heals, A's table is as recent as theirs. If it won, B would restart F while C still runs
    it. And if C has died meanwhile, so that B is stopped, B knows who was lost, whereas A would fence every node that
    it did not see.
    """
    claim = s.claims.get(fs)
    return 0 if claim is None else 2 if claim.running else 1


def _unknown(nodes: Iterable[int]) -> set[Life]:
    return {Life(n, UNKNOWN_BOOT) for n in nodes}


def _claims(statements: Iterable[Statement]) -> dict[str, dict[Life, Claim]]:
    """Return for each group what the members' kernels report of it, in the order of the Statements."""
    found: dict[str, dict[Life, Claim]] = {}
    for s in statements:
        for fs, claim in s.claims.items():
            found.setdefault(fs, {})[s.life] = claim
    return found


def _distinct_tables(tables: Sequence[tuple[Statement, GroupTable]]) -> list[tuple[Statement, GroupTable]]:
    """Keep one Statement per distinct table, that of the lowest node. After a failure nearly all send the same table.

    This cannot change which table wins. For a group that its sender has not mounted, a Statement counts only by its
    table, and those of the nodes that have mounted it are considered in any case. If the lowest node has
    mounted it, that only makes its Statement rank higher.
    """
    return list({id(t): (s, t) for s, t in reversed(tables)}.values())


def _evidence(exchange: _Exchange, features: Features, rules: Rules) -> Evidence:
    """Collect what the members know of the absent nodes."""
    present = {s.life.node for s in exchange.statements}
    knows = [(s, _newest(s)) for s, _ in exchange.tables]
    newest = max((start for _, start in knows), default=NO_START)
    return Evidence(
        features,
        absent=frozenset(n for s in exchange.statements for n in s.configured) - present,
        newest=tuple(s for s, start in knows if start == newest),
        settled=frozenset(n for s in exchange.current for n in s.inheritance.settled or ()) - present,
        minority=any(s.minority for s, _ in knows),
        members_know_writers=rules.members_know_writers,
    )


def _unseen(evidence: Evidence) -> set[Life]:
    """Return the boots of absent nodes that have to be fenced before a first mount. `_owed` adds further ones."""
    candidates = _unknown(evidence.absent)
    if not evidence.features.inheritance:  # such a version treats an owed boot in a newer table like an unknown one
        candidates.update(x for s in evidence.newest if s.table for x in s.table.unseen)
    return {x for x in candidates if may_be_writing(x, evidence)}


def _doubts(
    statements: Sequence[Statement], unseen: set[Life], before: GroupTable, evidence: Evidence
) -> tuple[set[Life], set[Life]]:
    """Return the absent nodes that existing groups wait for, and those that a first mount in progress waits for.

    Usually a group waits only for the nodes that have become unseen in this change. But if a member may have missed a
    quorate partition, a node that was unseen before may have joined the group since, so all of them count again.
    """
    unseen = {x for x in unseen if may_be_writing(x, evidence, members=())}
    if not evidence.features.members_know_writers:
        return unseen - set(before.unseen), set()
    doubted = unseen if any(s.doubt for s in statements) else unseen - set(before.unseen)
    return doubted, _unknown(evidence.absent) if evidence.minority else doubted


def _owed(statements: Sequence[Statement], known: Facts) -> set[Life]:
    """Return the failed boots that still need a fence although no table has their groups. First mounts wait for them.

    Only C has F mounted. It is cut off and removed from the nodelist, and the daemons of A and B are restarted. Only
    their handovers still name C. A handover is ignored if another member knows of a later START.
    """
    if not known.features.inheritance:
        return set()
    newest = max(map(_newest, statements))
    best = (s for s in statements if _newest(s) == newest)
    owed = {x for s in best for x in (s.table.unseen if s.table else s.inheritance.owed) if not x.unknown}
    return {x for x in owed - known.fenced if x not in known.statements and not known.has_rebooted(x)}


def _begun(view: View, statements: Sequence[Statement]) -> FrozenMap[Life, ViewMember]:
    """Return the fences in progress on any side, each with the lowest daemon that began it and is in the view.

    A fence is left out if its target reports that it has its reservation key and the fencer has none. The disk refuses
    such a fence.
    """
    by: dict[Life, set[ViewMember]] = {}
    keyless = {s.life.node: s.keyless for s in statements}
    for s in statements:
        for life, member in s.table.begun.items() if s.table else ():
            if member.node not in keyless.get(life.node, ()):
                by.setdefault(life, set()).add(member)
    return FrozenMap({x: min(found & {*view.members}, default=NOBODY) for x, found in by.items()})


def lowest_minor(statements: Iterable[Statement]) -> int:
    """Return the minor version of the group protocol that all senders support."""
    try:
        return Handshake(()).lowest(s.blocks for s in statements)
    except BadMessage:
        return 0


def reconcile(view: View, statements: Sequence[Statement], rules: Rules, alone: Alone = NOT_ALONE) -> Outcome:
    """Compute the table after a membership change.

    Args:
        view: the view that all Statements refer to.
        statements: one from each member of the view.
        rules: the driver's.
        alone: only for a view of one member.

    Returns:
        The same on every node, whatever the order of the statements.
    """
    minor = lowest_minor(statements)
    exchange = _read(statements, minor)
    absent = _who_is_absent(exchange, features_of(minor), rules)
    begun = _begun(view, exchange.statements) if exchange.tables else EMPTY
    known = _who_is_fenced(exchange, absent, begun, rules)
    winners = _which_tables_win(exchange, known)
    known = replace(known, fenced=known.fenced | _rebooted((entry for _, entry in winners.values()), known))
    named = max((t.named for _, t in exchange.distinct), default=NO_START)
    groups, stale, named = _what_groups_become(winners, known, alone, named, view.ring)
    table = GroupTable(
        groups=FrozenMap(groups),
        fenced=tuple(sorted(known.fenced)),
        unseen=tuple(sorted(absent.unseen | _owed(exchange.current, known))),
        newest=max((t.newest for _, t in exchange.distinct), default=NO_START),
        named=named,
        begun=begun,
    )
    return Outcome(name_of(statements), pruned(_advanced(table, view)), tuple(sorted(stale)), minor)


def _read(statements: Sequence[Statement], minor: int) -> _Exchange:
    """Read the Statements as the oldest daemon does, and set aside those of nodes that were fenced."""
    statements = as_version(sorted(statements, key=lambda s: s.life), minor)
    returned = returned_after_fence(statements, features_of(minor))
    current = [s for s in statements if s.life not in returned] or statements
    tables = [(s, s.table) for s in current if s.table is not None]
    return _Exchange(statements, returned, current, tables, _distinct_tables(tables))


def _who_is_absent(exchange: _Exchange, features: Features, rules: Rules) -> _Absent:
    """Find the absent nodes that may have mounted something without the members' knowledge."""
    evidence = _evidence(exchange, features, rules)
    unseen = _unseen(evidence)
    if not evidence.newest or (before := evidence.newest[0].table) is None:
        return _Absent(evidence, unseen, doubted=unseen, before_first_mount=set())
    return _Absent(evidence, unseen, *_doubts([s for s, _ in exchange.tables], unseen, before, evidence))


def _who_is_fenced(exchange: _Exchange, absent: _Absent, begun: Iterable[Life], rules: Rules) -> Facts:
    """Merge the fences that the members know of, except those of unseen nodes that may have booted again since."""
    fenced = {x for _, t in exchange.distinct for x in t.fenced}
    fenced.update(x for s in exchange.current for x in s.inheritance.fenced)
    return Facts(
        statements={s.life: s for s in exchange.statements},
        claims=_claims(exchange.statements),
        boots={s.life.node: s.life for s in exchange.statements},
        fenced=frozenset(fenced - absent.doubted - absent.before_first_mount),
        begun=frozenset({*begun, *exchange.returned}),
        doubted=absent.doubted,
        before_first_mount=absent.before_first_mount,
        away=frozenset(),
        features=absent.evidence.features,
        rules=rules,
        evidence=absent.evidence,
    )


def _which_tables_win(exchange: _Exchange, known: Facts) -> dict[str, tuple[Statement, Group]]:
    """Return for each group the Statement that knows its newest START, and its entry there; nothing without tables."""
    with_table = {s.life: (s, t) for s, t in exchange.tables}
    names = {*known.claims, *(fs for _, t in exchange.distinct for fs in t.groups)} if with_table else ()
    winners = {}
    for fs in names:
        asked = [*exchange.distinct, *(with_table[x] for x in known.claims.get(fs, ()) if x in with_table)]
        winner, table = max(asked, key=lambda x: (_rank(x[0], x[1], fs), _involvement(x[0], fs), -x[0].life.node))
        winners[fs] = winner, table.groups.get(fs) or missing_group(table, fs, known)
    return winners


def _rebooted(entries: Iterable[Group], known: Facts) -> set[Life]:
    """Return the boots in these groups whose machine has booted again. That is as good as a fence."""
    listed = {x for g in entries for x in (*g.members, *g.lost)}
    return {x for x in listed if not x.unknown and known.has_rebooted(x)}


def _what_groups_become(
    winners: Mapping[str, tuple[Statement, Group]], known: Facts, alone: Alone, named: StartName, ring: Ring
) -> tuple[dict[str, Group], set[Life], StartName]:
    """Return the groups, the boots that have to reset, and the newest name of a START. `named` was the newest."""
    groups, stale = {}, set[Life]()
    for fs in sorted({*winners, *known.claims}):
        if fs in winners:
            winner, old = winners[fs]
            members = () if alone.contested else as_member(winner, old, fs)
            seen = replace(known, away=frozenset(winner.away), doubted=known.doubted_despite(members))
            groups[fs], out = reconcile_group(old, fs, seen, named.following(ring))
        else:
            groups[fs], out = without_tables(fs, known, named.following(ring), sole=fs in alone.sole)
        named = max(named, groups[fs].start)
        stale.update(out)
    return groups, stale, named


def _advanced(table: GroupTable, view: View) -> GroupTable:
    """Advance each group through the phases in which no answer is outstanding."""
    groups, named, newest = {}, table.named, table.newest
    for fs, g in table.groups.items():
        groups[fs] = advance(g, table.fenced, named.following(view.ring))
        named = max(named, groups[fs].start)
        newest = max(newest, groups[fs].made)
    return replace(table, groups=FrozenMap(groups), named=named, newest=newest)
