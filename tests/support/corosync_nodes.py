"""Helpers for tests of the daemons on real corosync."""

import re
import sys
from contextlib import contextmanager

from libo2cb.status.facts import Facts
from libo2cb.status.finding import Finding
from libo2cb.status.verdict import findings
from tests.process.node import Node
from tests.real.corosync import cluster
from tests.real.corosync.lab import RealLab, Settings
from tests.real.corosync.rings import SWITCH
from tests.real.fence.agents import agent, device, plug
from tests.support.reports import mentions
from tests.support.waiting import until

TWO = Settings(fencing="manual", grace=300.0, join_delay=300.0, corosync=cluster.Settings(two_node=True, token=2000))


@contextmanager
def fenced_by_dummy(directory, keys="", of_device="", *, wired=False):
    """A lab with each node's fence_dummy plug at DIRECTORY/NAME/plug. A wired plug powers its node off."""
    with RealLab.of(2, TWO, daemons=False) as lab:
        table = f'kind = "agents"\n{keys}\n'
        for name in lab.nodes:
            (directory / name).mkdir()
            file = plug(directory / name / "plug")
            wire = f"grep -q on {file} || {sys.executable} -m {SWITCH} --home {lab.sandbox.root} kill {name} || exit 1"
            program = agent("fence_dummy", directory / name, wire if wired else "")
            table += device(name, program, of_device, status_file=file)
        for node in lab.nodes.values():
            text = node.home.config.read_text().replace('driver = "sandbox"', 'driver = "dlm"')
            text = re.sub(r"(?m)^join = .*\n", "", text).replace("[timeouts]", "[timeouts]\njoin = 120")
            node.home.config.write_text(text.replace('kind = "manual"', table))
        lab.start_daemons(*lab.nodes)
        yield lab


def typed(node, *words, code=0):
    tool = node.tool("hb_ctl", *words)
    assert tool.wait() == code, tool.printed()
    return tool.printed()


def finding(node: Node, words: str) -> Finding:
    """Wait for the status finding that contains these words."""

    def found() -> Finding | None:
        return next((it for it in findings(Facts(node.o2cb(), node.ocfs2())) if mentions(it, words)), None)

    return until(f"status of {node.name} says {words}", found)
