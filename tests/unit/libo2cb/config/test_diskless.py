"""What node.diskless means for the rest of the configuration, and for the other nodes' tests of its devices."""

import pytest

from libo2cb.config import ConfigError, parse
from libo2cb.fence.method import FenceContext
from libo2cb.fence.tester import FenceTester
from libo2cb.peer_check import settings
from ocfs2_controld.plugins.registry import PLUGINS

HEAD = '[engine]\nkind = "corosync"\n[kernel]\ndriver = "dlm"\n'
DISKLESS = "[node]\ndiskless = true\n"
SBD = '[fencing]\nkind = "agents"\n[[fencing.device]]\nagent = "fence_sbd"\noptions = { devices = "/dev/none" }\n'
ONLY_N2 = '[fencing]\nkind = "agents"\n[[fencing.device]]\nnode = "n2"\nagent = "fence_ipmilan"\n'


def plugins(text):
    return {plugin.name for plugin in PLUGINS if plugin.enabled(parse(text))}


def test_a_copy_of_the_other_nodes_file_asks_no_device():
    assert plugins(HEAD + SBD + DISKLESS) == plugins(HEAD) != plugins(HEAD + SBD)
    assert "fencing.kind" not in settings(parse(HEAD + SBD + DISKLESS), (), two_node=False)


@pytest.mark.parametrize("head", [HEAD.replace("dlm", "classic"), HEAD.replace('"corosync"', '"o2cb"\nvolume = "/v"')])
def test_it_is_refused_where_it_could_not_keep_the_node_from_the_disk(head):
    with pytest.raises(ConfigError, match=r"node\.diskless: .*remove this key"):
        parse(head + DISKLESS)


@pytest.mark.parametrize("fencing", [SBD, ONLY_N2])
def test_a_node_that_no_device_can_fence_passes_with_a_caveat_only_if_it_is_declared(fencing):
    def test(*diskless):
        return FenceTester(parse(HEAD + fencing).fencing, FenceContext(diskless=frozenset(diskless))).test(
            "n1", runs=True
        )

    assert [(it.ok, it.caveat, "fence ack" in it.text) for it in test("n1")] == [(True, True, True)]
    assert [it.ok for it in test()] == [False]
