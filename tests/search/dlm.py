"""The searched model with the dlm driver.

A mount requests admission only if the scenario says so, and mounts and umounts also occur while the daemon is dead. The
kernel's own steps and the reading of a uevent are separate choices only on a careful node.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from libo2cb.kernel.dlm.port import Waits
from o2cb_controld.events import LockspacesGone
from ocfs2_controld.core import actions as ocdo
from ocfs2_controld.core.events import Call, SignalReceived, Tick
from ocfs2_controld.drivers.dlm import replay_hold, stagger
from ocfs2_controld.drivers.dlm.state import dlm_state, since_start
from protocol import ordering
from protocol.frozen import FrozenMap
from protocol.identity import NodeIdentity
from tests.cluster.dlm.gfs2 import GFS2, Gfs2Cluster
from tests.cluster.dlm.invariants import DlmInvariantCluster
from tests.cluster.dlm.replays import ReplayCluster, change
from tests.cluster.simulated import Choice, SimNode
from tests.search.checks import FS, InvariantViolation
from tests.search.model import SearchModel
from tests.search.scenario import Option, Scenario


def _end_delay(local):
    known = since_start(local)
    if known.delayed is None:
        return local
    return replace(local, driver_state=replace(known, delayed=replace(known.delayed, until=0.0)))


class DlmSearchModel(SearchModel, DlmInvariantCluster):
    """The model of a scenario on stock kernels."""

    filesystems = "FG"

    def __init__(self, scenario: Scenario) -> None:
        troubles = {name for name, times in scenario.budget._asdict().items() if times}
        troubles |= {choice[0] for choice in scenario.prelude} & {"cut"}
        self._only_restarts = troubles <= {"kill_o", "kill_c"} and scenario.budget.kill_c < scenario.size
        self._nobody_is_put_out = not troubles & {"cut", "grace", "lie", "late", "request", "wipe"}
        self._only_clean_leaves = troubles <= {"umount", "mount", "down"}
        super().__init__(scenario)
        self.unparked = frozenset(() if scenario.parked else self.nodes)
        self.withdrawing = frozenset(self.nodes if scenario.withdrawing else ())

    @property
    def beside(self) -> Any:
        return self.truth, self.through

    @beside.setter
    def beside(self, saved: Any) -> None:
        self.truth, self.through = saved

    # Choices.

    def _looks(self) -> Iterator[Choice]:
        yield from super()._looks()
        for n, node in self.nodes.items():
            if node.ocfs2 is not None and not node.ocfs2_todo and any(stagger.deadlines(node.ocfs2)):
                yield ("delay ends", str(n))

    def _clients(self, node: SimNode) -> Iterator[Option]:
        b, me, state, programs = self.budget, str(node.number), node.ocfs2, node.kernel.programs
        joins = [p for p in programs if p.wants is Waits.JOIN]
        can_ask = not self.scenario.admitted or (state is not None and not node.ocfs2_todo and not node.clients)
        if b.mount and can_ask and not joins and not node.mounts.get(self.scenario.wanted):
            yield Option(("mount", me), False, "mount")
        if b.umount and node.mounts.get(FS):
            yield Option(("umount", me), False, "umount")
        if b.down and state is not None and not (state.locals or programs or node.ocfs2_todo):
            yield Option(("down", me), False, "down")
        if b.idle and node.o2cb is not None and not node.kernel.dlm.spaces:
            yield Option(("idle", me), False, "idle")
        if b.client and joins:
            yield Option(("client dies", me), False, "client")
        if b.deadline and state is not None and dlm_state(state).join is not None and not node.ocfs2_todo:
            yield Option(("deadline", me), False, "deadline")
        yield from (option for option in super()._clients(node) if option.spends == "grace")

    def waits(self, _number: int) -> bool:
        """No join waits for quorum."""
        return False

    def shown(self, number: int) -> list[tuple[str, bool, object]]:
        return [(fs, self.nodes[number].kernel.runs(fs), started) for fs, _, started in super().shown(number)]

    def fusable(self, choice: Choice) -> bool:
        return super().fusable(("mount", choice[1]) if choice[0] in ("deadline", "delay ends") else choice)

    def _take(self, choice: Choice) -> None:
        n = int(choice[1])
        match choice[0]:
            case "mount":
                (self.client if self.scenario.admitted else self.join)(n, self.scenario.wanted)
            case "umount":
                self.umount(n, FS, silent=True)
            case "down":
                self.ocfs2(n, SignalReceived("SIGTERM"))
                self.power_off(n)
            case "idle":
                self.o2cb(n, LockspacesGone())
            case "client dies":
                self.kill_mount(n, self.scenario.wanted)
            case "delay ends":
                self._expire(n, _end_delay)
            case "deadline":
                state = self.nodes[n].ocfs2
                due = replace(dlm_state(state), join=replace(dlm_state(state).join, deadline=0.0))
                self.nodes[n].ocfs2 = replace(state, driver_state=due)
                self.ocfs2(n, Tick())
            case _:
                super()._take(choice)
        self._let_kernels_go_on()

    def tidy(self) -> None:
        self._let_kernels_go_on()  # even if the daemon was killed during the step
        super().tidy()

    def _let_kernels_go_on(self) -> None:
        self._read_grants()
        while choice := next((c for c in self._choices_of_kernels() if int(c[1]) not in self.scenario.careful), None):
            super()._take(choice)

    def _ocfs2_act(self, node: SimNode) -> None:
        action, externally_visible = node.ocfs2_todo[0], self.externally_visible
        if isinstance(action, ocdo.Reset) and self._nobody_is_put_out:
            raise InvariantViolation(
                f"invariant 5: n{node.number} resets itself, and was never partitioned: {action.why}"
            )
        super()._ocfs2_act(node)
        if isinstance(action, ocdo.CallKernel) and action.call is Call.STOP:
            self.externally_visible = externally_visible  # `shown` covers it
            if self.begun and self._only_restarts and self.scenario.parked and not self.scenario.prelude:
                raise InvariantViolation(f"invariant 5: n{node.number} stops a lockspace for the restart of a daemon")

    # Nodes without o2cb_controld.

    def _directory(self, identity: NodeIdentity) -> NodeIdentity:
        return replace(identity, name=str(identity.number))

    def _receive_ordering(self, node: SimNode, message: ordering.OrderingMessage) -> None:
        match message:
            case ordering.Forget(life, lockspace):
                self._renew(node, life.node)
                node.to_ocfs2.append((ordering.Forgotten(life, lockspace), None))
            case ordering.LockIn(request, identity, _):
                if not node.ocfs2.locks.held and not node.kernel.links:  # the renewal for a first lockspace
                    node.kernel = node.kernel.renewed(set(self.nodes))
                if (node.number, identity.number) in self.truth.outlived:
                    self._renew(node, identity.number)
                self._grant(node, ordering.Lock(request, self._directory(identity)))
            case _:
                super()._receive_ordering(node, message)

    def _renew(self, node: SimNode, number: int) -> None:
        """Recreate a node entry unless it is linked.

        The invariants catch code that relies on a new entry in that case.
        """
        if not node.kernel.linked(str(number)):
            self.externally_visible, identity = True, node.standing(number).identity
            self._removing(node, number)
            node.kernel = node.kernel.remove_node(identity.name).make_node(identity, local=False)

    # Stable states.

    def at_rest(self) -> bool:
        """Invariant 20: no uevent is pending, with or without quorum. With quorum, every program has returned.

        Invariant 24: if all shutdowns were clean, the volumes run even without quorum.
        """
        for n, node in self.nodes.items():
            if node.kernel.programs and (node.kernel.dlm.owed or self.engine.engines[n].quorate):
                return False
            state = node.ocfs2
            undisturbed = self._only_clean_leaves and state is not None and self.may_run_without_quorum(node)
            if undisturbed and not all(self._agrees(node, state, fs) for fs in self.filesystems):
                return False
        return super().at_rest()


class Gfs2SearchModel(DlmSearchModel, Gfs2Cluster):
    """The same with GFS2's slots. No daemon that starts finds anything in its kernel's log."""

    keeps_log = False

    def at_rest(self) -> bool:
        """A held volume waits for the operator, and so does a mount of it that had begun."""
        return (bool(self.holders()) and not self.choices()) or super().at_rest()


class ReplaySearchModel(DlmSearchModel, ReplayCluster):
    """The same with GFS2's replays. No daemon that starts finds anything in its kernel's log."""

    keeps_log = False

    @property
    def crashed(self) -> bool:
        return self.begun

    @property
    def overflows(self) -> bool:
        return self.begun and self.scenario.overflows

    def _started(self, node: SimNode, fs: str) -> None:
        super()._started(node, fs)
        if not self.begun:
            self.advance_gfs2(node)

    def _looks(self) -> Iterator[Choice]:
        yield from super()._looks()
        yield from self.steps_of_gfs2()
        for n, node in self.nodes.items():
            mount = node.kernel.gfs2
            if mount and (mount.writes_until or any(it.ended_at is not None for it in mount.watched.values())):
                yield ("30 s pass", str(n))
            if node.ocfs2 is not None and not node.ocfs2_todo and replay_hold.wait(node.ocfs2, GFS2):
                yield from (("journals are read", str(n)), ("hold times out", str(n)))

    def _take(self, choice: Choice) -> None:
        node = self.nodes[int(choice[1])]
        match choice[0]:
            case "gfs2":
                self.advance_gfs2(node)
            case "30 s pass":
                watched = {
                    name: replace(it, ended_at=None, gap_at=None) for name, it in node.kernel.gfs2.watched.items()
                }
                change(node, writes_until=0.0, watched=FrozenMap(watched))
            case "journals are read":
                self._expire_hold(node, poll_at=0.0)
            case "hold times out":
                self._expire_hold(node, until=0.0)
            case _:
                super()._take(choice)

    def _expire_hold(self, node: SimNode, **timer: float) -> None:
        own = dlm_state(node.ocfs2)
        held = own.held_joins.put(GFS2, replace(own.held_joins[GFS2], **timer))
        node.ocfs2 = replace(node.ocfs2, driver_state=replace(own, held_joins=held))
        self.ocfs2(node.number, Tick())
