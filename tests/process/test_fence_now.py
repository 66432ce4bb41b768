"""`ocfs2_ctl fence now` against real daemons."""

import sys

import pytest

from libo2cb.sandbox.homes import NodeSettings

pytestmark = pytest.mark.process


def fence_now(node, *arguments):
    tool = node.lab.run(node, [sys.executable, "-m", "libo2cb.ctl", "fence", "now", *arguments], {})
    return tool.wait(), tool.printed()


def test_a_healthy_member_is_fenced_and_recovered(up):
    lab = up(3, NodeSettings(driver="dlm"))
    n1, n2, n3, vm = lab["n1"], lab["n2"], lab["n3"], lab.volume("vm")
    for node in (n1, n3):
        node.mount(vm, "/vm")
    for arguments, why in [
        (("n3",), "stdin is not a terminal"),
        (("n2", "--yes-i-am-sure"), "n2 is this node"),
        (("2", "--yes-i-am-sure"), "n2 is this node"),
        (("9", "--yes-i-am-sure"), "there is no node named 9"),
    ]:
        code, output = fence_now(n2, *arguments)
        assert code
        assert why in output
    assert n3.lives("ocfs2_controld")

    code, output = fence_now(n2, "n3", "--yes-i-am-sure")
    assert code == 0, output
    assert "n3 is fenced" in output
    assert not n3.lives("ocfs2_controld")
    n1.group(vm, members=["n1"], links=[1])
