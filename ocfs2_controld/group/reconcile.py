"""Merges the Statements of all members of a view into one table. Pure, and the same on every node.

The table after a membership change is a function of its Statements alone. This also merges the sides of a healed
partition: for each group, the Statement with the newest START wins. A node that claims membership of a group, but is
neither a member nor awaiting recovery in the winning table, has been recovered by others. Its claim is stale (`stale`),
and it resets.

The rules that apply are those of the lowest minor version of the group protocol among the members. In a rolling update,
the new rules apply from the first change without an old daemon.
"""

import hashlib
from collections.abc import Iterable, Mapping, Sequence

from ocfs2_controld.core.driver import Rules
from ocfs2_controld.core.fencing import FENCING_MINOR
from ocfs2_controld.core.table import advance, pruned
from protocol.framing import BadMessage
from protocol.frozen import EMPTY, FrozenMap, frozen, replace
from protocol.group import (
    NO_START,
    NOBODY,
    Claim,
    Group,
    GroupTable,
    Inside,
    Phase,
    StartName,
    Statement,
    View,
    ViewMember,
)
from protocol.handshake import Handshake
from protocol.identity import UNKNOWN_BOOT, Life

RUNS_ON = 1
"""The first minor version in which a daemon that is down does not stop its groups."""
UNSEEN_MEMBERS = 2
"""The first minor version in which the rules `doomed` and `unseen` apply to every driver."""
MEMBERS_KNOW = 3
"""The first minor version with the rules `member` and `sole`."""


@frozen
class Alone:
    """What a daemon that is alone in its view knows besides its Statement.

    Attributes:
        sole: its groups that link no other node.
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


@frozen
class _Facts:
    """The facts that the reconciliation of all groups shares."""

    statements: Mapping[Life, Statement]
    claims: Mapping[str, Mapping[Life, Claim]]
    boots: Mapping[int, Life]
    fenced: set[Life]
    begun: frozenset[Life]
    doubted: set[Life]
    before_first_mount: set[Life]
    away: frozenset[int]
    minor: int
    rules: Rules

    @property
    def members_know_writers(self) -> bool:
        """Whether the rules `member` and `sole` hold."""
        return self.rules.members_know_writers and self.minor >= MEMBERS_KNOW

    def runs(self, life: Life, fs: str) -> bool:
        """Whether a node's kernel may be running the group. A restarted daemon has not stopped it yet."""
        statement = self.statements.get(life)
        if statement is None or fs not in statement.claims:
            return False
        return statement.claims[fs].running or (self.minor >= RUNS_ON and statement.table is None)

    def doomed(self, life: Life) -> bool:
        """Whether a fence of this boot is in progress. It cannot be cancelled.

        A is partitioned, B begins to fence it, and the network heals at once. If A continued, it would answer its
        clients and then be powered off mid-work. So a fence that has begun is completed: A resets, and nobody waits for
        it.
        """
        return life in self.begun or Life(life.node, UNKNOWN_BOOT) in self.begun


def _claims(statements: Iterable[Statement]) -> dict[str, dict[Life, Claim]]:
    """Return each group's claims, in the order of the Statements."""
    found: dict[str, dict[Life, Claim]] = {}
    for s in statements:
        for fs, claim in s.claims.items():
            found.setdefault(fs, {})[s.life] = claim
    return found


def _distinct_tables(tables: Sequence[tuple[Statement, GroupTable]]) -> list[tuple[Statement, GroupTable]]:
    """Keep one Statement per distinct table, that of the lowest node. After a failure nearly all send the same table.

    For a group that a Statement does not claim, only its table matters. If the lowest node does claim the group, its
    information is at least as recent, and it has the greater stake.
    """
    return list({id(t): (s, t) for s, t in reversed(tables)}.values())


def _unseen(
    tables: Sequence[tuple[Statement, GroupTable]], knows: Mapping[Life, StartName], absent: set[int]
) -> set[Life]:
    """Return the unknown boots of absent nodes that may be members of a group that no node here knows.

    A, B and C have nothing mounted. A is partitioned; B and C have quorum and mount. B loses power and returns, while C
    is partitioned and keeps writing. A and B now have quorum and a table without that group, yet no START may be made
    before C is fenced. So once the others could have had quorum without A, A treats every absent node as needing a
    fence.
    """
    newest = max(knows.values())
    best = [(s, t) for s, t in tables if knows[s.life] == newest]
    sets = [set(t.unseen) | (_unknown(absent) if s.doubt else set()) for s, t in best]
    return {x for x in set.intersection(*sets) if x.node in absent}


def _doubts(
    statements: Sequence[Statement], unseen: set[Life], before: GroupTable, absent: set[int], minor: int
) -> tuple[set[Life], set[Life]]:
    """Return the unknown boots whose fence every group must wait for, and those that a first mount must wait for.

    Rule `minority`: A and B are partitioned, and neither has quorum. An operator lowers the expected votes on each, and
    both would mount F as its first member. A group that has a member here need not wait, since the others must fence
    that member. So a group may not be waiting for a node that is already unseen, and a new doubt lists all unseen nodes
    again.
    """
    if minor < FENCING_MINOR:
        return unseen - set(before.unseen), set()
    doubted = unseen if any(s.doubt for s in statements) else unseen - set(before.unseen)
    return doubted, _unknown(absent) if any(s.minority for s in statements) else doubted


def _begun(view: View, statements: Sequence[Statement], minor: int) -> FrozenMap[Life, ViewMember]:
    """Return the fences in progress on any side, each with the lowest daemon that began it and is in the view.

    Rule `keyless`: a fence is left out if its target reports that it has its reservation key and the fencer has none.
    """
    by: dict[Life, set[ViewMember]] = {}
    keyless = {s.life.node: s.keyless for s in statements if minor >= FENCING_MINOR}
    for s in statements:
        for life, member in s.table.begun.items() if s.table else ():
            if member.node not in keyless.get(life.node, ()):
                by.setdefault(life, set()).add(member)
    return FrozenMap({x: min(found & {*view.members}, default=NOBODY) for x, found in by.items()})


def _classify_members(g: Group, fs: str, known: _Facts) -> tuple[list[Life], set[Life], list[Life]]:  # noqa: C901 (one arm a fate)
    """Sort the group's previous members into members, lost members, and members whose daemon is down."""
    members: list[Life] = []
    lost: set[Life] = set()
    away: list[Life] = []
    for x in (*g.members, *g.lost):
        statement = known.statements.get(x)
        if x == g.joiner and statement is not None and fs not in statement.claims:
            continue
        here = known.boots.get(x.node)
        if x.unknown:
            # An unseen node that has now sent a Statement is no longer unknown: its claim, if any, counts.
            if here is None:
                lost.add(x)
        elif known.rules.replays_fenced and x in known.fenced:
            # Rule `replay`: B is paused and fenced, and wakes before A starts. Its journal must still be replayed.
            lost.add(x)
        elif here == x:
            if statement is None or fs not in statement.claims or x in known.fenced:
                continue
            if known.doomed(x):
                lost.add(x)
            else:
                members.append(x)
        elif here is not None:
            # The node's own Statement shows a newer boot, so the older one is over.
            lost.add(x)
            known.fenced.add(x)
        elif x.node in known.away and x in g.members:
            members.append(x)
            away.append(x)
        else:
            lost.add(x)
    return members, lost, away


def _stale_claims(
    g: Group, claims: Mapping[Life, Claim], members: Sequence[Life], known: _Facts
) -> tuple[tuple[Life, ...], list[Life]]:
    """Split the claimants that are not members into those with a stale claim and those that were merely unseen.

    A node that is still joining has answered no client and has nothing mounted, so it just drops its links and asks
    again. A's corosync stalls while a client on A asks for F, and only A receives its own Join. The others never heard
    of that join, and A would otherwise be reset for it, with everything else that it has mounted.
    """
    out: list[Life] = []
    unseen: list[Life] = []
    for x in sorted(claims):
        if x in members:
            continue
        if known.doomed(x):
            out.append(x)
        elif claims[x].inside is Inside.MEMBER:
            (unseen if Life(x.node, UNKNOWN_BOOT) in g.lost else out).append(x)
    return tuple(out), unseen


def _still_writing(g: Group, stale: Sequence[Life], known: _Facts) -> set[Life]:
    """Return the boots with a stale claim whose node the group awaited as unseen. It now waits for these boots.

    Rule `doomed`: F runs on A and B. A is partitioned, and B's daemon is restarted and begins to fence A as an unseen
    node. A returns and must reset. Until then it still writes, so B must not start without it.
    """
    if known.minor < UNSEEN_MEMBERS:
        return set()
    return {x for x in stale if Life(x.node, UNKNOWN_BOOT) in g.lost}


def _as_version_1_0(table: GroupTable) -> GroupTable:
    """Return the table as a daemon of version 1.0 reads it. If one is present, all must compute the same result."""
    newer = {
        fs: replace(g, away=g.away if g.phase is Phase.RECOVER else (), unstopped=())
        for fs, g in table.groups.items()
        if g.unstopped or (g.away and g.phase is not Phase.RECOVER)
    }
    return replace(table, groups=table.groups.merge(newer)) if newer else table


def _runs_on(g: Group, after: Group, known: _Facts) -> bool:
    """Whether a group in which only daemons have changed continues without STOP and START (rule `away`).

    F runs on A and B, and B's daemon is killed. A group in RUN has made its START everywhere, so B's kernel has what it
    needs and keeps running. B's next daemon checks that; if the kernel differs, it reports so and all members restart.
    If B was in the middle of a STOP or START, nobody knows how far it got.
    """
    rests = g.phase in (Phase.RUN, Phase.LOCK) and after.members == g.members and not after.lost
    return known.minor >= RUNS_ON and rests


def _stopping(g: Group, after: Group, fs: str, known: _Facts) -> Group:
    """Return a group in RECOVER, listing the members that are still running and must send Stopped before its START.

    F runs on A and B. D, which is in no group, leaves the CPG group, and C's join is undone. Nobody was lost, so A and
    B have not stopped. Or: C was lost and is fenced. A and B have started without it, but have not received each
    other's Started when C returns with a new boot. A would start again while B, which processes all this later, is
    still running (invariant 6).
    """
    runs = tuple(x for x in after.members if known.runs(x, fs))
    if known.minor >= RUNS_ON:
        return replace(after, unstopped=runs)
    # Version 1.0 assumes that all have stopped if a node is lost or a daemon is down. Otherwise it uses a STOP phase.
    stops = runs and not after.away and set(after.lost) <= known.fenced & {*g.lost}
    return replace(after, phase=Phase.STOP, lost=()) if stops else after


def _reconcile_group(g: Group, fs: str, known: _Facts, name: StartName) -> tuple[Group, tuple[Life, ...]]:
    claims = known.claims.get(fs, {})
    members, lost, away = _classify_members(g, fs, known)
    out, unseen = _stale_claims(g, claims, members, known)
    members += unseen
    lost |= _still_writing(g, out, known)
    if g.members or g.lost or g.queue or members:
        lost |= {x for x in known.doubted if x.node not in known.boots}
    if (g.joiner or g.queue or g.lost) and set(members) <= {g.joiner}:
        lost |= known.before_first_mount
    after = replace(
        g,
        members=tuple(sorted(members)),
        lost=tuple(sorted(lost)),
        away=tuple(sorted(away)),
        answers=tuple(x for x in g.answers if x in members or x == g.joiner),
        queue=tuple(x for x in g.queue if x in known.statements and known.statements[x].table is not None),
        unstopped=tuple(x for x in g.unstopped if x in members and known.runs(x, fs)),
    )
    joiner = g.joiner
    if joiner is not None and (joiner not in known.statements or known.statements[joiner].table is None):
        joiner = None
        after = replace(after, joiner=None, phase=Phase.RUN if g.phase is Phase.LOCK else g.phase)
    # Rule `fresh`: a restarted daemon has no table. It has lost its answers and locks, even if nobody noticed that it
    # was down.
    fresh = any(x in known.statements and known.statements[x].table is None for x in after.members)
    changed = fresh or (after.members, after.lost, after.away) != (g.members, g.lost, g.away)
    if changed and _runs_on(g, after, known):
        # A daemon's locks for a join are lost with it, so the join restarts at the head of the queue.
        queue = after.queue if joiner is None else (joiner, *after.queue)
        return replace(after, phase=Phase.RUN, joiner=None, answers=(), queue=queue), out
    if changed:
        # Rule `requeue`: A is admitting C when B dies. The failure is handled first, and C, whose mount was not
        # answered, asks again. C's own claim tells that, since a table in which C was lost meanwhile no longer has it
        # as joiner.
        unanswered = [x for x in after.members if x in claims and claims[x].inside is Inside.JOINING]
        after = replace(after, members=tuple(x for x in after.members if x not in unanswered))
        joiner = joiner if joiner in after.members else None
        after = replace(after, phase=Phase.RECOVER, joiner=joiner, answers=(), gone=False, start=name)
        return _stopping(g, after, fs, known), out
    stopped = [
        x
        for x in after.members
        if x in claims
        and not claims[x].running
        and (
            after.phase in (Phase.RUN, Phase.LOCK)
            or (after.phase in (Phase.START, Phase.RECOVER) and x in after.answers)
        )
    ]
    if stopped:
        # Rule `restart`: a member lost and regained quorum, and nobody was lost. Its answers no longer count.
        joiner = None if after.phase is Phase.LOCK else after.joiner
        recovers = after.phase is Phase.RECOVER
        after = _stopping(g, after, fs, known) if recovers else replace(after, phase=Phase.STOP)
        after = replace(after, joiner=joiner, answers=(), start=name)
    return after, out


def _missing_group(table: GroupTable, fs: str, known: _Facts) -> Group:
    """Return what a table implies about a group that it does not contain.

    Rule `unseen`: only A has F mounted. Both daemons are updated at once, and B's is back first: its table has no F,
    and lists A as unseen. Nobody has recovered A, so A continues. Older releases reset it, unless the driver is dlm.
    """
    unseen = any(Life(x.node, UNKNOWN_BOOT) in table.unseen for x in known.claims.get(fs, ()))
    holds = known.rules.keeps_unseen_members or known.minor >= UNSEEN_MEMBERS
    return Group(lost=table.unseen, phase=Phase.RECOVER) if holds and unseen else Group()


def _missed_nobody(winner: Statement, g: Group, fs: str, known: _Facts) -> bool:
    """Whether a group's winning Statement is a member's own, so that no absent node can have joined unnoticed.

    Rule `member`: F runs on A, B and C. D is off, and was fenced long ago. The switch restarts, so each of the three
    could have missed a quorate partition. But nobody starts F without A's STOP or A's fence, and A is alive: F needs no
    second fence of D. A first mount still does, and so does a group that is known here only from a non-member.
    """
    claim = winner.claims.get(fs)
    member = claim is not None and claim.inside is Inside.MEMBER and winner.life in g.members
    return member and known.members_know_writers


def _without_tables(fs: str, known: _Facts, name: StartName, *, sole: bool) -> Group:
    """Build a group when no daemon has a table: its claimants are its members, and every absent node may be one too.

    Rule `sole` is the exception: the only claimant is alone and links no other node. A link is removed only after a
    fence or a leave, and a joiner writes only once every member has linked it.
    """
    members = tuple(sorted(known.claims.get(fs, ())))
    lost = () if sole and known.members_know_writers else tuple(sorted(known.doubted))
    return Group(members, lost, phase=Phase.RECOVER, start=name, unstopped=members if known.minor >= RUNS_ON else ())


def _common_minor(statements: Iterable[Statement]) -> int:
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
    statements = sorted(statements, key=lambda s: s.life)
    by_boot = {s.life: s for s in statements}
    at = {s.life.node: s.life for s in statements}
    configured = {n for s in statements for n in s.configured}
    absent = configured - set(at)
    claims = _claims(statements)
    minor = _common_minor(statements)
    tables = [(s, s.table) for s in statements if s.table is not None]
    if minor < RUNS_ON:
        read = {id(t): _as_version_1_0(t) for _, t in tables}
        tables = [(s, read[id(t)]) for s, t in tables]
    with_table = {s.life: (s, t) for s, t in tables}
    distinct = _distinct_tables(tables)
    if tables:
        knows = {s.life: _newest(s) for s, _ in tables}
        unseen = _unseen(tables, knows, absent)
        base = max(tables, key=lambda item: (knows[item[0].life], -item[0].life.node))
        fenced = {x for _, t in distinct for x in t.fenced}
        begun = _begun(view, statements, minor)
        doubted, before_first_mount = _doubts([s for s, _ in tables], unseen, base[1], absent, minor)
        unseen = unseen | before_first_mount
        away = frozenset(base[0].away)
        named = max(t.named for _, t in distinct)
    else:
        # Startup fencing: no daemon has a table, so each absent configured node may be writing (invariant 11).
        unseen = doubted = _unknown(absent)
        fenced, before_first_mount, away, named = set(), set(), frozenset(), NO_START
        begun = EMPTY
    known = _Facts(
        by_boot,
        claims,
        at,
        fenced - doubted - before_first_mount,
        frozenset(begun),
        doubted,
        before_first_mount,
        away,
        minor,
        rules,
    )
    names = sorted({*claims, *(fs for _, t in distinct for fs in t.groups)})
    groups: dict[str, Group] = {}
    stale: set[Life] = set()
    newest = max([t.newest for _, t in distinct], default=NO_START)
    for fs in names:
        if tables:
            asked = [*distinct, *(with_table[x] for x in claims.get(fs, ()) if x in with_table)]
            winner = max(asked, key=lambda x: (_rank(x[0], x[1], fs), _involvement(x[0], fs), -x[0].life.node))
            old = winner[1].groups.get(fs) or _missing_group(winner[1], fs, known)
            sure = not alone.contested and _missed_nobody(winner[0], old, fs, known)
            seen = replace(known, away=frozenset(winner[0].away), doubted=set() if sure else doubted)
            g, out = _reconcile_group(old, fs, seen, named.following(view.ring))
        else:
            g, out = _without_tables(fs, known, named.following(view.ring), sole=fs in alone.sole), ()
        named = max(named, g.start)
        groups[fs] = g
        stale.update(out)
    dead = tuple(sorted(known.fenced))
    for fs, g in groups.items():
        groups[fs] = advance(g, dead, named.following(view.ring))
        named = max(named, groups[fs].start)
        newest = max(newest, groups[fs].made)
    table = GroupTable(FrozenMap(groups), dead, tuple(sorted(unseen)), newest, named, begun)
    return Outcome(name_of(statements), pruned(table), tuple(sorted(stale)), minor)
