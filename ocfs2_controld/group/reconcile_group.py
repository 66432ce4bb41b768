"""Decides one group's members and phase after a membership change. Pure, and the same on every node.

reconcile.py picks the table with the newest information about the group. This module checks that entry against the
Statements: who is still a member, who has failed, who reports a mount that others have recovered, and whether the group
must STOP and START.
"""

from collections.abc import Iterable, Mapping, Sequence

from ocfs2_controld.core.driver import Rules
from ocfs2_controld.group.absent_nodes import Evidence, may_be_writing
from protocol.frozen import frozen, replace
from protocol.group import NO_START, Claim, Group, GroupTable, Inside, Phase, StartName, Statement
from protocol.group.features import Features
from protocol.identity import UNKNOWN_BOOT, Life


@frozen
class Facts:
    """What the merge has found out before it decides on the groups.

    Attributes:
        statements: by the boot of their sender.
        claims: for each group, what the members' kernels report of it.
        boots: the present boot of each member of the view, by node.
        fenced: the boots that are known to have ended.
        begun: the boots that are being fenced, and those that have returned with a mount after their fence.
        doubted: the absent boots that may have joined an existing group without the members' knowledge.
        before_first_mount: those that a first mount has to wait for, if it is already in progress.
        away: the nodes whose daemon is down, according to the Statement that has won for this group.
        features: of the oldest daemon in the view.
        rules: the driver's.
        evidence: what is known of the absent nodes.
    """

    statements: Mapping[Life, Statement]
    claims: Mapping[str, Mapping[Life, Claim]]
    boots: Mapping[int, Life]
    fenced: frozenset[Life]
    begun: frozenset[Life]
    doubted: set[Life]
    before_first_mount: set[Life]
    away: frozenset[int]
    features: Features
    rules: Rules
    evidence: Evidence

    def doubted_despite(self, members: Sequence[Statement]) -> set[Life]:
        """Return those of the absent boots in `doubted` that this volume has to wait for.

        Args:
            members: those of its members that know of every join, from their table or their kernel. Usually nobody
                can have joined without first fencing them, so their presence spares these fences.
        """
        return {x for x in self.doubted if may_be_writing(x, self.evidence, members)}

    def runs(self, life: Life, fs: str) -> bool:
        """Whether a node's kernel may be running the group. A restarted daemon has not stopped it yet."""
        statement = self.statements.get(life)
        if statement is None or fs not in statement.claims:
            return False
        return statement.claims[fs].running or (self.features.runs_without_daemon and statement.table is None)

    def has_rebooted(self, life: Life) -> bool:
        """Whether this boot has ended, because a later boot of the same machine is a member.

        If nobody knows which machine the boot belonged to, as beside an earlier release, the same node id is enough.
        """
        newer = self.boots.get(life.node)
        if newer is None or newer == life:
            return False
        now = self.statements[newer].machines.get(newer)
        records = [s.machines[life] for s in self.statements.values() if life in s.machines]
        if now is None or not records:
            return True
        same_id = all(x.id == now.id for x in records if x.id and now.id)
        return same_id and any(x.name == now.name for x in records)

    def linked_by(self, claimants: Iterable[Life], fs: str) -> set[Life]:
        """Return the absent boots that these nodes' kernels list as members, after their daemons have restarted.

        C is cut off and removed from the nodelist, and the daemons of A and B restart. Only their kernels know of C. A
        node that is still in the ring gets the delays of an unseen node: its daemon is probably restarting as well.
        """
        found: set[Life] = set()
        for claimant in claimants:
            if not (nodes := set(self.claims[fs][claimant].links)):
                continue
            found |= {Life(n, UNKNOWN_BOOT) for n in nodes - self.boots.keys() - self.evidence.settled}
            statement = self.statements[claimant]
            known = (x for x in statement.machines if x.node in nodes and x not in self.statements)
            harmless = self.evidence.settled.union(statement.silent)
            found |= {x for x in known if x.node not in harmless and not self.has_rebooted(x)}
            # Their links may be gone already. The table keeps a fence on record only while a group has lost that boot.
            found |= {x for x in statement.inheritance.fenced if x.node not in self.boots}
        return found

    def is_out(self, life: Life) -> bool:
        """Whether a boot must not be a member even if it has a mount, because its fence has begun or has succeeded."""
        return self.doomed(life) or (self.features.inheritance and life in self.fenced)

    def doomed(self, life: Life) -> bool:
        """Whether this boot has to reset: its fence is in progress, or it has returned with a mount after one.

        A is partitioned, B begins to fence it, and the network heals at once. A fence cannot be cancelled. If A
        continued, it would answer its clients and then be powered off in the middle of its work. So A resets.
        """
        return life in self.begun or Life(life.node, UNKNOWN_BOOT) in self.begun


def _classify_members(g: Group, fs: str, known: Facts) -> tuple[list[Life], set[Life], list[Life]]:  # noqa: C901 (one branch per case)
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
            # An unseen node that has now sent a Statement is no longer unknown: the mounts that it reports count.
            if here is None:
                lost.add(x)
        elif known.rules.replays_fenced and x in known.fenced:
            # B is paused and fenced, and wakes before A starts. Its journal must still be replayed.
            lost.add(x)
        elif here == x:
            if statement is None or fs not in statement.claims or x in known.fenced:
                continue
            if known.doomed(x):
                lost.add(x)
            else:
                members.append(x)
        elif here is not None:
            lost.add(x)
        elif x.node in known.away and x in g.members:
            members.append(x)
            away.append(x)
        else:
            lost.add(x)
    return members, lost, away


def _knows_its_members(g: Group, claims: Mapping[Life, Claim], members: Sequence[Life], known: Facts) -> bool:
    """Whether the group's list of members is complete, because one of them has made its newest START.

    An unseen node is then no member, even if the group waits for it. B has F mounted, and is cut off. A has never seen
    it, fences it off the storage, and mounts. Later A loses and regains quorum, so F waits for B as an unseen node
    again. When B returns, its mount is stale all the same.
    """
    made_here = any(x in claims and claims[x].started >= g.made for x in members)
    return known.features.starts_exclude_unseen and g.made != NO_START and made_here


def _stale_claims(
    g: Group, claims: Mapping[Life, Claim], members: Sequence[Life], known: Facts
) -> tuple[tuple[Life, ...], list[Life]]:
    """Sort the nodes that report a mount but are not in the group: those that must reset, and those that may stay.

    A node whose fence has begun or succeeded must reset. Any other may stay if the group was waiting for it as an
    unseen node, and no member has started the volume without it.

    A node that is still joining is otherwise in neither list. It has answered no client and has nothing mounted, so it
    just drops its links and asks again. A's corosync stalls while a client on A asks for F, and only A receives its own
    Join. The others never heard of that join, and A would otherwise be reset for it, with all else that it has mounted.
    """
    out: list[Life] = []
    unseen: list[Life] = []
    for x in sorted(claims):
        if x in members:
            continue
        if known.is_out(x):
            out.append(x)
        elif claims[x].inside is Inside.MEMBER:
            awaited = Life(x.node, UNKNOWN_BOOT) in g.lost and not _knows_its_members(g, claims, members, known)
            (unseen if awaited else out).append(x)
    return tuple(out), unseen


def _still_writing(g: Group, stale: Sequence[Life], known: Facts) -> set[Life]:
    """Return the boots that must reset, and that the group was waiting for as unseen. It now waits for these boots.

    F runs on A and B. A is partitioned, and B's daemon is restarted and begins to fence A as an unseen node. A returns
    and must reset. Until then it still writes, so B must not start without it.
    """
    if not known.features.unseen_members:
        return set()
    return {x for x in stale if Life(x.node, UNKNOWN_BOOT) in g.lost}


def _runs_on(g: Group, after: Group, known: Facts) -> bool:
    """Whether a group in which only daemons have changed continues without STOP and START.

    F runs on A and B, and B's daemon is killed. A group in RUN has made its START everywhere, so B's kernel has what it
    needs and keeps running. B's next daemon checks that; if the kernel differs, it reports so and all members restart.
    If B was in the middle of a STOP or START, nobody knows how far it got.
    """
    rests = g.phase in (Phase.RUN, Phase.LOCK) and after.members == g.members and not after.lost
    return known.features.runs_without_daemon and rests


def _stopping(g: Group, after: Group, fs: str, known: Facts) -> Group:
    """Return a group in RECOVER, listing the members that are still running and must send Stopped before its START.

    F runs on A and B. D, which is in no group, leaves the CPG group, and C's join is undone. Nobody was lost, so A and
    B have not stopped. Or: C was lost and is fenced. A and B have started without it, but have not received each
    other's Started when C returns with a new boot. A would start again while B, which processes all this later, is
    still running (invariant 6).
    """
    runs = tuple(x for x in after.members if known.runs(x, fs))
    if known.features.runs_without_daemon:
        return replace(after, unstopped=runs)
    # Version 1.0 assumes that all have stopped if a node is lost or a daemon is down. Otherwise it uses a STOP phase.
    stops = runs and not after.away and set(after.lost) <= known.fenced & {*g.lost}
    return replace(after, phase=Phase.STOP, lost=()) if stops else after


def reconcile_group(g: Group, fs: str, known: Facts, name: StartName) -> tuple[Group, tuple[Life, ...]]:
    """Return the group after the change, and the boots that must reset. If it needs a START, that is called `name`."""
    claims = known.claims.get(fs, {})
    members, lost, away = _classify_members(g, fs, known)
    out, unseen = _stale_claims(g, claims, members, known)
    members += unseen
    lost |= _still_writing(g, out, known) | known.linked_by(unseen, fs)
    if awaited := {x.node for x in g.lost if x.unknown and x not in known.fenced}:
        lost |= {x for x in known.linked_by(claims.keys() & members, fs) if x.node in awaited}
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
    # A restarted daemon has no table. It has lost its answers and locks, even if nobody noticed that it
    # was down.
    fresh = any(x in known.statements and known.statements[x].table is None for x in after.members)
    changed = fresh or (after.members, after.lost, after.away) != (g.members, g.lost, g.away)
    if changed and _runs_on(g, after, known):
        # A daemon's locks for a join are lost with it, so the join restarts at the head of the queue.
        queue = after.queue if joiner is None else (joiner, *after.queue)
        return replace(after, phase=Phase.RUN, joiner=None, answers=(), queue=queue), out
    if changed:
        # A is admitting C when B dies. The failure is handled first, and C, whose mount was not answered, asks
        # again. C's own Statement has to show that: a table in which C was lost meanwhile no longer has it as joiner.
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
        # A member lost and regained quorum, and nobody was lost. Its answers no longer count.
        joiner = None if after.phase is Phase.LOCK else after.joiner
        recovers = after.phase is Phase.RECOVER
        after = _stopping(g, after, fs, known) if recovers else replace(after, phase=Phase.STOP)
        after = replace(after, joiner=joiner, answers=(), start=name)
    return after, out


def missing_group(table: GroupTable, fs: str, known: Facts) -> Group:
    """Return the entry to assume for a group that a node has mounted, and that the winning table does not contain.

    If that table lists the node as unseen, the group is taken to have waited for it. Only A has F mounted. Both daemons
    are updated at once, and B's is back first: its table has no F, and lists A as unseen. Nobody has recovered A, so A
    continues. Older releases reset it, unless the driver is dlm.
    """
    unseen = any(Life(x.node, UNKNOWN_BOOT) in table.unseen for x in known.claims.get(fs, ()))
    holds = known.rules.keeps_unseen_members or known.features.unseen_members
    return Group(lost=table.unseen, phase=Phase.RECOVER) if holds and unseen else Group()


def as_member(winner: Statement, g: Group, fs: str) -> tuple[Statement, ...]:
    """Return the winning Statement if its sender is a member of the group. Another node's table can lack a join."""
    claim = winner.claims.get(fs)
    member = claim is not None and claim.inside is Inside.MEMBER and winner.life in g.members
    return (winner,) if member else ()


def without_tables(fs: str, known: Facts, name: StartName, *, sole: bool) -> tuple[Group, tuple[Life, ...]]:
    """Build a group when all daemons have restarted, so that none has a table.

    The nodes that report a mount are its members. Those that their kernels list have to be fenced if they are absent,
    and so has every other absent node, since it may be a member too.

    Those other fences are spared in two cases, provided that the members would know of their own fence. One is `sole`:
    this node is alone, and its kernel lists no other. The other is that the ring has not changed since a member's last
    daemon ran. The kernels' lists are then complete, because an entry is removed only after a fence or a leave, and a
    joiner writes only once every member lists it.
    """
    claimants = sorted(known.claims.get(fs, ()))
    members, out = tuple(x for x in claimants if not known.is_out(x)), tuple(filter(known.is_out, claimants))
    same_ring = any(known.statements[x].inheritance.settled is not None for x in members)
    sure = sole or same_ring
    doubted = known.doubted_despite([known.statements[x] for x in members or claimants] if sure else ())
    lost = tuple(sorted({*out, *known.linked_by(members, fs), *doubted}))
    unstopped = members if known.features.runs_without_daemon else ()
    return Group(members, lost, phase=Phase.RECOVER, start=name, unstopped=unstopped), out
