"""Invariants 12 to 14: what clients are told, and which of them are trusted."""

from collections import Counter
from collections.abc import Iterator, Mapping

from libo2cb.events import Event
from tests.invariants.history import O2CB, OCFS2, Client, Fact, Process, Source
from tests.invariants.verdict import Handler, Key, Rule, Violation

_D = Source.DAEMON
At = tuple[str, str]
_MOUNT_SERVICES = ("", "ocfs2")
"""The service names of a mount; others are tools that hold the group without one."""


class KernelDecides(Rule):
    """Invariant 12, checked on the mount table and the kernel's regions. Holders without a mount come from the log.

    A daemon never logs its own LEFT while the filesystem is in the mount table. An UNMOUNT from a service that had
    mounted is answered with 0 while the table still shows the mount. Once the cluster has settled with quorum, no
    region remains without a mount or a holder, even after a client that exited silently, a failed mount, or an unmount
    without UNMOUNT. A killed daemon has lost its unresolved clients, so only the kernel decides about them. The process
    tests check the exclusive open, and when it is tried.
    """

    invariant = 12
    title = "the kernel determines the outcome of a mount"

    def handlers(self) -> Mapping[Key, Handler]:
        self._holders: dict[At, dict[str, bool]] = {}
        self._gone: dict[At, int] = {}
        self._waiting: dict[str, int] = {}
        return {
            (_D, Event.WAITING): self.waiting,
            (_D, Event.MOUNT_ANSWERED): self.answered,
            (_D, Event.MOUNT_RESULT): self.result,
            (_D, Event.CLIENT_LOST): self.client_lost,
            (_D, Event.UNMOUNT_ANSWERED): self.unmount,
            (_D, Event.LEFT): self.left,
            (_D, Event.STARTING): self.starting,
            (Source.CLIENT, Client.UNMOUNTED): self.unmounted,
        }

    def waiting(self, fact: Fact) -> Iterator[Violation]:
        if fact.daemon == OCFS2:
            self._waiting[fact.node or ""] = fact.order
        return iter(())

    def _of(self, fact: Fact) -> dict[str, bool]:
        """The services that hold the group, and whether their outcome is known."""
        return self._holders.setdefault((fact.node or "", fact.fs), {})

    def answered(self, fact: Fact) -> Iterator[Violation]:
        if not fact.number("code"):
            self._of(fact).setdefault(fact.text("service"), False)
        return iter(())

    def result(self, fact: Fact) -> Iterator[Violation]:
        if fact.number("code"):
            self._of(fact).pop(fact.text("service"), None)
        else:
            self._of(fact)[fact.text("service")] = True
        return iter(())

    def client_lost(self, fact: Fact) -> Iterator[Violation]:
        mounted = fact.fs in self.cluster.node(fact.node or "").mounts
        holders = self._of(fact)
        for service in [s for s, known in holders.items() if not known]:
            if mounted:
                holders[service] = True
            else:
                del holders[service]
        return iter(())

    def starting(self, fact: Fact) -> Iterator[Violation]:
        if fact.daemon == OCFS2:
            for (node, fs), holders in self._holders.items():
                if node == fact.node and fs not in self.cluster.node(node).mounts:
                    for service in [s for s, known in holders.items() if not known]:
                        del holders[service]
        return iter(())

    def unmounted(self, fact: Fact) -> Iterator[Violation]:
        if set(self.cluster.node(fact.node or "").mounts.get(fact.fs, ())) <= {fact.text("mount_point")}:
            self._gone[fact.node or "", fact.fs] = fact.order
            for service in _MOUNT_SERVICES:
                self._of(fact).pop(service, None)
        return iter(())

    def unmount(self, fact: Fact) -> Iterator[Violation]:
        points = self.cluster.node(fact.node or "").mounts.get(fact.fs)
        code, service = fact.number("code"), fact.text("service")
        if points and code and self._of(fact).get(service):
            yield self.violation(
                f"UNMOUNT of {fact.fs} on {fact.node} is answered {code} while it is still mounted; 0 is due",
                min(points.values()),
                fact.order,
            )
        if not code and not points:
            self._of(fact).pop(service, None)

    def left(self, fact: Fact) -> Iterator[Violation]:
        node = self.cluster.node(fact.node or "")
        points = node.mounts.get(fact.fs)
        if points and (node.life is None or self.cluster.life(fact.text("life")) == node.life):
            yield self.violation(
                f"{node.name} leaves {fact.fs}, which is mounted on {', '.join(sorted(points))}",
                min(points.values()),
                fact.order,
            )

    def at_rest(self) -> Iterator[Violation]:
        for node in self.cluster.nodes.values():
            daemon = node.daemon_up(OCFS2)
            if node.dead or node.paused or daemon is None or daemon.membership is None or not daemon.membership.quorate:
                continue
            for fs in sorted(node.regions):
                held = self._holders.get((node.name, fs)) or (
                    self._waiting.get(node.name, -1) > self._gone.get((node.name, fs), daemon.order)
                )
                if fs not in node.mounts and not (fs in node.lockspaces if node.dlm else held):
                    yield self.violation(
                        f"at rest {node.name} keeps region {fs}, which is not mounted and nobody holds",
                        daemon.membership.order,
                    )


class NoInputHurts(Rule):
    """Invariant 13: a protocol violation does not end the daemon, and every request gets a reply.

    An exit is blamed on a violation if its cause names the violation's cause or peer, or if the process exits without
    logging EXITING. A daemon that was never ready may exit, with the message that it cannot talk to the running
    cluster. Once the cluster has settled, no MOUNT or LOCK is unanswered, except those sent to a run that has ended.
    The fuzz and process tests check bounded memory, and service to other clients meanwhile.
    """

    invariant = 13
    title = "bad input affects no other client, and every request is answered"

    def handlers(self) -> Mapping[Key, Handler]:
        self._violations: dict[At, list[Fact]] = {}
        self._exiting: set[At] = set()
        self._ready: set[At] = set()
        self._mounts: Counter[tuple[str, str, str]] = Counter()
        self._locks: dict[tuple[str, int, int], int] = {}
        answers = (Event.LOCK_GRANTED, Event.LOCK_QUEUED, Event.LOCK_REFUSED, Event.LOCK_CANCELLED)
        return {
            (_D, Event.VIOLATION): self.protocol_violation,
            (_D, Event.READY): self.ready,
            (_D, Event.EXITING): self.exiting,
            (_D, Process.ENDED): self.ended,
            (_D, Process.KILLED): self.over,
            (_D, Event.STARTING): self.over,
            (_D, Event.MOUNT_ASKED): self.mount,
            (_D, Event.MOUNT_ANSWERED): self.mount_answered,
            (_D, Event.CLIENT_LOST): self.client_lost,
            (_D, Event.LOCK_ASKED): self.lock,
            **{(_D, event): self.lock_answered for event in answers},
        }

    def protocol_violation(self, fact: Fact) -> Iterator[Violation]:
        self._violations.setdefault((fact.node or "", fact.daemon), []).append(fact)
        return iter(())

    def ready(self, fact: Fact) -> Iterator[Violation]:
        self._ready.add((fact.node or "", fact.daemon))
        return iter(())

    def exiting(self, fact: Fact) -> Iterator[Violation]:
        at = (fact.node or "", fact.daemon)
        self._exiting.add(at)
        if at not in self._ready:
            return  # it reports that it cannot talk to the cluster, and has served nobody
        cause = fact.text("cause")
        for violation in self._violations.get(at, ()):
            if any(word and word in cause for word in (violation.text("cause"), violation.text("peer"))):
                yield self.violation(
                    f"{fact.daemon} on {fact.node} exits over a violation: {cause}", violation.order, fact.order
                )
                return

    def ended(self, fact: Fact) -> Iterator[Violation]:
        at = (fact.node or "", fact.daemon)
        violations = self._violations.get(at)
        if violations and at not in self._exiting:
            last = violations[-1]
            yield self.violation(
                f"{fact.daemon} on {fact.node} ended with code {fact.number('code')} after a violation by "
                f"{last.text('peer')}",
                last.order,
                fact.order,
            )
        yield from self.over(fact)

    def over(self, fact: Fact) -> Iterator[Violation]:
        node, daemon = fact.node or "", fact.daemon
        self._violations.pop((node, daemon), None)
        self._exiting.discard((node, daemon))
        self._ready.discard((node, daemon))
        self._locks = {key: order for key, order in self._locks.items() if key[0] != node}
        if daemon == OCFS2:
            for key in [key for key in self._mounts if key[0] == node]:
                del self._mounts[key]
        return iter(())

    def mount(self, fact: Fact) -> Iterator[Violation]:
        self._mounts[fact.node or "", fact.fs, fact.text("service")] += 1
        return iter(())

    def mount_answered(self, fact: Fact) -> Iterator[Violation]:
        key = (fact.node or "", fact.fs, fact.text("service"))
        self._mounts[key] = max(0, self._mounts[key] - 1)
        return iter(())

    def client_lost(self, fact: Fact) -> Iterator[Violation]:
        for key, count in self._mounts.items():
            if count > 0 and key[:2] == (fact.node, fact.fs):
                self._mounts[key] -= 1
                break
        return iter(())

    def lock(self, fact: Fact) -> Iterator[Violation]:
        self._locks[fact.node or "", fact.number("number"), fact.number("request")] = fact.order
        return iter(())

    def lock_answered(self, fact: Fact) -> Iterator[Violation]:
        self._locks.pop((fact.node or "", fact.number("number"), fact.number("request")), None)
        return iter(())

    def at_rest(self) -> Iterator[Violation]:
        for (name, fs, _), count in self._mounts.items():
            if count > 0 and self._answers(name, OCFS2):
                yield self.violation(f"at rest {count} MOUNT of {fs} on {name} have no answer")
        for (name, number, request), order in self._locks.items():
            if self._answers(name, O2CB):
                yield self.violation(f"at rest LOCK {request} of node number {number} on {name} has no answer", order)

    def _answers(self, name: str, daemon: str) -> bool:
        node = self.cluster.node(name)
        return not node.dead and not node.paused and node.daemon_up(daemon) is not None


class OnlyRoot(Rule):
    """Invariant 14: nothing is granted to any uid but root (in a sandbox: its owner).

    A reply does not name its client, so it is attributed to another uid only if no root client has the same request
    pending. A socket name that is in use is reported with its holder, and that run never becomes ready. The tests of
    the tools check that they verify the server's uid.
    """

    invariant = 14
    title = "only root can change anything or acknowledge a fence"

    def handlers(self) -> Mapping[Key, Handler]:
        self._asking: dict[tuple[str, str, str, str], list[tuple[int, int]]] = {}
        self._taken: dict[At, int] = {}
        return {
            (_D, Event.MOUNT_ASKED): self.asked,
            (_D, Event.UNMOUNT_ASKED): self.asked,
            (_D, Event.MOUNT_ANSWERED): self.answered,
            (_D, Event.UNMOUNT_ANSWERED): self.answered,
            (_D, Event.ACKNOWLEDGED): self.acknowledged,
            (_D, Event.NAME_TAKEN): self.taken,
            (_D, Event.READY): self.ready,
            (_D, Event.STARTING): self.starting,
        }

    def _root(self, uid: int) -> bool:
        return uid in (0, self.cluster.owner)

    def _key(self, fact: Fact) -> tuple[str, str, str, str]:
        return (fact.node or "", fact.fs, fact.text("service"), fact.kind.split("_", maxsplit=1)[0])

    def asked(self, fact: Fact) -> Iterator[Violation]:
        self._asking.setdefault(self._key(fact), []).append((fact.number("uid"), fact.order))
        return iter(())

    def answered(self, fact: Fact) -> Iterator[Violation]:
        asking = self._asking.get(self._key(fact))
        if not asking:
            return
        granted = not fact.number("code")
        it = next((a for a in asking if self._root(a[0]) is granted), asking[0])
        asking.remove(it)
        if granted and not self._root(it[0]):
            yield self.violation(
                f"{fact.node} grants uid {it[0]} a request that needs root: {fact.kind} 0 for {fact.fs}",
                it[1],
                fact.order,
            )

    def acknowledged(self, fact: Fact) -> Iterator[Violation]:
        if not self._root(fact.number("uid")):
            yield self.violation(
                f"{fact.node} accepts from uid {fact.number('uid')} that {fact.text('life')} is off", fact.order
            )

    def taken(self, fact: Fact) -> Iterator[Violation]:
        self._taken[fact.node or "", fact.daemon] = fact.order
        if not fact.text("pid") and not fact.text("program"):
            yield self.violation(
                f"{fact.daemon} on {fact.node} finds {fact.text('socket')} taken, and does not report by whom",
                fact.order,
            )

    def ready(self, fact: Fact) -> Iterator[Violation]:
        order = self._taken.get((fact.node or "", fact.daemon))
        if order is not None:
            yield self.violation(f"{fact.daemon} on {fact.node} is ready although its name is taken", order, fact.order)

    def starting(self, fact: Fact) -> Iterator[Violation]:
        self._taken.pop((fact.node or "", fact.daemon), None)
        self._asking = {
            key: asking for key, asking in self._asking.items() if key[0] != fact.node or fact.daemon != OCFS2
        }
        return iter(())


RULES: tuple[type[Rule], ...] = (KernelDecides, NoInputHurts, OnlyRoot)
