"""Invariants 19 and 20: what the daemons write to fs/dlm. Needs the kernels' journals and the boots, but no log."""

from collections.abc import Iterator, Mapping

from libo2cb.sandbox.kernel.dlm.barrier import Barrier
from libo2cb.sandbox.kernel.dlm.model import UnsafeCall
from protocol.identity import Life
from tests.invariants.history import OCFS2, Fact, Kernel, Source
from tests.invariants.state import Lockspace, Node
from tests.invariants.verdict import Handler, Key, Rule, Violation

_K = Source.KERNEL


class DeathBeforeLocks(Rule):
    """Invariant 19: stop, unlink the failed node, remove its entry, start; and no start before all have stopped.

    A boot that ended inside a lockspace has a journal to replay, so its entry must be removed or recreated before the
    first START without it. A boot that had asked to leave has none. A joiner counts as having just stopped, and closing
    the monitor counts as a STOP of every lockspace.
    """

    invariant = 19
    title = "failures are reported before recovery, and all stop before any starts"

    def handlers(self) -> Mapping[Key, Handler]:
        self._barriers: dict[str, Barrier] = {}
        self._inside: set[tuple[Life | None, str]] = set()
        return {
            (_K, Kernel.ASK): self.ask,
            (_K, Kernel.END): self.end,
            (_K, Kernel.STOP): self.stop,
            (_K, Kernel.CLOSE_MONITOR): self.stop,
            (_K, Kernel.START): self.start,
            (_K, Kernel.UNLINK): self.unlink,
        }

    def ask(self, fact: Fact) -> Iterator[Violation]:
        node = self.cluster.node(fact.node or "")
        self._inside.discard((node.life, fact.fs))
        if fact.text("what") == "join":
            self._barriers[fact.fs] = self._of(fact.fs).start(node.number, ()).stop(node.number)
        return iter(())

    def end(self, fact: Fact) -> Iterator[Violation]:
        """The kernel does not ask before it ends a lockspace while no daemon runs."""
        self._inside.discard((self.cluster.node(fact.node or "").life, fact.fs))
        return iter(())

    def stop(self, fact: Fact) -> Iterator[Violation]:
        node = self.cluster.node(fact.node or "")
        if fact.done:
            for fs in (fact.fs,) if fact.kind == Kernel.STOP else node.lockspaces:
                self._barriers[fs] = self._of(fs).stop(node.number)
        return iter(())

    def _of(self, fs: str) -> Barrier:
        return self._barriers.get(fs, Barrier())

    def unlink(self, fact: Fact) -> Iterator[Violation]:
        space = self.cluster.node(fact.node or "").lockspaces.get(fact.fs)
        if space and space.running:
            yield self.violation(f"{fact.node} unlinks {fact.text('name')} while {fact.fs} runs", fact.order)

    def start(self, fact: Fact) -> Iterator[Violation]:
        node, fs = self.cluster.node(fact.node or ""), fact.fs
        if not fact.done or fs not in node.lockspaces:
            return
        if node.lockspaces[fs].waits != "leave":  # the daemon may start it before it has read that request
            self._inside.add((node.life, fs))
        try:
            self._barriers[fs] = self._of(fs).start(node.number, node.linked(fs))
        except UnsafeCall:
            yield self.violation(f"{node.name} starts {fs} before all other members have stopped", fact.order)
        yield from self._unforgotten(node, node.lockspaces[fs], fact)

    def _unforgotten(self, node: Node, space: Lockspace, fact: Fact) -> Iterator[Violation]:
        stay = {link.order for link in node.regions.get(fact.fs, {}).values()}
        for name, link in space.members.items():
            failed = link.life in self.cluster.died and (link.life, fact.fs) in self._inside
            if failed and link.order not in stay and name in node.tree and node.tree[name].made < link.order:
                yield self.violation(
                    f"{node.name} starts {fact.fs} without dead boot {link.life} while its entry exists: its journal"
                    " is not replayed",
                    link.order,
                    fact.order,
                )


class KernelNeverWaits(Rule):
    """Invariant 20: each join and leave gets exactly one answer, and a join is accepted only after a START.

    Once the cluster has settled, none is pending on a node whose ocfs2_controld runs. The sandbox's kernel has no POSIX
    lock requests; their simulation and search check those.
    """

    invariant = 20
    title = "the kernel is never left waiting"

    def handlers(self) -> Mapping[Key, Handler]:
        return {(_K, Kernel.ANSWER): self.answer}

    def answer(self, fact: Fact) -> Iterator[Violation]:
        space = self.cluster.node(fact.node or "").lockspaces.get(fact.fs)
        if space is None or not fact.done:
            return
        if not space.waits:
            yield self.violation(f"{fact.node} answers an event of {fact.fs} twice", space.asked, fact.order)
        elif space.waits == "join" and not fact.number("result") and not space.members:
            yield self.violation(f"{fact.node} accepts a join of {fact.fs} without a START", space.asked, fact.order)

    def at_rest(self) -> Iterator[Violation]:
        for node in self.cluster.nodes.values():
            for fs, space in node.lockspaces.items():
                if space.waits and not node.paused and node.daemon_up(OCFS2):
                    yield self.violation(f"at rest the {space.waits} of {fs} on {node.name} has no answer", space.asked)


RULES: tuple[type[Rule], ...] = (DeathBeforeLocks, KernelNeverWaits)
