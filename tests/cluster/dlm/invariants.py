"""Checks invariants 5, 19, 20 and 21 with the dlm driver, at each kernel call and in each state.

The model of fs/dlm raises where a real kernel would corrupt a volume, crash or hang. This module supplies what the
model cannot know: which nodes died with a filesystem mounted, and which can still write.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Any

from libo2cb.kernel.dlm.port import Waits
from libo2cb.sandbox.kernel.dlm import model
from libo2cb.sandbox.kernel.dlm.barrier import Barrier
from libo2cb.sandbox.kernel.dlm.parts import Monitor
from o2cb_controld import actions as o2do
from ocfs2_controld.core import actions as ocdo
from ocfs2_controld.core.events import Call, KernelDone
from ocfs2_controld.drivers.dlm.state import dlm_state
from protocol.frozen import EMPTY, FrozenMap
from protocol.identity import Life
from tests.cluster.dlm.port import ModelPort
from tests.cluster.dlm.simulated import DlmSimulatedCluster
from tests.cluster.invariants import InvariantCluster, InvariantViolation
from tests.cluster.machines import short
from tests.cluster.simulated import SimNode, uuid
from tests.invariants import predicates

_NOBODY = Barrier()


@dataclass(frozen=True, slots=True)
class Truth:
    """Facts that no single kernel knows.

    Attributes:
        barriers: the recovery barrier of each lockspace.
        outlived: (A, B): A's entry for B was created for a previous boot.
        stale: (A, lockspace, B): A's kernel keeps the locks of a lockspace of B that has ended.
        dirty: (A, lockspace, B): B has withdrawn from a volume that A has mounted, and is still a member on A.
    """

    barriers: FrozenMap[str, Barrier] = EMPTY
    outlived: frozenset[tuple[int, int]] = frozenset()
    stale: frozenset[tuple[int, str, int]] = frozenset()
    dirty: frozenset[tuple[int, str, int]] = frozenset()


class DlmInvariantCluster(InvariantCluster, DlmSimulatedCluster):
    """The simulated cluster with invariant checks, on stock kernels."""

    def __init__(self, size: int, **options: Any) -> None:
        super().__init__(size, **options)
        self.truth = Truth()

    def power_off(self, number: int, *, unreceived: Iterable[int] = ()) -> None:
        node = self.nodes[number]
        if node.power:
            mounted = frozenset(filter(node.writes, node.kernel.dlm.spaces))
            others = [x for x in self.nodes.values() if x is not node and x.standing(number)]
            for other in others if mounted else ():
                other.kernel = other.kernel.having(other.kernel.dlm.lose(number, mounted).fence(number))
            outlived = {pair for pair in self.truth.outlived if pair[0] != number}
            self.truth = replace(self.truth, outlived=frozenset(outlived | {(x.number, number) for x in others}))
        super().power_off(number, unreceived=unreceived)

    def umount(self, number: int, fs: str, *, silent: bool = False, service: str = "ocfs2") -> None:
        if number in self.withdrawing and service == "ocfs2" and self.nodes[number].mounts.get(fs):
            others = {(n, uuid(fs), number) for n, x in self.nodes.items() if n != number and x.writes(uuid(fs))}
            self.truth = replace(self.truth, dirty=self.truth.dirty | others)
        super().umount(number, fs, silent=silent, service=service)

    # calls

    def _change_node(self, node: SimNode, action: o2do.MakeNode | o2do.RemoveNode, call: str, name: str) -> None:
        name = f"n{name}"
        if isinstance(action, o2do.RemoveNode) and (call, name, "") not in node.refusals:
            self._removing(node, action.number)
        super()._change_node(node, action, call, name)

    def _removing(self, node: SimNode, number: int) -> None:
        """A node entry is about to be removed."""
        self.truth = replace(self.truth, outlived=self.truth.outlived - {(node.number, number)})
        try:
            node.kernel.remove_node(str(number))
        except model.UnsafeCall as rule:
            raise InvariantViolation(
                f"invariant {21 if number == node.number else 1}: on n{node.number} {rule}"
            ) from None
        if str(number) == node.kernel.dlm.ours and node.kernel.dlm.monitor is Monitor.HELD:
            raise InvariantViolation(
                f"invariant 21: on n{number} the local comms entry is removed while a lockspace can be created"
            )

    def _carry_out(self, node: SimNode, call: ocdo.CallKernel) -> list[KernelDone]:
        if call.call is Call.UNLINK:
            self._check_unlink(node, call.fs, self.nodes[call.number])
            self._check_replay(node, call)
        elif call.call is Call.LINK:
            self._check_entry(node, call.fs, self.nodes[call.number])
        elif call.call is Call.START and ("START", "", "") not in node.refusals:
            self._starting(node, call.fs)
        try:
            return super()._carry_out(node, call)
        except model.UnsafeCall as rule:
            invariant = {Call.ANSWER: 20, Call.STOP: 21}.get(call.call, 19)
            raise InvariantViolation(f"invariant {invariant}: in {short(call.fs)} on n{node.number} {rule}") from None

    def _starting(self, node: SimNode, fs: str) -> None:
        """The kernel drops the locks of all departing nodes. A node that is only declared off counts as failed too."""
        stay = {link.number for link in node.kernel.dlm.links.get(fs, EMPTY).values() if not link.new}
        stale = frozenset(x for x in self.truth.stale if x[:2] != (node.number, fs) or x[2] in stay)
        self.truth = replace(self.truth, stale=stale)
        for n in node.kernel.members(fs) - stay if node.life not in self.falsely_fenced else ():
            if self.nodes[n].life in self.falsely_fenced and self.nodes[n].writes(fs):
                node.kernel = node.kernel.having(node.kernel.dlm.lose(n, frozenset((fs,))).fence(n))

    def _check_unlink(self, node: SimNode, fs: str, other: SimNode) -> None:
        if other is node and node.writes(fs):
            raise InvariantViolation(f"invariant 5: n{node.number} removes {short(fs)}, which is mounted")
        if node.writes(fs) and other.writes(fs) and not {node.life, other.life} & self.falsely_fenced:
            node.kernel = node.kernel.having(node.kernel.dlm.lose(other.number, frozenset((fs,))))

    def _check_replay(self, node: SimNode, call: ocdo.CallKernel) -> None:
        if (key := (node.number, call.fs, call.number)) in self.truth.dirty:
            if node.writes(call.fs) and not call.recover:
                raise InvariantViolation(
                    f"invariant 19: n{node.number} does not replay the journal of n{call.number}, which withdrew"
                )
            self.truth = replace(self.truth, dirty=self.truth.dirty - {key})

    def _check_entry(self, node: SimNode, fs: str, other: SimNode) -> None:
        if other.life in node.ocfs2.group(fs).members and (node.number, other.number) in self.truth.outlived:
            raise InvariantViolation(
                f"invariant 4: n{node.number} links n{other.number} on the entry of a previous boot"
            )

    # Lockspace life cycle.

    def _barrier(self, fs: str) -> Barrier:
        return self.truth.barriers.get(fs, _NOBODY)

    def _keep(self, fs: str, barrier: Barrier) -> None:
        self.truth = replace(self.truth, barriers=self.truth.barriers.put(fs, barrier))

    def _stopped(self, node: SimNode, fs: str) -> None:
        self._keep(fs, self._barrier(fs).stop(node.number))

    def _started(self, node: SimNode, fs: str) -> None:
        members = node.kernel.members(fs)
        self._keep(fs, self._barrier(fs).start(node.number, members))
        for n in sorted(members & node.kernel.cancelled):
            raise InvariantViolation(f"invariant 20: n{node.number} starts {short(fs)}, and may never send to n{n}")
        node.kernel = replace(node.kernel, contacted=node.kernel.contacted | (members - {node.number}))
        lives = [self.life(n) for n in members]
        if node.writes(fs) and node.life not in self.falsely_fenced:
            for other in predicates.left_out(self.nodes.values(), node, fs, lives, self.falsely_fenced):
                raise InvariantViolation(
                    f"invariant 11: n{node.number} starts {short(fs)} without n{other.number}, which can write"
                )
        super()._started(node, fs)

    def _recovered(self, fs: str, members: frozenset[int]) -> None:
        for a, _, b in sorted(x for x in self.truth.stale if x[1] == fs and x[0] in members):
            raise InvariantViolation(f"invariant 19: n{b} has rejoined {short(fs)}, and n{a} keeps its old locks")
        super()._recovered(fs, members)

    def _ended(self, node: SimNode, fs: str) -> None:
        me = node.number
        self._keep(fs, self._barrier(fs).leave(me))
        stale = set(self.truth.stale)
        if (me, fs) in self.through:
            stale |= {(n, fs, me) for n, other in self.nodes.items() if me in other.kernel.members(fs)}
        self.truth = replace(self.truth, stale=frozenset(x for x in stale if x[:2] != (me, fs)))
        self.truth = replace(self.truth, dirty=frozenset(x for x in self.truth.dirty if x[:2] != (me, fs)))
        if node.kernel.dlm.spaces.keys() == {fs}:
            node.kernel = replace(node.kernel, cancelled=node.kernel.contacted)
        super()._ended(node, fs)

    # Checks that differ with this driver.

    def _check_mount(self, node: SimNode, name: str) -> None:
        """A reply to MOUNT is only admission. `check_invariants` checks invariant 10 after mount(2)."""

    def _check_close(self, node: SimNode, number: int) -> None:
        """A lock is for one boot, and may be released once the next has joined. Member entries pin the node entry."""
        here = node.ocfs2.present.get(number)
        if here is not None and any(x.links.get(number) == here.life for x in node.ocfs2.locals.values()):
            super()._check_close(node, number)

    def _is_recovered(self, life: Life, fs: str) -> bool:
        return self.nodes[life.node].life == life and (life.node, fs) in self.through

    # State checks.

    def check_invariants(self) -> None:
        super().check_invariants()
        for node in self.nodes.values():
            if node.ocfs2 is not None and not node.ocfs2_todo and not node.ocfs2_inbox:
                self._check_record(node)
                self._check_event(node)

    def _check_record(self, node: SimNode) -> None:
        """Invariant 5: between steps the daemon knows which lockspaces exist and run, whichever run created them."""
        for fs in node.kernel.regions.union(node.ocfs2.locals):
            local = node.ocfs2.local(fs)
            known = sorted(local.links), (local.running and not local.held) or local.found_running
            real = sorted(map(int, node.kernel.dlm.links.get(fs, ()))), node.kernel.runs(fs)
            if known != real:
                raise InvariantViolation(
                    f"invariant 5: n{node.number} records the state of {short(fs)} as {known}, not {real}"
                )

    def _check_event(self, node: SimNode) -> None:
        """Invariant 20: a leave that was read has been answered; a join has been answered or has a deadline."""
        event, join = ModelPort(node).waiting(), dlm_state(node.ocfs2).join
        if event is not None and not node.kernel.uevent and (join is None or event != (join.fs, Waits.JOIN)):
            raise InvariantViolation(
                f"invariant 20: n{node.number} leaves the {event[1].value} of {short(event[0])} waiting"
            )
