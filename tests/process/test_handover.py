"""Real daemons on the sandbox: what survives `kill -9` of all of them."""

import pytest

from libo2cb.sandbox.homes import NodeSettings
from ocfs2_controld.runtime.handover_file import FILE
from tests.process.lab import OCFS2, Lab

pytestmark = pytest.mark.process


def restart(*nodes):
    for node in nodes:
        node.kill(OCFS2)
    for node in nodes:
        node.start(OCFS2)


def handed_over(node, text):
    node.until_ocfs2("the handover is written", lambda _: text in (node.home.run / FILE).read_text())


@pytest.mark.long
def test_a_removed_node_keeps_its_name_and_its_fence_is_remembered():
    with Lab.up(3, NodeSettings(driver="dlm", fencing="manual")) as lab:
        n1, n2, volume = lab["n1"], lab["n2"], lab.volume("vm")
        for node in lab.nodes.values():
            node.mount(volume, "/vm")
        lab.power_off("n3")
        for node in (n1, n2):
            handed_over(node, '"inheritance":[[[3,')
        lab.hub("remove", node="n3")
        restart(n1, n2)
        n1.until_ocfs2("both are members", lambda r: r.groups and len(r.groups[0].members) == 2)
        (group,) = n1.ocfs2().groups
        assert (group.state, [(lost.name, lost.fenced) for lost in group.lost]) == ("stopped", [("n3", False)])
        n1.fenced("n3")
        n1.group(volume)
