"""Invariants 1 to 5: the ordering between node entries and the links that pin them."""

from collections.abc import Iterator, Mapping

from libo2cb.daemon import replacement
from libo2cb.events import Event
from tests.invariants import predicates
from tests.invariants.history import O2CB, OCFS2, Fact, Kernel, Source
from tests.invariants.state import UNSET_ADDRESS, Directory, Node
from tests.invariants.verdict import Handler, Key, Rule, Violation

_EBUSY = 16
_LARGEST = 254


class Pin(Rule):
    """Invariant 1, from the kernel's journal alone, so that lost log lines do not matter. Refused attempts count too.

    The classic driver, which the daemon's first log line names, has no links. A node is then removed only if it has
    left the configuration (or the daemon exits and removes all), and has no disk heartbeat. The node may return to the
    configuration while its removal is in progress. So the rmdir of an entry that was once unconfigured is allowed,
    until the daemon, wanting the node again, logs that it was created or that its change was cancelled.
    """

    invariant = 1
    title = "no change of a node while a link to it exists"

    def handlers(self) -> Mapping[Key, Handler]:
        return {(Source.KERNEL, Kernel.REMOVE_NODE): self.change, (Source.KERNEL, Kernel.SET_NODE): self.change}

    def change(self, fact: Fact) -> Iterator[Violation]:
        node, name = self.cluster.node(fact.node or ""), fact.text("name")
        for fs in sorted(node.pins.get(name, ())):
            what = "rmdir" if fact.kind == Kernel.REMOVE_NODE else f"a write of {fact.text('attribute')}"
            errno = fact.number("errno")
            answer = f"refused with errno {errno}" if errno else "carried out"
            link = node.regions[fs][name]
            yield self.violation(
                f"{what} of node {name} on {node.name}, {answer}, while {fs} links it", link.order, fact.order
            )
        if fact.kind == Kernel.REMOVE_NODE:
            yield from self._classic(node, name, fact.order)

    def _classic(self, node: Node, name: str, order: int) -> Iterator[Violation]:
        daemon, it = node.daemon_up(O2CB), node.tree.get(name)
        if daemon is None or not daemon.classic or it is None or not it.number:
            return
        for fs in sorted(fs for fs, live in node.beats.items() if it.number in live):
            yield self.violation(f"rmdir of node {name} on {node.name} while its heartbeat is seen in {fs}", order)
        if not daemon.ending and node.is_configured(name) and name not in node.departed:
            yield self.violation(f"rmdir of node {name} on {node.name} while it is configured as {it.address}", order)


class AddBeforeLink(Rule):
    """Invariant 2, from the kernel's journal alone.

    An attempt that the kernel refuses is a violation too: links are made under a lock that is granted only for a
    complete node, so no race can cause one. The kernel requires num after address and port, and local after num. The
    local node is not complete until it is marked local.
    """

    invariant = 2
    title = "no link before its node is complete"

    def handlers(self) -> Mapping[Key, Handler]:
        return {(Source.KERNEL, Kernel.LINK): self.link, (Source.KERNEL, Kernel.SET_NODE): self.write}

    def link(self, fact: Fact) -> Iterator[Violation]:
        node, name = self.cluster.node(fact.node or ""), fact.text("name")
        it = node.tree.get(name)
        where = f"{fact.fs} on {node.name} links {name}"
        if wrong := predicates.unfit(node, it):
            yield self.violation(f"{where}, which {wrong}{f': {_shown(it)}' if it else ''}", fact.order)

    def write(self, fact: Fact) -> Iterator[Violation]:
        node, name, attribute = self.cluster.node(fact.node or ""), fact.text("name"), fact.text("attribute")
        it = node.tree.get(name, Directory())
        if attribute == "num" and (it.port == 0 or it.address == UNSET_ADDRESS):
            yield self.violation(f"{node.name} writes num of {name} before address and port: {_shown(it)}", fact.order)
        if attribute == "local" and it.number == 0:
            yield self.violation(f"{node.name} writes local of {name} before num: {_shown(it)}", fact.order)


class NothingForgotten(Rule):
    """Invariant 3: wanted and existing entries agree once the cluster has settled, and EBUSY is always reported.

    The wanted nodes are the last membership that the engine delivered or, if its history lacks that, the one that
    o2cb_controld logged. A difference may remain only for a pinned entry: one with a link or a hold or, where holds are
    not recorded, whose last rmdir gave EBUSY.
    """

    invariant = 3
    title = "node entries converge to the wanted state; EBUSY is not a failure"

    def handlers(self) -> Mapping[Key, Handler]:
        return {
            (Source.DAEMON, event): self.on_log_line for event in (Event.SURPRISE, Event.EXITING, Event.NODE_REFUSED)
        }

    def on_log_line(self, fact: Fact) -> Iterator[Violation]:
        cause = fact.text("cause").lower()
        busy = fact.number("errno") == _EBUSY or "ebusy" in cause or "resource busy" in cause
        # This exit has another cause, and only lists what the daemon was still waiting for.
        is_replaced = fact.kind == Event.EXITING and cause.startswith(replacement.cause(""))
        if busy and not is_replaced and (fact.kind != Event.NODE_REFUSED or "internal" in cause):
            yield self.violation(
                f"{fact.daemon} on {fact.node} treats EBUSY as a failure: {fact.text('cause')}", fact.order
            )

    def at_rest(self) -> Iterator[Violation]:
        for node in self.cluster.nodes.values():
            daemon = node.daemon_up(O2CB)
            reported = node.membership or (daemon.membership if daemon else None)
            if daemon is None or reported is None or not reported.quorate or node.dead or node.paused:
                continue
            known = node.configured if daemon.classic else reported.members
            wanted = {n for n in known if 1 <= n <= _LARGEST or n in daemon.wanted} - daemon.unfit
            for number in sorted(wanted):
                yield from self._missing(node, number, reported.order)
            for name, it in sorted(node.tree.items()):
                if it.number not in wanted and not self._pinned(node, name):
                    yield self.violation(
                        f"at rest {node.name} still has node {name} ({_shown(it)}), no member and not pinned",
                        reported.order,
                    )

    def _missing(self, node: Node, number: int, since: int) -> Iterator[Violation]:
        peer = self.cluster.by_number.get(number)
        address = node.configured.get(number) or (peer.address if peer else "")
        name = node.named(number)
        it = node.tree[name] if name is not None else None
        if it is not None and it.complete and address in ("", it.address) and (number != node.number or it.local):
            return
        for other, standing in node.tree.items():
            rival = standing.number == number or standing.address == address or (peer and other == peer.name)
            if rival and self._pinned(node, other):
                return
        stands = f"node {name} ({_shown(it)})" if it is not None else "nothing"
        yield self.violation(
            f"at rest {node.name} has {stands} where member {number} at {address or 'any address'} is wanted", since
        )

    def _pinned(self, node: Node, name: str) -> bool:
        it = node.tree.get(name)
        if it is not None and any(it.number in live for live in node.beats.values()):
            return True
        if node.pins.get(name) or name in node.held:
            return True
        return name in node.busy and not self.cluster.holds_recorded


class ReturningIsNew(Rule):
    """Invariant 4: from the kernel's links, the address of each boot, and the boot that LINKED names.

    The kernel does not record a link's boot. Without a LINKED line, a link may be for any boot of its node. Once the
    cluster has settled, every link has the address of the running node.
    """

    invariant = 4
    title = "no link to an address that the boot does not have"

    def handlers(self) -> Mapping[Key, Handler]:
        return {(Source.KERNEL, Kernel.LINK): self.link, (Source.DAEMON, Event.LINKED): self.linked}

    def link(self, fact: Fact) -> Iterator[Violation]:
        node, name = self.cluster.node(fact.node or ""), fact.text("name")
        it = node.tree.get(name)
        peer = self.cluster.by_number.get(it.number) if it else None
        if it is None or peer is None or not fact.done:
            return
        had = {self.cluster.addresses[life] for life in peer.lives if life in self.cluster.addresses}
        if had and it.address not in had:
            yield self.violation(
                f"{fact.fs} on {node.name} links {name} at {it.address}, which no boot of node {it.number} has had",
                fact.order,
            )

    def linked(self, fact: Fact) -> Iterator[Violation]:
        node = self.cluster.node(fact.node or "")
        if not fact.text("life"):
            return
        life = self.cluster.life(fact.text("life"))
        # The directory may have the node's former name, and another node's directory may have its new name.
        name = node.named(life.node) or fact.text("name")
        true = self.cluster.addresses.get(life)
        links = node.regions.get(fact.fs, {})
        stands = node.tree[name].address if name in links and name in node.tree else ""
        for address in sorted({stands, fact.text("address")} - {"", true}):
            if true is not None:
                order = links[name].order if name in links else -1
                yield self.violation(
                    f"{fact.fs} on {node.name} links {name} at {address} for boot {life}, whose address is {true}",
                    order,
                    fact.order,
                )

    def at_rest(self) -> Iterator[Violation]:
        for node in self.cluster.nodes.values():
            reported = node.membership or next((d.membership for d in node.daemons.values() if d.membership), None)
            if node.dead or node.paused or node.daemon_up(OCFS2) is None or reported is None or not reported.quorate:
                continue
            for fs, links in sorted(node.regions.items()):
                for name, link in sorted(links.items()):
                    yield from self._old(node, fs, name, link.order)

    def _old(self, node: Node, fs: str, name: str, order: int) -> Iterator[Violation]:
        it = node.tree.get(name)
        peer = self.cluster.by_number.get(it.number) if it else None
        if it is None or peer is None or peer.life is None:
            return
        true = self.cluster.addresses.get(peer.life)
        if true is not None and it.address != true:
            yield self.violation(
                f"at rest {fs} on {node.name} still links {name} at {it.address}; its address is {true}",
                order,
                peer.booted,
            )


class KernelIsRecord(Rule):
    """Invariant 5: no run of either daemon removes anything that live members or mounts need.

    Checked on trees, mount tables and boots alone. A link is needed while both nodes have the filesystem mounted, and
    the linked boot is running and not reported as fenced (invariant 11 covers false reports). A node entry is needed
    while the node is in the last delivered membership, at its boot's address, and something is mounted or a region
    exists. The local node is never removed while a region exists.

    An rmdir that was already in progress when the membership arrived is allowed. Either it began with NODE_UNWANTED,
    and since then was not queued and the node was not created while wanted. Or it was queued, and the last link or its
    lock went while the node was absent, which starts the rmdir without a log line.

    Invariant 8 covers the case where the other node's daemon is down. The process tests check that no state file is
    written.

    With the dlm driver, the unlinked entry of a live member may be recreated (invariant 3 checks that it is). Where a
    service manager stores descriptors, /dev/dlm-monitor is never closed while a lockspace runs.
    """

    invariant = 5
    title = "nothing in use is removed; the kernel holds the state"

    def handlers(self) -> Mapping[Key, Handler]:
        self._under_way: set[tuple[str, int]] = set()
        self._queued: set[tuple[str, int]] = set()
        self._stores: dict[str, int] = {}
        return {
            (Source.KERNEL, Kernel.STORE): self.store,
            (Source.KERNEL, Kernel.CLOSE_MONITOR): self.close_monitor,
            (Source.KERNEL, Kernel.UNLINK): self.unlink,
            (Source.KERNEL, Kernel.REMOVE_NODE): self.remove,
            (Source.DAEMON, Event.NODE_UNWANTED): self.unwanted,
            (Source.DAEMON, Event.CHANGE_QUEUED): self.queued,
            (Source.DAEMON, Event.CHANGE_CANCELLED): self.settled,
            (Source.DAEMON, Event.LOCK_CLOSED): self.closed,
            (Source.DAEMON, Event.MEMBERS): self.members,
            (Source.DAEMON, Event.NODE_MADE): self.made,
            (Source.DAEMON, Event.STARTING): self.starting,
        }

    def store(self, fact: Fact) -> Iterator[Violation]:
        self._stores[fact.node or ""] = fact.order
        return iter(())

    def close_monitor(self, fact: Fact) -> Iterator[Violation]:
        node = self.cluster.node(fact.node or "")
        running = ", ".join(fs for fs, space in node.lockspaces.items() if space.running)
        if running and self._stores.get(node.name, -1) > node.booted:
            yield self.violation(
                f"the monitor of {node.name} was not parked, and its close stops {running}", fact.order
            )

    def unwanted(self, fact: Fact) -> Iterator[Violation]:
        self._under_way.add((fact.node or "", fact.number("number")))
        return iter(())

    def settled(self, fact: Fact) -> Iterator[Violation]:
        self._under_way.discard((fact.node or "", fact.number("number")))
        self._queued.discard((fact.node or "", fact.number("number")))
        return iter(())

    def queued(self, fact: Fact) -> Iterator[Violation]:
        key = (fact.node or "", fact.number("number"))
        if key in self._under_way:
            self._under_way.discard(key)
            self._queued.add(key)
        return iter(())

    def closed(self, fact: Fact) -> Iterator[Violation]:
        self._begins(fact.node or "", fact.number("number"))
        return iter(())

    def members(self, fact: Fact) -> Iterator[Violation]:
        """A node that returns while it is pinned is no longer being removed."""
        if fact.daemon == O2CB:
            back = set(fact.numbers("members"))
            self._queued = {key for key in self._queued if key[0] != fact.node or key[1] not in back}
        return iter(())

    def _begins(self, node: str, number: int) -> None:
        if (node, number) in self._queued:
            self._under_way.add((node, number))

    def made(self, fact: Fact) -> Iterator[Violation]:
        daemon = self.cluster.node(fact.node or "").daemons.get(O2CB)
        wanted = daemon is not None and fact.number("number") in daemon.wanted
        # It became unwanted during its mkdir, so its rmdir comes next.
        return self.settled(fact) if wanted else iter(())

    def starting(self, fact: Fact) -> Iterator[Violation]:
        if fact.daemon == O2CB:
            self._under_way = {key for key in self._under_way if key[0] != fact.node}
            self._queued = {key for key in self._queued if key[0] != fact.node}
        return iter(())

    def unlink(self, fact: Fact) -> Iterator[Violation]:
        node, name = self.cluster.node(fact.node or ""), fact.text("name")
        if name in node.tree and not any(name in links for fs, links in node.regions.items() if fs != fact.fs):
            self._begins(node.name, node.tree[name].number)
        peer = needed_link(self, fact)
        if peer is not None and not daemon_down(peer):
            yield self.violation(
                f"{node.name} unlinks {peer.name} in {fact.fs}, which both have mounted; "
                f"boot {peer.life} is not fenced",
                node.regions[fact.fs][fact.text("name")].order,
                fact.order,
            )

    def remove(self, fact: Fact) -> Iterator[Violation]:
        node, name = self.cluster.node(fact.node or ""), fact.text("name")
        it = node.tree.get(name)
        if it is None or not it.complete or not fact.done:
            return
        if it.number == node.number and node.regions:
            yield self.violation(
                f"{node.name} removes itself while regions exist: {', '.join(sorted(node.regions))}", fact.order
            )
        if (node.name, it.number) in self._under_way:
            self._under_way.discard((node.name, it.number))
            self._queued.discard((node.name, it.number))
            return
        daemon = node.daemons.get(O2CB)
        reported = daemon.membership if daemon else None
        peer = self.cluster.by_number.get(it.number)
        if node.dlm or reported is None or not node.in_use or peer is None or it.number not in reported.members:
            return
        if node.membership is not None and it.number not in node.membership.members:
            return  # the engine delivered more than a killed daemon's log shows
        if peer.life is not None and it.address == peer.address == self.cluster.addresses.get(peer.life):
            yield self.violation(
                f"{node.name} removes node {name} ({_shown(it)}), a live member, while it has filesystems in use",
                reported.order,
                fact.order,
            )


def daemon_down(node: Node) -> bool:
    """Whether the node's ocfs2_controld is known to have run and exited."""
    daemon = node.daemons.get(OCFS2)
    return daemon is not None and not daemon.up


def needed_link(rule: Rule, fact: Fact) -> Node | None:
    """The peer whose needed link this unlink removes, or None.

    A link is needed if both nodes have the filesystem mounted, and the linked boot is running and not fenced.
    """
    state, name = rule.cluster, fact.text("name")
    node = state.node(fact.node or "")
    link = node.regions.get(fact.fs, {}).get(name)
    peer = state.by_number.get(link.number) if link else None
    if link is None or peer is None or peer.life is None or not fact.done:
        return None
    life = peer.life
    if link.life not in (None, life) or life in state.fenced or life in state.acknowledged:
        return None
    return peer if fact.fs in node.mounts and fact.fs in peer.mounts else None


def _shown(it: Directory) -> str:
    return f"number {it.number}, {it.address}:{it.port}"


RULES: tuple[type[Rule], ...] = (Pin, AddBeforeLink, NothingForgotten, ReturningIsNew, KernelIsRecord)
