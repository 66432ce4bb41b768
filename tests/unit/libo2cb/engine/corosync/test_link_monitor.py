"""Which states of corosync's links mean that the DLM cannot reach a member."""

from types import SimpleNamespace

from libo2cb.engine.corosync import link_monitor
from libo2cb.engine.port import ConfiguredNode, Cut, Link


def test_only_a_dlm_link_that_is_down_beside_another_that_is_up_is_a_cut():
    states = {2: (True, True), 3: (False, True), 4: (True, False), 5: (False, False)}
    cfg = SimpleNamespace(links=lambda node: [(n, f"10.0.{n}.{node}", up) for n, up in enumerate(states[node])])
    peers = [ConfiguredNode(node, f"n{node}", f"10.0.0.{node}") for node in states]
    links = link_monitor.read_links(cfg, peers)
    assert [peer.links for peer in links][1] == (Link(0, "10.0.0.3", False), Link(1, "10.0.1.3", True))
    assert link_monitor.cuts_in(links) == link_monitor.find(cfg, peers) == {Cut(3, 0, "10.0.0.3")}
