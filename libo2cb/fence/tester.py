"""The test of fence devices, which fences nobody."""

import json
import time
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from libo2cb.config import Fencing
from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.devices import device_for
from libo2cb.fence.devices.base import Caveat, Device
from libo2cb.fence.method import FenceContext
from libo2cb.fence.secret_file import DeviceError
from libo2cb.status.reason import remedy_code
from libo2cb.status.schema import FenceTest, utc_text

SOCKET: Final = "fence.sock"
"""In the run directory. A connection makes ocfs2_controld test again, and is closed when that is done."""


class FenceTester:
    """Tests the devices of one node after another.

    The shared disks are asked once for all nodes, and again when a node is tested for the second time.

    Args:
        context: the cluster.
    """

    def __init__(self, fencing: Fencing, context: FenceContext | None = None) -> None:
        self._fencing = fencing
        self._context = context or FenceContext()
        # Without a nodelist, a node is compared with those that were tested before it.
        self._nodes = dict.fromkeys(node.name for node in self._context.nodes)
        self._tested: set[str] = set()
        self._shared: dict[object, object] = {}

    def test(self, node: str, *, runs: bool) -> list[FenceTest]:
        """A result for each device of a node. Blocks.

        Args:
            runs: whether it is known to be running.
        """
        found = []
        self._nodes[node] = None
        if node in self._tested:
            self._tested, self._shared = set(), {}
        self._tested.add(node)
        tables = self._fencing.devices_of(node)
        if node in self._context.diskless and not (tables := [table for table in tables if not table.is_sbd]):
            what = f"{node} has no shared disk, and no device can fence it: while it is off, a first mount"
            return [outcome(node, "", Caveat(f"{what} may need ocfs2_ctl fence ack"))]
        for table in tables:
            try:
                device = device_for(table, self._fencing, self._context)
                device.shared_tests = self._shared
                device.agent.check_options()
                check_outlet(device, self._nodes)
                found.append(outcome(node, table.agent, device.test(runs=runs)))
            except DeviceError as trouble:
                found.append(outcome(node, table.agent, str(trouble), trouble.do))
        do = f"write a [[fencing.device]] with node = {json.dumps(node, ensure_ascii=False)} in controld.toml"
        return found or [outcome(node, "", f"{node} has no fence device", do)]


def check_outlet(device: Device, nodes: Iterable[str]) -> None:
    """Refuse a device that would also switch another node, this one included. We cannot know which table is right.

    Raises:
        DeviceError: another node's device has the same controller and plug.
    """
    agent, fencing = device.agent, device.fencing
    if not agent.metadata.given or "status" not in agent.metadata.actions or "heuristics" in agent.kind:
        return  # it switches nothing, or we cannot tell what
    for other in nodes:
        if other.casefold() == agent.node.casefold():
            continue
        for table in fencing.devices_of(other):
            shared = False
            with suppress(DeviceError):  # the test of that node reports it
                shared = FenceAgent(table, fencing.timeout).outlet.overlaps(agent.outlet)
            if shared:
                why = f"{agent.name} would switch the same outlet for {agent.node} as for {other}"
                raise DeviceError(why, f"give {agent.node} and {other} each its own ip or plug in controld.toml")


def outcome(node: str, agent: str, text: str, do: str = "") -> FenceTest:
    """The result of one test, which has failed if there is something to do."""
    remedy, at = remedy_code(do) if do else None, utc_text(time.time())
    if "controld.toml" in do:
        do += " (the daemons read it at start: ocfs2_ctl replace)"
    then = f"{do}; then: ocfs2_ctl fence test" if do else None
    caveat = isinstance(text, Caveat)
    return FenceTest(node=node, agent=agent, ok=not do, text=text, caveat=caveat, do=then, remedy=remedy, at=at)
