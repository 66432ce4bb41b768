"""Invariants 6 to 9: stop, start, and which nodes may continue."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from libo2cb.events import Event
from protocol.identity import Life
from tests.invariants import predicates
from tests.invariants.checkers.ordering import daemon_down, needed_link
from tests.invariants.history import OCFS2, Fact, Kernel, Process, Source
from tests.invariants.state import Group, Node
from tests.invariants.verdict import Doubt, Handler, Key, Rule, Violation

_D = Source.DAEMON
At = tuple[str, str]
"""A group on a node: name of the node, UUID."""
Away = dict[tuple[str, Life], int]
"""For each node and boot whose daemon it reported as away, the position of that line."""
Recovered = dict[Life, dict[Life, int]]
"""For each boot, the boots that have recovered it, and the position of that line."""


@dataclass(frozen=True, slots=True)
class Owed:
    """A STOP that a running group owes, and why."""

    order: int
    why: str
    at_once: bool


class StopAndStart(Rule):
    """Invariant 6, from the log of each node's current ocfs2_controld, with boots from the engine.

    STOP: after this daemon has learned of a loss (LIFE_LOST, a member that left in MEMBERS, loss of quorum or of the
    engine), it must STOP the group before its next START or FINISH. What a killed daemon knew does not count, because
    its successor begins stopped. A membership event that the CPG group has not yet confirmed forbids only a START.

    START requires: quorum in the last event for the ring in the START's name (a name without a ring is not compared);
    each boot in `lost` fenced in some log, or ended in the engine's history; and each surviving member stopped, or in
    this same START. A survivor whose daemon is down is skipped. A result that depends on a line that it may have lost
    is first a Doubt.

    If MEMBERS has `excused_by`, quorum was lost by clean shutdowns: groups may keep running, and may START if they lost
    no member. A restarted daemon inherits that excuse while the ring stays the same. Its first MEMBERS lacks the field,
    because it does not know yet whether its peers support clean shutdowns.
    """

    invariant = 6
    title = "STOP is immediate; START waits for fencing, quorum and all members"

    def handlers(self) -> Mapping[Key, Handler]:
        self._owed: dict[At, Owed] = {}
        self._excused_ring: dict[str, str] = {}
        return {
            (_D, Event.LIFE_LOST): self.lost,
            (_D, Event.MEMBERS): self.members,
            (_D, Event.ENGINE_DOWN): self.engine_down,
            (_D, Event.GROUP_STARTED): self.started,
            (_D, Event.GROUP_FINISHED): self.finished,
        }

    def lost(self, fact: Fact) -> Iterator[Violation]:
        group = self.cluster.node(fact.node or "").groups.get(fact.fs)
        life = self.cluster.life(fact.text("life"))
        if group and group.running and life in group.members:
            self._owe(fact, fact.fs, f"life {life} is lost", at_once=True)
        return iter(())

    def members(self, fact: Fact) -> Iterator[Violation]:
        if fact.daemon != OCFS2:
            return iter(())
        gone = set(fact.numbers("left"))
        is_first_report = fact.numbers("joined") == fact.numbers("members")
        if fact.numbers("excused_by"):
            self._excused_ring[fact.node or ""] = fact.text("ring")
        elif not is_first_report:
            self._excused_ring.pop(fact.node or "", None)
        for fs, group in self.cluster.node(fact.node or "").groups.items():
            if not group.running:
                continue
            if not fact.flag("quorate") and not fact.numbers("excused_by"):
                self._owe(fact, fs, f"ring {fact.text('ring')} has no quorum", at_once=True)
            elif hit := sorted(str(life) for life in group.members if life.node in gone):
                self._owe(fact, fs, f"the engine lost {', '.join(hit)}", at_once=False)
        return iter(())

    def engine_down(self, fact: Fact) -> Iterator[Violation]:
        if fact.daemon == OCFS2:
            for fs, group in self.cluster.node(fact.node or "").groups.items():
                if group.running:
                    self._owe(fact, fs, "the engine is gone", at_once=True)
        return iter(())

    def _owe(self, fact: Fact, fs: str, why: str, *, at_once: bool) -> None:
        at = (fact.node or "", fs)
        owed = self._standing(at)
        if owed is None or (at_once and not owed.at_once):
            self._owed[at] = Owed(fact.order, why, at_once)

    def _standing(self, at: At) -> Owed | None:
        """The STOP that is still owed, unless the group has stopped or that run of the daemon has ended."""
        owed = self._owed.get(at)
        group = self.cluster.node(at[0]).groups.get(at[1])
        return owed if owed and group and group.running and group.started < owed.order else None

    def finished(self, fact: Fact) -> Iterator[Violation]:
        owed = self._standing((fact.node or "", fact.fs))
        if owed and owed.at_once:
            yield self.violation(
                f"{fact.node} finishes {fact.fs} without a STOP although {owed.why}", owed.order, fact.order
            )

    def started(self, fact: Fact) -> Iterator[Violation | Doubt]:
        at = (fact.node or "", fact.fs)
        node = self.cluster.node(at[0])
        start = f"{node.name} starts {fact.fs} ({fact.text('start')})"
        if owed := self._standing(at):
            yield self.violation(f"{start} without a STOP although {owed.why}", owed.order, fact.order)
        self._owed.pop(at, None)
        yield from self._quorum(node, fact, start)
        for life in sorted(self.cluster.lives(fact, "lost")):
            if (
                life not in self.cluster.fenced
                and life not in self.cluster.acknowledged
                and not self.cluster.over(life)
            ):
                yield self.violation(f"{start} while failed boot {life} is not fenced", fact.order)
        yield from self._all_stopped(node, fact, start)

    def _quorum(self, node: Node, fact: Fact, start: str) -> Iterator[Violation]:
        daemon = node.daemons.get(OCFS2)
        reported = daemon.membership if daemon else None
        # A START may be performed in a later ring than the one in its name. The current ring counts.
        ring = fact.text("ring") or fact.text("start").rpartition("#")[0]
        excused_ring = None if self.cluster.lives(fact, "lost") else self._excused_ring.get(node.name)
        if reported is None:
            yield self.violation(f"{start} without any quorum event since the engine came up", fact.order)
        elif not reported.quorate and reported.ring != excused_ring:
            yield self.violation(
                f"{start} in ring {reported.ring}, which was reported as inquorate", reported.order, fact.order
            )
        elif ring and ring != reported.ring:
            yield self.violation(
                f"{start}, but quorum was reported for ring {reported.ring}", reported.order, fact.order
            )

    def _all_stopped(self, node: Node, fact: Fact, start: str) -> Iterator[Doubt]:
        for life in sorted(self.cluster.lives(fact, "members")):
            peer = self.cluster.alive(life)
            daemon = peer.daemon_up(OCFS2) if peer else None
            if peer is None or peer is node or daemon is None:
                continue
            group = peer.groups.get(fact.fs)
            if group is None or not group.running:
                continue
            name = fact.text("start")
            same, newer = group.start == name, start_key(group.start) > start_key(name)
            if predicates.runs_on(node, group.members, same=same, newer=newer):
                reported = f"{start} while member {peer.name} still runs {group.start}, not stopped"
                yield self.doubt(peer.name, OCFS2, reported, group.started, fact.order)

    def at_rest(self) -> Iterator[Violation]:
        for at in list(self._owed):
            owed, node = self._standing(at), self.cluster.node(at[0])
            if owed and not node.paused and node.daemon_up(OCFS2):
                yield self.violation(f"at rest {at[0]} has never stopped {at[1]} although {owed.why}", owed.order)


class Overtaken(Rule):
    """Invariant 7, from the log of each node's current ocfs2_controld.

    A FINISH belongs to this daemon's last START, with no STOP or member loss since, and all running members have
    performed that START. A member is skipped if its daemon is down or has restarted, or if it has left; a result that
    depends on a line that it may have lost is first a Doubt. START names of the form RING#COUNT ascend while the daemon
    stays in the group. A START that a STOP overtook before its answer counted is repeated under the same name. The
    controller's tests check that messages of an older change are dropped (MESSAGE_DROPPED counts them).
    """

    invariant = 7
    title = "a START can be superseded; replies to an older change are ignored"

    def handlers(self) -> Mapping[Key, Handler]:
        self._lost: dict[At, int] = {}
        self._left: dict[At, int] = {}
        self._made: set[tuple[str, str, str]] = set()
        return {
            (_D, Event.LIFE_LOST): self.lost,
            (_D, Event.LEFT): self.left,
            (_D, Event.GROUP_STARTED): self.started,
            (_D, Event.GROUP_HELD): self.held,
            (_D, Event.GROUP_FINISHED): self.finished,
        }

    def lost(self, fact: Fact) -> Iterator[Violation]:
        group = self.cluster.node(fact.node or "").groups.get(fact.fs)
        if group and self.cluster.life(fact.text("life")) in group.members:
            self._lost[fact.node or "", fact.fs] = fact.order
        return iter(())

    def left(self, fact: Fact) -> Iterator[Violation]:
        if self.cluster.life(fact.text("life")) == self.cluster.node(fact.node or "").life:
            self._left[fact.node or "", fact.fs] = fact.order
        return iter(())

    def started(self, fact: Fact) -> Iterator[Violation]:
        group = self.cluster.node(fact.node or "").groups.get(fact.fs)
        name = fact.text("start")
        self._made.add((fact.node or "", fact.fs, name))
        if group and group.started >= 0:
            before, now = start_key(group.start), start_key(name)
            # A performs START 3 and announces it. C fails, and that message is lost. C returns: START 3 is still due.
            if now and before and (now < before or (now == before and group.running)):
                yield self.violation(
                    f"{fact.node} performs START {name} of {fact.fs} after START {group.start}",
                    group.started,
                    fact.order,
                )

    def held(self, fact: Fact) -> Iterator[Violation]:
        """A node that keeps GFS2 stopped answers the START all the same. No kernel recovers without it."""
        self._made.add((fact.node or "", fact.fs, fact.text("start")))
        return iter(())

    def finished(self, fact: Fact) -> Iterator[Violation | Doubt]:
        node, name = self.cluster.node(fact.node or ""), fact.text("start")
        group = node.groups.get(fact.fs)
        finish = f"{node.name} finishes START {name} of {fact.fs}"
        if group is None or group.started < 0:
            yield self.violation(f"{finish}, which it has not performed", fact.order)
            return
        if group.start != name:
            yield self.violation(f"{finish}, but the last it performed is {group.start}", group.started, fact.order)
        if not group.running:
            yield self.violation(f"{finish}, which a STOP has superseded", group.started, group.stopped, fact.order)
        lost = self._lost.get((node.name, fact.fs), -1)
        if lost > group.started:
            yield self.violation(f"{finish} although a further member was lost since", group.started, lost, fact.order)
        # A node that left meanwhile is not part of the FINISH.
        members = group.members & self.cluster.lives(fact, "members")
        asked = [
            peer for peer in self.cluster.nodes.values() if peer is not node and self._is_asked(peer, fact.fs, group)
        ]
        for peer in predicates.owing(asked, members, lambda x: (x.name, fact.fs, name) in self._made):
            reported = f"{finish} before member {peer.name} has performed it"
            yield self.doubt(peer.name, OCFS2, reported, group.started, fact.order)

    def _is_asked(self, peer: Node, fs: str, group: Group) -> bool:
        daemon = peer.daemon_up(OCFS2)
        gone = self._left.get((peer.name, fs), -1) > group.started
        return daemon is not None and daemon.order <= group.started and not gone


class DeadDaemon(Rule):
    """Invariant 8: from the kernel's links, the mount tables, boots, and what is known of the daemons' processes.

    If only a node's daemon has died, links to it stay until that boot ends or is fenced. After AWAY, its groups are not
    started with that boot until its daemon is back. The controller's tests check that the fence follows the grace time,
    and invariant 11 that an expulsion is not a fence.
    """

    invariant = 8
    title = "a dead daemon is not a dead node"

    def handlers(self) -> Mapping[Key, Handler]:
        self._away: Away = {}
        return {
            (Source.KERNEL, Kernel.UNLINK): self.unlink,
            (_D, Event.AWAY): self.away,
            (_D, Event.STARTING): self.back,
            (_D, Process.STARTED): self.back,
            (_D, Event.CHANGE_COMPLETE): self.heard,
            (_D, Event.GROUP_STARTED): self.started,
        }

    def unlink(self, fact: Fact) -> Iterator[Violation]:
        node = self.cluster.node(fact.node or "")
        peer = needed_link(self, fact)
        if peer is not None and daemon_down(peer):
            yield self.violation(
                f"{node.name} unlinks {peer.name} in {fact.fs}: only its daemon is dead; "
                f"boot {peer.life} is not fenced",
                peer.daemons[OCFS2].order,
                fact.order,
            )

    def away(self, fact: Fact) -> Iterator[Violation]:
        if fact.daemon == OCFS2:
            self._away[fact.node or "", self.cluster.life(fact.text("life"))] = fact.order
        return iter(())

    def back(self, fact: Fact) -> Iterator[Violation]:
        if fact.daemon == OCFS2:
            node = self.cluster.node(fact.node or "")
            self._away = {key: o for key, o in self._away.items() if key[0] != node.name and key[1] != node.life}
        return iter(())

    def heard(self, fact: Fact) -> Iterator[Violation]:
        """After a restart of corosync, a daemon is back without having been started."""
        for life in self.cluster.lives(fact, "members"):
            self._away.pop((fact.node or "", life), None)
        return iter(())

    def started(self, fact: Fact) -> Iterator[Violation]:
        for life in sorted(self.cluster.lives(fact, "members")):
            order = self._away.get((fact.node or "", life))
            peer = self.cluster.alive(life)
            if order is not None and peer is not None and daemon_down(peer):
                yield self.violation(
                    f"{fact.node} starts {fact.fs} with boot {life}, whose daemon is still down",
                    order,
                    fact.order,
                )


class NoWayBack(Rule):
    """Invariant 9: from GROUP_STARTED and PUT_OUT lines, with boots from the engine.

    A recovery counts while a boot that performed it is running; after that nobody knows of it. It does not count for a
    running boot that has nothing mounted, which only withdrew a join. A lost line can hide a recovery, but never invent
    one. A node that logged PUT_OUT while it had a region does nothing more with groups or links in that boot. It does
    not even leave, because that would flush stale data.
    """

    invariant = 9
    title = "no rejoin without a reset"

    def handlers(self) -> Mapping[Key, Handler]:
        self._recovered: Recovered = {}
        self._out: dict[str, tuple[Life, int]] = {}
        after = (Event.GROUP_FINISHED, Event.LEFT, Event.MOUNT_ANSWERED)
        return {
            (_D, Event.GROUP_STARTED): self.started,
            (_D, Event.PUT_OUT): self.put_out,
            (Source.KERNEL, Kernel.LINK): self.goes_on,
            (Source.KERNEL, Kernel.UNLINK): self.goes_on,
            **{(_D, event): self.goes_on for event in after},
        }

    def started(self, fact: Fact) -> Iterator[Violation]:
        for life in sorted(self.cluster.lives(fact, "members")):
            known = self._recovered.get(life, {})
            if by := predicates.recovered_by(known, self.cluster.nodes.values()):
                yield self.violation(
                    f"{fact.node} starts {fact.fs} with boot {life}, which {by} has recovered", known[by], fact.order
                )
        own = self.cluster.node(fact.node or "").life
        if own is not None:
            for life in self.cluster.lives(fact, "lost"):
                peer = self.cluster.alive(life)
                if peer is not None and fact.fs not in peer.mounts:
                    continue
                self._recovered.setdefault(life, {}).setdefault(own, fact.order)
        yield from self.goes_on(fact)

    def put_out(self, fact: Fact) -> Iterator[Violation]:
        node = self.cluster.node(fact.node or "")
        # Without a region there is nothing stale to flush: the daemon exits, and the next one starts afresh.
        if node.life is not None and node.regions:
            self._out[node.name] = (node.life, fact.order)
        return iter(())

    def goes_on(self, fact: Fact) -> Iterator[Violation]:
        out = self._out.get(fact.node or "")
        if out is None or out[0] != self.cluster.node(fact.node or "").life:
            return
        if fact.kind == Event.MOUNT_ANSWERED and fact.number("code"):
            return
        yield self.violation(
            f"{fact.node} was expelled and continues in the same boot: {fact.kind} {fact.fs}", out[1], fact.order
        )


def start_key(name: str) -> tuple[int, ...]:
    """The sort key (sequence, count) of a START named "REPRESENTATIVE.SEQUENCE#COUNT"; empty for another form."""
    ring, _, count = name.rpartition("#")
    _, _, sequence = ring.rpartition(".")
    return (int(sequence), int(count)) if sequence.isdigit() and count.isdigit() else ()


RULES: tuple[type[Rule], ...] = (StopAndStart, Overtaken, DeadDaemon, NoWayBack)
