"""The choices of the searched model, their effects, and the definition of a stable state.

A timer fires by a choice that moves only this timer to the present: *deadline* for a waiting MOUNT, *grace* for a
daemon that is down or unresponsive, *late* for a node that must leave. A *quick* node performs every possible step at
once: it runs the real controllers, but their interleavings are not searched.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from itertools import combinations

from libo2cb.engine.port import Delivered, Members
from libo2cb.sandbox.engine.model import Activity as Power
from libo2cb.sandbox.engine.model import Key, QueuedEvent, Stream
from o2cb_controld import events as o2ev
from ocfs2_controld.core import events as ocev
from ocfs2_controld.core.cluster import FencePhase
from ocfs2_controld.core.filesystem import Local, Usage
from ocfs2_controld.core.state import State as OcState
from ocfs2_controld.drivers.links.state import mount_state
from protocol.frozen import FrozenMap
from protocol.group import Phase
from protocol.identity import Life, Ring
from tests.cluster.simulated import OCFS2, Choice, SimNode, uuid
from tests.search.checks import FS
from tests.search.machines import Killed, Machines
from tests.search.scenario import Budget, Option, Scenario


def _time_out(local):
    mount = mount_state(local)
    return local if mount.deadline is None else replace(local, driver_state=replace(mount, deadline=0.0))


def _is_in(fence, *phases):
    """The phases are compared by name, because a node with an earlier release has an enumeration of its own."""
    return fence.phase.name in {phase.name for phase in phases}


def _retry_now(local):
    return local if local.retry_at is None else replace(local, retry_at=0.0)


class SearchModel(Machines):
    """The model of a scenario, starting from its initial state.

    Attributes:
        budget: the remaining budget.
        beside: any other hashable data that belongs to a state.
    """

    beside: object = None

    def __init__(self, scenario: Scenario) -> None:
        super().__init__(scenario)
        self.budget = Budget()
        b = scenario.budget
        # How many nodes a ring may have.
        self._least = 1 if b.cut or b.grace or b.late else scenario.size - b.off - b.down
        self._moves = self._least < scenario.size
        self.begun = False
        for n in self.nodes:
            self.power_on(n)
        self.run_down()
        for fs, numbers in ((FS, scenario.mounted), ("G", scenario.second)):
            for n in numbers:
                self.client(n, fs)
                self.run_down()
        for options in [o for o in self.options() if o.progress]:
            raise AssertionError(f"the initial state is not stable: {options}")
        self.begun, self.held = True, set(scenario.held)
        for choice in scenario.prelude:
            self.take(Option(choice))
            self.run_down()
        self.held.clear()
        self.budget = scenario.budget

    def run_down(self) -> None:
        """Perform all fault-free steps in order, except the retries of held steps, which would never end."""
        for _ in range(5000):
            skipped = ("look o", "look c", "heal") if self.held else ()
            found = next((o for o in self.options() if o.progress and o.choice[0] not in skipped), None)
            if found is None:
                return
            self.take(found)
            self.check_invariants()
        raise AssertionError("the initial state is not stable")

    # Choices.

    def options(self) -> Iterator[Option]:
        """All possible steps; only those of a quick node while it has any."""
        mine = [Option(c) for c in self.choices()] + [Option(c) for c in self._looks()]
        quick = next((o for o in mine if self._comes_first(o.choice)), None)
        if quick is not None:
            yield quick
            return
        yield from mine
        for i, (actor, _) in enumerate(self.fences):
            yield Option(("fence", str(actor), str(i)))
            if self.budget.fail:
                yield Option(("fail", str(actor), str(i)), False, "fail")
            if self.budget.lie and self.nodes[self.fences[i][1]].power:
                yield Option(("lie", str(actor), str(i)), False, "lie")
        for n, node in self.nodes.items():
            if node.power and node.ocfs2 is None:
                yield Option(("start c", str(n)))
            if node.power and node.o2cb is None and n in self.scenario.full:
                yield Option(("start o", str(n)))
            if node.power and self.engine.engines[n].state is Power.DOWN:
                yield Option(("engine", str(n)))
            if node.power and any(e.side for e in self.engine.engines.values()):
                yield Option(("heal", str(n)))
                break
        if not mine and not self.fences:
            yield from (Option(("due", str(n))) for n, node in self.nodes.items() if self._due(node))
        if self.begun:
            yield from self._faults()

    def _comes_first(self, choice: Choice) -> bool:
        return int(choice[1]) in self.scenario.quick or (self.scenario.fast_network and choice[0] == "deliver")

    def _own_fences(self, node: SimNode):
        return node.ocfs2.fences if node.ocfs2 is not None else {}

    def _due(self, node: SimNode) -> bool:
        """Whether a fence waits only for time, which passes when nothing else can happen."""
        fences = self._own_fences(node).values()
        return any(_is_in(f, FencePhase.WAITING, FencePhase.FAILED) and f.due > 0 for f in fences)

    def choices(self) -> list[Choice]:
        full = self.scenario.full
        return [c for c in super().choices() if int(c[1]) in full or c[0] not in {"connect", "disconnect"}]

    def _looks(self) -> Iterator[Choice]:
        """Retry delays that may end now."""
        for n, node in self.nodes.items():
            if node.o2cb is not None and not node.o2cb_todo:
                held = any(s.blocked for s in node.o2cb.slots.values())
                if held or node.o2cb.errno or any(r.errno for r in node.o2cb.requests.values()):
                    yield ("look o", str(n))
            if node.ocfs2 is not None and not node.ocfs2_todo:
                paused = any(x.retry_at is not None for x in node.ocfs2.locals.values())
                if paused or (node.ocfs2.service is False and node.ocfs2.locals):
                    yield ("look c", str(n))

    def _faults(self) -> Iterator[Option]:
        b = self.budget
        for n in self.scenario.victims or self.nodes:
            node, me = self.nodes[n], str(n)
            if not node.power:
                if b.back:
                    yield Option(("back", me, ""), False, "back")
                    if b.move:
                        yield Option(("back", me, "moved"), False, "back")
                continue
            if b.off:
                yield Option(("off", me, ""), False, "off")
                if b.unreceived:
                    yield Option(("off", me, "unreceived"), False, "off")
            if b.reload:
                yield Option(("reload", me), False, "reload")
            if b.late and node.ocfs2 is not None and not node.ocfs2_todo and node.ocfs2.evictions:
                yield Option(("late", me), False, "late")
            if b.cut and not any(e.side for e in self.engine.engines.values()):
                yield Option(("cut", me, ""), False, "cut")
                if b.unreceived:
                    yield Option(("cut", me, "unreceived"), False, "cut")
            yield from self._clients(node)
        for n in self.scenario.killed or self.nodes:
            if self.nodes[n].o2cb is not None and b.kill_o:
                yield Option(("kill o", str(n)), False, "kill_o")
            if self.nodes[n].ocfs2 is not None and b.kill_c:
                yield Option(("kill c", str(n)), False, "kill_c")

    def _clients(self, node: SimNode) -> Iterator[Option]:
        b, me, state = self.budget, str(node.number), node.ocfs2
        if state is None or node.ocfs2_todo:
            return
        waiting = [x for x in state.locals.values() if x.usage is Usage.JOINING]
        quorate = self.engine.engines[node.number].quorate
        if b.mount and not node.mounts.get(FS) and not node.clients:
            yield Option(("mount", me), False, "mount")
        if b.umount and node.mounts.get(FS):
            yield Option(("umount", me), False, "umount")
        if waiting and (b.deadline or not quorate):
            yield Option(("deadline", me), not quorate, "deadline" if quorate else "")
        if waiting and b.client:
            yield Option(("client dies", me), False, "client")
        if b.grace and (state.away or state.channel.change is None or any(x.awaited for x in state.locals.values())):
            yield Option(("grace", me), False, "grace")

    def fusable(self, choice: Choice) -> bool:
        """Whether this choice is a step of a daemon that can be killed during it."""
        n = int(choice[1])
        if (
            not self.budget.kill_c
            or n in self.scenario.careful
            or (self.scenario.killed and n not in self.scenario.killed)
        ):
            return False
        if choice[0] == "deliver":
            return choice[2] == OCFS2
        return choice[0] in {"ocfs2 reads", "mount", "umount", "start c", "look c"}

    def shown(self, number: int) -> list[tuple[str, bool, object]]:
        """The part of this node's controller state that invariants compare across nodes."""
        state = self.nodes[number].ocfs2
        return [(fs, x.running, x.started) for fs, x in state.locals.items()] if state is not None else []

    def waits(self, number: int) -> bool:
        """Whether a MOUNT waits on a node that may lose quorum."""
        state = self.nodes[number].ocfs2
        waits = state is not None and any(x.usage is Usage.JOINING for x in state.locals.values())
        return waits and not self._is_quorum(self._least)

    def _is_quorum(self, size: int) -> bool:
        return 2 * size > len(self.nodes) or self.engine.two_node or self.scenario.one_log

    def is_behind(self, number: int) -> bool:
        """Whether a node has not yet read the latest view of its CPG group."""
        port = self.engine.ports.get(Key(number, OCFS2, Stream.CHANNEL))
        return port is not None and any(not isinstance(q.event, Delivered) for q in port.queue)

    def possible_memberships(self, number: int) -> Iterator[Members]:
        """All membership events that a node could receive next."""
        engine, last = self.engine.engines[number], self.nodes[number].ocfs2
        if last is None or engine.ring is None or not self._moves:
            return
        others, before = [n for n in self.nodes if n != number], set(engine.members)
        for size in range(self._least, len(self.nodes) + 1):
            for some in combinations(others, size - 1):
                members = tuple(sorted((number, *some)))
                quorate = self._is_quorum(size)
                joined, left = tuple(sorted({*members} - before)), tuple(sorted(before - {*members}))
                ring = Ring(engine.sequence + 4, members[0])
                yield Members(ring, quorate, members, joined, left)

    def queue_membership(self, number: int, event: Members) -> None:
        """Queue a membership event for a node."""
        key = Key(number, OCFS2, Stream.MEMBERSHIP)
        port = self.engine.ports[key]
        self.engine.ports[key] = replace(port, queue=(*port.queue, QueuedEvent(event)))

    def take(self, option: Option) -> bool:
        """Take the step.

        Returns:
            Whether it was possible: a `fuse` may be longer than the step that it was set for.

        Raises:
            InvariantViolation: one of its actions violates an invariant. `check_invariants` checks the resulting state.
        """
        choice = option.choice
        if option.spends:
            self.budget = self.budget.spend(option.spends)
        self.externally_visible, self.affects_nodes, self.last_sent = False, False, ()
        if choice[0] == "killed":
            self.fuse, self.doomed = int(choice[1]), int(choice[3])
            try:
                self._take(choice[2:])
            except Killed:
                self.budget = self.budget.spend("kill_c")
                self.fuse = None
                self.kill_ocfs2(self.doomed)
            else:
                return False
            finally:
                self.fuse = None
        else:
            self._take(choice)
        self.tidy()
        return True

    def _take(self, choice: Choice) -> None:
        match choice:
            case ("back", me, moved):
                n = int(me)
                if moved:
                    self.budget = self.budget.spend("move")
                    self.engine.readdress(n, f"10.0.1.{10 + n}")
                self.power_on(n)
            case ("reload", me):
                self.engine.readdress(int(me), f"10.0.1.{10 + int(me)}")
            case ("off", me, unreceived):
                self.power_off(int(me), unreceived=(int(me),) if unreceived else ())
            case ("cut", me, unreceived):
                n = int(me)
                part = self.scenario.parted or (n,)
                self.engine.cut([part], unreceived=self.nodes if unreceived else ())
            case ("heal", _):
                self.engine.heal()
            case ("kill o", me):
                self.kill_o2cb(int(me))
            case ("kill c", me):
                self.kill_ocfs2(int(me))
            case ("start o", me):
                self.start_o2cb(int(me))
            case ("start c", me):
                self.start_ocfs2(int(me))
            case ("fence", _, i):
                self.fence_done(int(i), ok=True)
            case ("fail", _, i):
                self.fence_done(int(i), ok=False)
            case ("late", me):
                self._late(int(me))
            case ("engine", me):
                self.engine.start_engine(int(me))
            case ("lie", _, i):
                self._lie(int(i))
            case ("mount", me):
                self.client(int(me), FS)
            case ("umount", me):
                self.umount(int(me), FS)
                self._hang_up(int(me), mounts=False)
            case ("client dies", me):
                self._hang_up(int(me), mounts=True)
            case ("deadline", me):
                self._expire(int(me), _time_out)
            case ("grace", me):
                self._grace(int(me))
            case ("look o", me):
                self.o2cb(int(me), o2ev.Tick())
            case ("due", me):
                state = self.nodes[int(me)].ocfs2
                assert state is not None
                long_ago = dict.fromkeys(state.engine.appeared, -state.settings.grace_seconds)
                again = {x: replace(f, due=0.0) if _is_in(f, FencePhase.FAILED) else f for x, f in state.fences.items()}
                engine = replace(state.engine, appeared=FrozenMap(long_ago))
                self.nodes[int(me)].ocfs2 = replace(state, engine=engine, fences=FrozenMap(again))
                self.ocfs2(int(me), ocev.Tick())
            case ("look c", me):
                state = self.nodes[int(me)].ocfs2
                assert state is not None
                self.nodes[int(me)].ocfs2 = replace(state, service_at=0.0)
                self._expire(int(me), _retry_now)
            case ("ocfs2 acts", me):
                self._ocfs2_act(self.nodes[int(me)])
                self.ocfs2(int(me))
            case ("o2cb acts", me):
                self._o2cb_act(self.nodes[int(me)])
                self._o2cb_acts(self.nodes[int(me)])
            case _:
                self.do(choice)
        self._read_grants()

    def _read_grants(self) -> None:
        for n, node in self.nodes.items():
            while n not in self.scenario.full and node.to_ocfs2 and node.ocfs2 is not None:
                self._ocfs2_reads(node)

    def _lie(self, index: int) -> None:
        """An operator acknowledges a fence without checking that the node is off."""
        actor, target = self.fences.pop(index)
        self.falsely_fenced.add(self.life(target))
        self.ocfs2(actor, ocev.FenceDone(target, ocev.Proof.OFF, "an operator says so"))

    def _late(self, number: int) -> None:
        """Expire the time limit of the nodes that must leave."""
        state = self.nodes[number].ocfs2
        assert state is not None
        evictions = {n: replace(each, due=0.0) for n, each in state.evictions.items()}
        self.nodes[number].ocfs2 = replace(state, evictions=FrozenMap(evictions))
        self.ocfs2(number, ocev.Tick())

    def _hang_up(self, number: int, *, mounts: bool) -> None:
        for connection, client in list(self.nodes[number].clients.items()):
            if client.mounts == mounts:
                self.client_dies(number, connection)

    def _expire(self, number: int, expire: Callable[[Local], Local]) -> None:
        """Move one timer to the present in each filesystem where it is set."""
        state = self.nodes[number].ocfs2
        assert state is not None
        changed = {fs: expire(x) for fs, x in state.locals.items()}
        self.nodes[number].ocfs2 = replace(state, locals=FrozenMap(changed))
        self.ocfs2(number, ocev.Tick())

    def _grace(self, number: int) -> None:
        state = self.nodes[number].ocfs2
        assert state is not None
        past = -state.settings.grace_seconds
        away = FrozenMap(dict.fromkeys(state.away, past))
        owed = {fs: x if x.awaited_since is None else replace(x, awaited_since=past) for fs, x in state.locals.items()}
        since = past if state.channel.change is None else 0.0
        channel = replace(state.channel, since=since)
        self.nodes[number].ocfs2 = replace(state, away=away, locals=FrozenMap(owed), channel=channel)
        self.ocfs2(number, ocev.Tick())
        after = self.nodes[number].ocfs2
        if after is not None and after.channel.marker is None:  # or the deadline must still be over when that is back
            self.nodes[number].ocfs2 = replace(after, channel=replace(after.channel, since=0.0))

    def tidy(self) -> None:
        """Discard what can no longer have an effect."""
        if self.scenario.reduced:
            self.deliver_stale()
        self.forget(self._may_be_asked)

    def _may_be_asked(self, life: Life) -> bool:
        """Whether some FINISH may still refer to this boot's START."""
        node = self.nodes[life.node]
        if self.life(life.node) != life:
            return False
        if node.ocfs2 is None or node.ocfs2.locals:
            return True
        tables = [n.ocfs2.table for n in self.nodes.values() if n.ocfs2 is not None]
        return any(life in g.members for t in tables if t is not None for g in t.groups.values())

    # Stable states.

    def at_rest(self) -> bool:
        """Whether all is idle, and nodes, links, mounts, locks and tables agree in each quorate partition."""
        if self.fences or self.engine.pending():
            return False
        for n, node in self.nodes.items():
            if not node.power:
                continue
            state = node.ocfs2
            if (
                state is None
                or self.engine.engines[n].state is Power.DOWN
                or (n in self.scenario.full and node.o2cb is None)
                or node.connection <= 0
            ):
                return False
            if (
                node.o2cb_todo
                or node.ocfs2_todo
                or node.ocfs2_inbox
                or node.to_o2cb
                or node.to_ocfs2
                or state.in_flight
            ):
                return False
            if self.engine.engines[n].quorate and not all(self._agrees(node, state, fs) for fs in self.filesystems):
                return False
        return True

    def _agrees(self, node: SimNode, state: OcState, fs: str) -> bool:
        if not state.complete or state.table is None or node.number not in state.present or node.clients:
            return False
        g = state.group(uuid(fs))
        if g.phase is not Phase.RUN or g.queue or g.gone or g.lost or g.away or g.joiner:
            return False
        members = {x.number for x in self.writers(fs)}
        local = state.locals.get(uuid(fs))
        if node.number not in members:
            return local is None and uuid(fs) not in node.kernel.regions
        if {x.node for x in g.members} != members or {*node.linked(uuid(fs))} != members:
            return False
        if local is None or local.usage is not Usage.USED or not local.running:
            return False
        return node.number not in self.scenario.full or self._stands(node)

    def _stands(self, node: SimNode) -> bool:
        up = set(self.engine.engines[node.number].members)
        standing = {x.number: x.address for x in node.kernel.nodes if x.complete}
        exclusive = any(f.exclusive for f in node.kernel.flocks)
        wanted = {x.number: x.address for x in self.engine.nodes if x.number in up}
        if self.scenario.budget.reload:  # a member keeps its address until it has left (invariant 1)
            return not exclusive and standing.keys() == wanted.keys()
        return not exclusive and standing == wanted


__all__ = ["SearchModel"]
