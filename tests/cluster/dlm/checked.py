"""The checked cluster of simulation and transcripts, with the dlm driver."""

from typing import Any

from libo2cb.kernel.dlm.port import Waits
from o2cb_controld.changes import IDLE_RETRY_SECONDS
from ocfs2_controld.core.events import Event
from tests.cluster.checked import OCFS2, CheckedCluster, InvariantViolation
from tests.cluster.dlm.invariants import DlmInvariantCluster
from tests.cluster.dlm.port import ModelPort
from tests.cluster.dlm.recording import Recording
from tests.cluster.machines import SimNode, short


class DlmCheckedCluster(CheckedCluster, Recording, DlmInvariantCluster):
    """Adds the checks that depend on time."""

    _is_recovered = DlmInvariantCluster._is_recovered
    _check_mount = DlmInvariantCluster._check_mount

    def __init__(self, size: int, **options: Any) -> None:
        super().__init__(size, **options)
        self._read_at: dict[int, float] = {}

    def _uevents(self, node: SimNode) -> list[Event]:
        self._read_at[node.number] = self.now
        return super()._uevents(node)

    def _mounted(self, node: SimNode, name: str) -> None:
        self.tally.mounts += 1
        super()._mounted(node, name)

    def check_waits(self) -> None:
        """Invariant 20: a join blocks its node's other mounts and umounts no longer than configured, for each phase."""
        super().check_waits()
        for n, node in self.nodes.items():
            self._check_pending_recreation(node)
            event = ModelPort(node).waiting()
            idle = node.ocfs2 is not None and OCFS2 not in node.paused and not node.ocfs2_todo and not node.ocfs2_inbox
            waits = idle and not node.kernel.uevent and event is not None and event[1] is Waits.JOIN
            if waits and self.now > self._read_at[n] + self.join_seconds * 3 * len(self.nodes):
                raise InvariantViolation(f"invariant 20: on n{n} the join of {short(event[0])} waits past its deadline")

    def _check_pending_recreation(self, node: SimNode) -> None:
        """Invariant 3: recreating a node entry is not put off while a lock request waits for it."""
        for request in node.o2cb.requests.values() if node.o2cb is not None and not node.o2cb_todo else ():
            slot = node.o2cb.slots.get(request.identity.number)
            if (
                request.links_listed
                and slot is not None
                and slot.blocked
                and slot.retry_at > self.now + IDLE_RETRY_SECONDS / 2
            ):
                raise InvariantViolation(
                    f"invariant 3: on n{node.number} a lock of n{request.identity.number} waits without a retry"
                )

    def finish(self) -> None:
        for n, node in self.nodes.items():
            if node.kernel.programs:
                raise InvariantViolation(
                    f"invariant 20: on n{n} a process hangs in the kernel: {node.kernel.programs[0]}"
                )
        super().finish()
