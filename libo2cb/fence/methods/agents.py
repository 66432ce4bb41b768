"""Fencing by ClusterLabs fence agents, as the tables [[fencing.device]] describe them."""

from functools import cached_property

from libo2cb.fence import levels
from libo2cb.fence.devices import device_for
from libo2cb.fence.method import FenceMethod, Target
from libo2cb.fence.runner import FenceResult
from libo2cb.fence.tester import FenceTester
from libo2cb.status.schema import FenceTest


class AgentsMethod(FenceMethod):
    """Hands each call to the node's devices; devices/ says what each kind does with it."""

    def fence(self, target: Target) -> FenceResult:
        """Try the node's levels in order."""
        return levels.fence(self.fencing, target.name, self.context)

    @cached_property
    def _tester(self) -> FenceTester:
        return FenceTester(self.fencing, self.context)

    def test(self, node: str) -> list[FenceTest]:
        """One result for each device of the node."""
        return self._tester.test(node, runs=node in self.context.members)

    def unfence(self) -> list[str]:
        """Switch on those of this node's devices that cut it off from the storage."""
        done = []
        for table in self.fencing.devices_of(self.context.local):
            device = device_for(table, self.fencing, self.context)
            if device.unfences:
                device.unfence()
                done.append(f"{device.agent.name}: {self.context.local} is on")
        return done

    def check_ready(self) -> None:
        """Ask those of this node's devices that need something here."""
        for table in self.fencing.devices_of(self.context.local):
            if table.is_sbd:
                device_for(table, self.fencing, self.context).check_ready()
