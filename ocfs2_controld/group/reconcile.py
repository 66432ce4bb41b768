"""A change: from the statements of all members of a view to one table. Pure, and the same on every node.

The table after a change is a function of its statements alone. That is also all there is to merging two sides of a
healed partition: for each group the statement with the newest START wins, and whoever claims to be a member of a group
and is there neither member nor lost-and-unrecovered has been recovered by others: its claim is void, and it resets.

Which rules hold is agreed with it: those of the lowest minor version of the group protocol that a member states. A
cluster that is updated node by node has the new rules from the change on in which the last old daemon is gone.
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
"""The minor version from which on a daemon that is away does not stop its groups."""
UNSEEN_MEMBERS = 2
"""The minor version from which on the rules `doomed` and `unseen` hold, with every driver."""
MEMBERS_KNOW = 3
"""The minor version from which on the rules `member` and `sole` hold."""


@frozen
class Alone:
    """What a daemon that is alone in its view knows besides its statement.

    Attributes:
        sole: its groups that link no other node.
        contested: with two_node, it has just lost the other node, which has quorum too and will try to fence it.
    """

    sole: frozenset[str] = frozenset()
    contested: bool = False


NOT_ALONE = Alone()


@frozen
class Outcome:
    """What a complete collection comes to.

    Attributes:
        change: its name, a hash over the nonces.
        table: the table of all from here on.
        void: lives whose claim is void: others have recovered them.
        minor: the minor version of the group protocol that all of them speak.
    """

    change: str
    table: GroupTable
    void: tuple[Life, ...]
    minor: int = 0


def name_of(statements: Iterable[Statement]) -> str:
    """The name of the change that these statements make: 16 hexadecimal digits."""
    text = "\n".join(f"{s.life.node} {s.nonce}" for s in sorted(statements, key=lambda s: s.life))
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def _newest(s: Statement) -> StartName:
    """The newest START that a statement knows of, in any group."""
    made = [c.started for c in s.claims.values()]
    return max([s.table.newest, *made]) if s.table else max(made, default=NO_START)


def _rank(s: Statement, table: GroupTable, fs: str) -> StartName:
    """How new a statement's word about one group is.

    A table without the group counts as new as its newest START of any group: it has either forgotten the group after
    its last START, or never heard of one that was made later.
    """
    group = table.groups.get(fs)
    claim = s.claims.get(fs)
    known = table.newest if group is None else group.made
    return known if claim is None else max(known, claim.started)


def _stake(s: Statement, fs: str) -> int:
    """What the node that says this has of the group itself: of equally new tables its own counts first.

    B and C have F mounted, A has not, and is cut off: A holds both for lost. B and C have lost no member and run on.
    When the network is healed, A's table is as new as theirs. If it won, B would start F anew while C still runs it.
    And where C has died meanwhile, so that B is stopped: B knows who was lost. A would have every node fenced that it
    did not see.
    """
    claim = s.claims.get(fs)
    return 0 if claim is None else 2 if claim.running else 1


def _unknown(nodes: Iterable[int]) -> set[Life]:
    return {Life(n, UNKNOWN_BOOT) for n in nodes}


@frozen
class _Known:
    """What all groups share while they are reconciled."""

    said: Mapping[Life, Statement]
    claims: Mapping[str, Mapping[Life, Claim]]
    at: Mapping[int, Life]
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
        """Whether a node's kernel may run the group: a daemon that was restarted has not stopped it yet."""
        statement = self.said.get(life)
        if statement is None or fs not in statement.claims:
            return False
        return statement.claims[fs].running or (self.minor >= RUNS_ON and statement.table is None)

    def doomed(self, life: Life) -> bool:
        """Whether a fence of this life is under way, which cannot be called back.

        A is cut off; B begins to have it switched off; the network is healed at once. Were A to go on, it would answer
        its clients, and be killed in the midst of it. A begun fence is finished: A resets, and is not waited for.
        """
        return life in self.begun or Life(life.node, UNKNOWN_BOOT) in self.begun


def _claims(statements: Iterable[Statement]) -> dict[str, dict[Life, Claim]]:
    """Who claims which group, in the order of the statements."""
    found: dict[str, dict[Life, Claim]] = {}
    for s in statements:
        for fs, claim in s.claims.items():
            found.setdefault(fs, {})[s.life] = claim
    return found


def _distinct_tables(tables: Sequence[tuple[Statement, GroupTable]]) -> list[tuple[Statement, GroupTable]]:
    """One statement for each table, since after a failure nearly all state the same one: that of the lowest node.

    About a group that it does not claim a statement says what its table says. If the lowest node of a table claims the
    group, its word is at least as new, and it has the greater stake.
    """
    return list({id(t): (s, t) for s, t in reversed(tables)}.values())


def _unseen(
    tables: Sequence[tuple[Statement, GroupTable]], knows: Mapping[Life, StartName], absent: set[int]
) -> set[Life]:
    """Unknown lives of absent nodes that may have been members of a group nobody here knows of.

    A, B, C have nothing mounted. A is cut off; B and C have a quorum and mount; B loses power and comes back, C is cut
    off and writes on. A and B now have a quorum and a table without that group, and no START may be made before C is
    fenced. So A doubts, from the ring on in which the others could do without it, whatever it does not see.
    """
    newest = max(knows.values())
    best = [(s, t) for s, t in tables if knows[s.life] == newest]
    sets = [set(t.unseen) | (_unknown(absent) if s.doubt else set()) for s, t in best]
    return {x for x in set.intersection(*sets) if x.node in absent}


def _doubts(
    statements: Sequence[Statement], unseen: set[Life], before: GroupTable, absent: set[int], minor: int
) -> tuple[set[Life], set[Life]]:
    """The unknown lives whose fence every group has to wait for, and those that a first mount has to wait for.

    Rule `minority`: A and B are cut apart, and neither has quorum. On each an operator lowers the expected votes, and
    both would mount F as its first member. A group that has a member here need not wait: the others must fence that.
    So a group may not be waiting for a node that is unseen already, and a new doubt names all of them again.
    """
    if minor < FENCING_MINOR:
        return unseen - set(before.unseen), set()
    doubted = unseen if any(s.doubt for s in statements) else unseen - set(before.unseen)
    return doubted, _unknown(absent) if any(s.minority for s in statements) else doubted


def _begun(view: View, statements: Sequence[Statement], minor: int) -> FrozenMap[Life, ViewMember]:
    """Fences under way on any side, each with the lowest daemon that began it and is here.

    Rule `keyless`: a fence is left out if its target states that it has its reservation key, and the caller has none.
    """
    by: dict[Life, set[ViewMember]] = {}
    keyless = {s.life.node: s.keyless for s in statements if minor >= FENCING_MINOR}
    for s in statements:
        for life, member in s.table.begun.items() if s.table else ():
            if member.node not in keyless.get(life.node, ()):
                by.setdefault(life, set()).add(member)
    return FrozenMap({x: min(found & {*view.members}, default=NOBODY) for x, found in by.items()})


def _classify_members(g: Group, fs: str, known: _Known) -> tuple[list[Life], set[Life], list[Life]]:  # noqa: C901 (one arm a fate)
    """Members, lost and away, of those that the group had."""
    members: list[Life] = []
    lost: set[Life] = set()
    away: list[Life] = []
    for x in (*g.members, *g.lost):
        statement = known.said.get(x)
        if x == g.joiner and statement is not None and fs not in statement.claims:
            continue
        here = known.at.get(x.node)
        if x.unknown:
            # A node that was never seen and now speaks for itself is no longer unknown: its claim, if any, counts.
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
            # The node has a newer life, by its own statement: the older one is over.
            lost.add(x)
            known.fenced.add(x)
        elif x.node in known.away and x in g.members:
            members.append(x)
            away.append(x)
        else:
            lost.add(x)
    return members, lost, away


def _stale_claims(
    g: Group, claims: Mapping[Life, Claim], members: Sequence[Life], known: _Known
) -> tuple[tuple[Life, ...], list[Life]]:
    """Of those who claim to be members and are none: whose claim is void, and who was only not seen yet.

    Who is still joining has answered no client, and nothing is mounted there: it drops its links and asks again. A's
    engine stands still while a client on A asks for F; A hears its own Join, alone, and would be reset for it together
    with all that it has mounted, for the others have never heard of it.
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


def _still_writing(g: Group, void: Sequence[Life], known: _Known) -> set[Life]:
    """Those with a void claim for whom the group has waited as unseen: now it waits for the life that they state.

    Rule `doomed`: F runs on A and B. A is cut off, and B's daemon is restarted: it begins to fence A as a node that was
    never seen. A is back, and has to reset. Until it has, it writes, and B must not start without it.
    """
    if known.minor < UNSEEN_MEMBERS:
        return set()
    return {x for x in void if Life(x.node, UNKNOWN_BOOT) in g.lost}


def _as_version_1_0(table: GroupTable) -> GroupTable:
    """The table as a daemon of version 1.0 reads it, where one is here: all must make the same of it."""
    newer = {
        fs: replace(g, away=g.away if g.phase is Phase.RECOVER else (), unstopped=())
        for fs, g in table.groups.items()
        if g.unstopped or (g.away and g.phase is not Phase.RECOVER)
    }
    return replace(table, groups=table.groups.merge(newer)) if newer else table


def _runs_on(g: Group, after: Group, known: _Known) -> bool:
    """Whether a group in which nothing has changed but daemons goes on without STOP and START (rule `away`).

    F runs on A and B, and B's daemon is killed. A group in RUN has made its START everywhere, so B's kernel has just
    what it needs, and goes on with it. B's next daemon looks, and says so if it finds it otherwise: then all start
    again together. Where B was in the midst of a STOP or START nobody knows how far it came.
    """
    rests = g.phase in (Phase.RUN, Phase.LOCK) and after.members == g.members and not after.lost
    return known.minor >= RUNS_ON and rests


def _stopping(g: Group, after: Group, fs: str, known: _Known) -> Group:
    """A group in RECOVER, with those of its members that have to stop and say so before its START, since they run.

    F runs on A and B. D, which is in no group, leaves the channel, and C's join is undone. Nobody was lost, so A and B
    have not stopped. Or: C was lost and is fenced. A and B have started without it, but not heard so of each other,
    when C is back as a new life. A would start anew while B, which reads all this later, still runs (law 6).
    """
    runs = tuple(x for x in after.members if known.runs(x, fs))
    if known.minor >= RUNS_ON:
        return replace(after, unstopped=runs)
    # To 1.0 everybody has stopped for a loss, and for a daemon that is away. For the rest it has a STOP of its own.
    stops = runs and not after.away and set(after.lost) <= known.fenced & {*g.lost}
    return replace(after, phase=Phase.STOP, lost=()) if stops else after


def _reconcile_group(g: Group, fs: str, known: _Known, name: StartName) -> tuple[Group, tuple[Life, ...]]:
    claims = known.claims.get(fs, {})
    members, lost, away = _classify_members(g, fs, known)
    out, unseen = _stale_claims(g, claims, members, known)
    members += unseen
    lost |= _still_writing(g, out, known)
    if g.members or g.lost or g.queue or members:
        lost |= {x for x in known.doubted if x.node not in known.at}
    if (g.joiner or g.queue or g.lost) and set(members) <= {g.joiner}:
        lost |= known.before_first_mount
    after = replace(
        g,
        members=tuple(sorted(members)),
        lost=tuple(sorted(lost)),
        away=tuple(sorted(away)),
        answers=tuple(x for x in g.answers if x in members or x == g.joiner),
        queue=tuple(x for x in g.queue if x in known.said and known.said[x].table is not None),
        unstopped=tuple(x for x in g.unstopped if x in members and known.runs(x, fs)),
    )
    joiner = g.joiner
    if joiner is not None and (joiner not in known.said or known.said[joiner].table is None):
        joiner = None
        after = replace(after, joiner=None, phase=Phase.RUN if g.phase is Phase.LOCK else g.phase)
    # Rule `fresh`: a daemon that was restarted has no table. It has lost its answers and locks, also where nobody
    # noticed that it was away.
    fresh = any(x in known.said and known.said[x].table is None for x in after.members)
    changed = fresh or (after.members, after.lost, after.away) != (g.members, g.lost, g.away)
    if changed and _runs_on(g, after, known):
        # Locks that a daemon had for a join went with it: the join begins again, before all others.
        queue = after.queue if joiner is None else (joiner, *after.queue)
        return replace(after, phase=Phase.RUN, joiner=None, answers=(), queue=queue), out
    if changed:
        # Rule `requeue`: A lets C in, B dies. Deaths first and alone: C, which was not answered, asks again. It says so
        # itself, since a table in which it was lost in between knows it as a joiner no more.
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
        # Rule `restart`: its quorum went and came, and nobody was lost. What it had answered no longer counts.
        joiner = None if after.phase is Phase.LOCK else after.joiner
        recovers = after.phase is Phase.RECOVER
        after = _stopping(g, after, fs, known) if recovers else replace(after, phase=Phase.STOP)
        after = replace(after, joiner=joiner, answers=(), start=name)
    return after, out


def _missing_group(table: GroupTable, fs: str, known: _Known) -> Group:
    """What a table says of a group that it does not have.

    Rule `unseen`: A alone has F. Both daemons are updated at once, and B's is back first: its table has no F, and A as
    unseen. Nobody has recovered A, which goes on. Older releases reset it, unless the driver is dlm.
    """
    unseen = any(Life(x.node, UNKNOWN_BOOT) in table.unseen for x in known.claims.get(fs, ()))
    holds = known.rules.keeps_unseen_members or known.minor >= UNSEEN_MEMBERS
    return Group(lost=table.unseen, phase=Phase.RECOVER) if holds and unseen else Group()


def _missed_nobody(winner: Statement, g: Group, fs: str, known: _Known) -> bool:
    """Whether a group's winning statement is a member's own, so that no absent node can have joined unnoticed.

    Rule `member`: F runs on A, B and C. D is off, and was fenced long ago. The switch restarts, so each of the three
    could have missed a quorate partition. But nobody starts F without A's STOP or A's fence, and A is alive: F needs no
    second fence of D. A first mount still does, and so does a group that is known here only from a non-member.
    """
    claim = winner.claims.get(fs)
    member = claim is not None and claim.inside is Inside.MEMBER and winner.life in g.members
    return member and known.members_know_writers


def _without_tables(fs: str, known: _Known, name: StartName, *, sole: bool) -> Group:
    """A group when no daemon has a table: its claimants are its members, and every absent node may be one too.

    Rule `sole`: unless the only claimant is alone and links nobody else. A link goes only after a fence or a leave, and
    a joiner writes only once every member has linked it.
    """
    members = tuple(sorted(known.claims.get(fs, ())))
    lost = () if sole and known.members_know_writers else tuple(sorted(known.doubted))
    return Group(members, lost, phase=Phase.RECOVER, start=name, unstopped=members if known.minor >= RUNS_ON else ())


def _common_minor(statements: Iterable[Statement]) -> int:
    """The minor version of the group protocol that all who make these statements speak."""
    try:
        return Handshake(()).lowest(s.blocks for s in statements)
    except BadMessage:
        return 0


def reconcile(view: View, statements: Sequence[Statement], rules: Rules, alone: Alone = NOT_ALONE) -> Outcome:
    """The table after a change.

    Args:
        view: the view that all statements answer.
        statements: one of each member of the view.
        rules: the driver's.
        alone: only for a view of one member.

    Returns:
        The same on every node, whatever the order of the statements.
    """
    statements = sorted(statements, key=lambda s: s.life)
    said = {s.life: s for s in statements}
    at = {s.life.node: s.life for s in statements}
    configured = {n for s in statements for n in s.configured}
    absent = configured - set(at)
    claims = _claims(statements)
    minor = _common_minor(statements)
    tables = [(s, s.table) for s in statements if s.table is not None]
    if minor < RUNS_ON:
        read = {id(t): _as_version_1_0(t) for _, t in tables}
        tables = [(s, read[id(t)]) for s, t in tables]
    stated = {s.life: (s, t) for s, t in tables}
    speakers = _distinct_tables(tables)
    if tables:
        knows = {s.life: _newest(s) for s, _ in tables}
        unseen = _unseen(tables, knows, absent)
        base = max(tables, key=lambda item: (knows[item[0].life], -item[0].life.node))
        fenced = {x for _, t in speakers for x in t.fenced}
        begun = _begun(view, statements, minor)
        doubted, before_first_mount = _doubts([s for s, _ in tables], unseen, base[1], absent, minor)
        unseen = unseen | before_first_mount
        away = frozenset(base[0].away)
        named = max(t.named for _, t in speakers)
    else:
        # A cluster that starts without knowing: each configured node that it has not seen may be writing (law 11).
        unseen = doubted = _unknown(absent)
        fenced, before_first_mount, away, named = set(), set(), frozenset(), NO_START
        begun = EMPTY
    known = _Known(
        said,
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
    names = sorted({*claims, *(fs for _, t in speakers for fs in t.groups)})
    groups: dict[str, Group] = {}
    void: set[Life] = set()
    newest = max([t.newest for _, t in speakers], default=NO_START)
    for fs in names:
        if tables:
            asked = [*speakers, *(stated[x] for x in claims.get(fs, ()) if x in stated)]
            winner = max(asked, key=lambda x: (_rank(x[0], x[1], fs), _stake(x[0], fs), -x[0].life.node))
            old = winner[1].groups.get(fs) or _missing_group(winner[1], fs, known)
            sure = not alone.contested and _missed_nobody(winner[0], old, fs, known)
            seen = replace(known, away=frozenset(winner[0].away), doubted=set() if sure else doubted)
            g, out = _reconcile_group(old, fs, seen, named.following(view.ring))
        else:
            g, out = _without_tables(fs, known, named.following(view.ring), sole=fs in alone.sole), ()
        named = max(named, g.start)
        groups[fs] = g
        void.update(out)
    dead = tuple(sorted(known.fenced))
    for fs, g in groups.items():
        groups[fs] = advance(g, dead, named.following(view.ring))
        named = max(named, groups[fs].start)
        newest = max(newest, groups[fs].made)
    table = GroupTable(FrozenMap(groups), dead, tuple(sorted(unseen)), newest, named, begun)
    return Outcome(name_of(statements), pruned(table), tuple(sorted(void)), minor)
