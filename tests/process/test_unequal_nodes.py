"""Real daemons beside a lowest node that has no fence method, and is then declared to have no shared disk."""

import re
import sys

import pytest

from libo2cb.sandbox.homes import NodeSettings
from tests.process.lab import OCFS2, until

pytestmark = pytest.mark.process


def ctl(node, *arguments):
    tool = node.lab.run(node, [sys.executable, "-m", "libo2cb.ctl", *arguments], {})
    return tool.wait(), tool.printed()


def reconfigure(node, edit):
    node.home.config.write_text(edit(node.home.config.read_text()))
    node.kill(OCFS2)
    node.start(OCFS2)
    node.ready()


def test_it_is_named_until_it_is_declared_and_never_holds_a_fence_up(up):
    lab = up(3, NodeSettings(driver="dlm"))
    n1, n2, n3, vm = lab["n1"], lab["n2"], lab["n3"], lab.volume("vm")
    reconfigure(n1, lambda text: re.sub(r"(?ms)^\[fencing\].*?(?=^\[[a-z]|\Z)", '[fencing]\nkind = "manual"\n', text))
    for node in (n2, n3):
        node.mount(vm, "/vm")
    code, said = ctl(n2, "status", "--strict")
    assert (code, "n1 cannot fence" in said, ctl(n2, "status")[0]) == (1, True, 0)

    lab.hub("cut", groups=[["n1", "n2"], ["n3"]])
    n2.group(vm, members=["n2"], lost=[])
    lab.hub("heal")
    lab.power_on("n3")

    reconfigure(n1, lambda text: f"{text}\n[node]\ndiskless = true\n")
    for node in (n1, n2):
        until(f"{node.name} is content", lambda node=node: not ctl(node, "status", "--strict")[0])
    assert not ctl(n1, "ok-to-stop")[0]
    assert "fences nobody" in ctl(n1, "fence", "now", "n3", "--yes-i-am-sure")[1]
