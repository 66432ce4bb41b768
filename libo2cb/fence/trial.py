"""The test that fences nobody: `monitor`, then `status`, of each device."""

import json
import time
from collections.abc import Hashable
from typing import Final

from libo2cb.config import Fencing
from libo2cb.config.fencing import FenceDevice
from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.secret_file import DeviceTrouble
from libo2cb.status.schema import FenceTest, utc_text

SOCKET: Final = "fence.sock"
"""In the run directory. A connection has ocfs2_controld test anew; it is closed when that is done."""


class FenceTester:
    """Tests the devices of one node after another.

    Args:
        fencing: the configuration.
    """

    def __init__(self, fencing: Fencing) -> None:
        self._fencing = fencing
        self._aims: dict[Hashable, str] = {}

    def test(self, node: str, *, runs: bool) -> list[FenceTest]:
        """A result for each device of a node. Blocks.

        Args:
            node: its name.
            runs: whether it is known to be on.
        """
        found = []
        for device in self._fencing.devices_of(node):
            try:
                found.append(_result(node, device.agent, self._ask(device, runs=runs)))
            except DeviceTrouble as trouble:
                found.append(_result(node, device.agent, str(trouble), trouble.do))
        do = f"write a [[fencing.device]] with node = {json.dumps(node, ensure_ascii=False)} in controld.toml"
        return found or [_result(node, "", f"{node} has no fence device", do)]

    def _ask(self, device: FenceDevice, *, runs: bool) -> str:
        node, agent = device.node, FenceAgent(device, self._fencing.timeout)
        agent.check_options()
        agent.monitor()
        status = agent.status()
        if not status:
            return f"{agent.name} answers, and has no status to tell of {node}"
        # B's table is a copy of A's, or names an empty plug. A fence of B would succeed while B writes on.
        correct = f"correct ip or plug in the options for {node} in controld.toml"
        if (other := self._aims.setdefault(agent.aim, node)).casefold() != node.casefold():
            raise DeviceTrouble(f"{agent.name} would switch the same thing for {node} as for {other}", correct)
        if runs and status == "off":
            do = f"on {node}: ocfs2_hb_ctl --unfence" if agent.unfences else correct
            raise DeviceTrouble(f"{agent.name} says that {node} is off, but it runs: a fence would not stop it", do)
        return f"{agent.name} answers: {node} is {status}"


def _result(node: str, agent: str, text: str, do: str = "") -> FenceTest:
    if "controld.toml" in do:
        do += " (the daemons read it at start: ocfs2_hb_ctl --replace)"
    then = f"{do}; then: ocfs2_hb_ctl --fence-test" if do else None
    return FenceTest(node=node, agent=agent, ok=not do, text=text, do=then, at=utc_text(time.time()))
