"""Invariants 10 and 11: who may write, and who is known not to write any more."""

from collections.abc import Iterator, Mapping

from libo2cb.events import Event
from protocol.identity import Life
from tests.invariants import predicates
from tests.invariants.history import OCFS2, Client, Fact, Kernel, Source
from tests.invariants.state import Node
from tests.invariants.verdict import Handler, Key, Rule, Violation

_D = Source.DAEMON
Lives = set[Life]


class MountIsAnsweredLast(Rule):
    """Invariant 10: links from the kernels' journals, members from the mounter's own log and from the mount tables.

    When a MOUNT is answered with 0, the mounter has performed its START, it links every running member including
    itself, and every running member links it. A member that has left meanwhile (it is unmounted, and linked this boot
    earlier) needs no link. When a mount appears, any two running nodes with that mount link each other. A boot that an
    operator has acknowledged as off is exempt: a false acknowledgement is the operator's fault. With the dlm driver the
    reply to MOUNT is only an admission, so the mount table alone counts.

    UNMOUNT is checked by order alone: a request during a stop must not have to wait for the group's FINISH.
    """

    invariant = 10
    title = "a mount is answered last; an unmount waits for no recovery"

    def handlers(self) -> Mapping[Key, Handler]:
        self._linked: dict[tuple[str, str, int], int] = {}
        self._unmounting: dict[tuple[str, str], tuple[int, int]] = {}
        self._finished: dict[tuple[str, str], tuple[int, Lives]] = {}
        return {
            (Source.KERNEL, Kernel.LINK): self.link,
            (Source.CLIENT, Client.MOUNTED): self.mounted,
            (_D, Event.MOUNT_ANSWERED): self.answered,
            (_D, Event.UNMOUNT_ASKED): self.unmount,
            (_D, Event.GROUP_FINISHED): self.finished,
            (_D, Event.STARTING): self.starting,
            (_D, Event.UNMOUNT_ANSWERED): self.unmount_answered,
        }

    def link(self, fact: Fact) -> Iterator[Violation]:
        node = self.cluster.node(fact.node or "")
        it = node.tree.get(fact.text("name"))
        if it and fact.done:
            self._linked[node.name, fact.fs, it.number] = fact.order
        return iter(())

    def answered(self, fact: Fact) -> Iterator[Violation]:
        node, fs = self.cluster.node(fact.node or ""), fact.fs
        if fact.number("code") or node.dlm:
            return
        group = node.groups.get(fs)
        reported = f"{node.name} answers MOUNT of {fs} with 0"
        if fs not in node.mounts and (group is None or not group.running):
            yield self.violation(f"{reported} without a START of its own", group.stopped if group else -1, fact.order)
        inside = set(group.members) if group else set()
        order, finished = self._finished.get((node.name, fs), (-1, inside))
        if group and order > group.started:
            inside &= finished  # a node that left during the START is not part of its FINISH
        members = {peer.name: peer for life in inside if (peer := self.cluster.alive(life))}
        members |= {z.name: z for z in self.cluster.nodes.values() if fs in z.mounts and self._counts(z)}
        members[node.name] = node
        for a, b in predicates.one_sided(node, fs, [peer for _, peer in sorted(members.items())]):
            if a is node or not self._gone(a, fs, node):
                yield self.violation(f"{reported} before {a.name} links {b.name}", fact.order)

    def _gone(self, peer: Node, fs: str, node: Node) -> bool:
        return fs not in peer.mounts and self._linked.get((peer.name, fs, node.number), -1) > node.booted

    def _counts(self, node: Node) -> bool:
        return node.life is not None and node.life not in self.cluster.acknowledged

    def mounted(self, fact: Fact) -> Iterator[Violation]:
        node, fs = self.cluster.node(fact.node or ""), fact.fs
        if fs in node.mounts or not self._counts(node):
            return
        writers = [x for x in self.cluster.nodes.values() if x is not node and x.writes(fs) and self._counts(x)]
        for a, b in predicates.one_sided(node, fs, writers):
            since = min((b if a is node else a).mounts[fs].values())
            yield self.violation(
                f"{a.name} and {b.name} write to {fs}, and {a.name} does not link {b.name}", since, fact.order
            )

    def unmount(self, fact: Fact) -> Iterator[Violation]:
        group = self.cluster.node(fact.node or "").groups.get(fact.fs)
        if group and not group.running:
            self._unmounting[fact.node or "", fact.fs] = (fact.order, -1)
        return iter(())

    def finished(self, fact: Fact) -> Iterator[Violation]:
        at = (fact.node or "", fact.fs)
        self._finished[at] = (fact.order, set(self.cluster.lives(fact, "members")))
        if at in self._unmounting:
            self._unmounting[at] = (self._unmounting[at][0], fact.order)
        return iter(())

    def starting(self, fact: Fact) -> Iterator[Violation]:
        if fact.daemon == OCFS2:
            self._unmounting = {at: it for at, it in self._unmounting.items() if at[0] != fact.node}
        return iter(())

    def unmount_answered(self, fact: Fact) -> Iterator[Violation]:
        asked, finished = self._unmounting.pop((fact.node or "", fact.fs), (-1, -1))
        if finished >= 0:
            yield self.violation(
                f"UNMOUNT of {fact.fs} on {fact.node} was answered only after its group's recovery",
                asked,
                finished,
                fact.order,
            )


class OnlyAFenceFences(Rule):
    """Invariant 11, and the safety of data.

    The first LIFE_FENCED of a boot needs an earlier proof: the boot has ended in the engine's history (a power-off, or
    a newer boot of the node), an operator acknowledged it, or the node itself has no mount, link or region ("not live
    in my kernel"). So "assumed" fencing passes only if the power really went off. For a node that nobody had seen, the
    state message of its current boot is a proof too.

    Data safety, from the mount tables and boots: no START leaves out a running boot that has the filesystem mounted. A
    START's line may be lost, but one that exists is true. A boot that an operator has acknowledged as off is exempt: a
    false acknowledgement is the operator's fault.
    """

    invariant = 11
    title = "nothing but a verified fence or a reset counts as fenced"

    def handlers(self) -> Mapping[Key, Handler]:
        self._stated: Lives = set()
        return {
            (_D, Event.STATED): self.stated,
            (_D, Event.LIFE_FENCED): self.fenced,
            (_D, Event.GROUP_STARTED): self.started,
        }

    def stated(self, fact: Fact) -> Iterator[Violation]:
        if life := self.cluster.node(fact.node or "").life:
            self._stated.add(life)
        return iter(())

    def fenced(self, fact: Fact) -> Iterator[Violation]:
        life = self.cluster.life(fact.text("life"))
        if life in self.cluster.fenced or life in self.cluster.acknowledged or self.cluster.over(life):
            return
        peer = self.cluster.by_number.get(life.node)
        if peer is None or peer.life is None or not peer.in_use:
            return
        if life not in peer.lives and peer.life in self._stated:
            return
        uses = ", ".join(sorted({*peer.mounts, *peer.regions}))
        yield self.violation(
            f"{fact.node} treats boot {life} as fenced ({fact.text('cause') or 'no cause'}); "
            f"it is running and uses {uses}",
            peer.booted,
            fact.order,
        )

    def started(self, fact: Fact) -> Iterator[Violation]:
        nodes, starter = self.cluster.nodes.values(), self.cluster.node(fact.node or "")
        members = self.cluster.lives(fact, "members")
        for peer in predicates.left_out(nodes, starter, fact.fs, members, self.cluster.acknowledged):
            yield self.violation(
                f"{fact.node} starts {fact.fs} ({fact.text('start')}) without boot {peer.life}, "
                "which is running and has it mounted",
                min(peer.mounts[fact.fs].values()),
                fact.order,
            )


RULES: tuple[type[Rule], ...] = (MountIsAnsweredLast, OnlyAFenceFences)
