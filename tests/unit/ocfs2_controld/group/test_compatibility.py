"""Extended nodes beside outdated daemons. tests/real/corosync/test_extended_nodes.py runs the outdated releases."""

from dataclasses import replace

import pytest

from libo2cb.engine.port import ConfiguredNode
from ocfs2_controld.core.cluster import Engine
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.drivers.dlm.driver import DLM
from ocfs2_controld.drivers.links.driver import LINKS
from ocfs2_controld.group import views
from ocfs2_controld.group.compatibility import Incompatible, find_incompatible, own_blocks
from protocol.frozen import EMPTY, FrozenMap
from protocol.group import NO_START, Claim, GroupTable, Inside, Statement, View, ViewMember
from protocol.handshake import standard
from protocol.identity import Life, NodeIdentity, Ring
from tests.support.settings import settings_for

PORT = 7777
FIXED = standard(PORT, dlm="tcp").blocks()
N1, N2 = (ConfiguredNode(n, f"n{n}", f"10.0.0.{n}") for n in (1, 2))
EXTENDED = {
    "nodeid 255": ConfiguredNode(255, "n3", "10.0.0.3"),
    "the IPv6 address fd00::3": ConfiguredNode(3, "n3", "fd00::3"),
    "dlm_addr 10.1.0.3": ConfiguredNode(3, "n3", "10.1.0.3", ring_address="10.0.0.3"),
}
LARGE = EXTENDED["nodeid 255"]
MOUNTED = FrozenMap({"F": Claim(Inside.MEMBER, True, NO_START)})


def state_of(local, *nodes, driver=DLM):
    settings = settings_for(f"boot{local.number}", "run", 100, driver, blocks=FIXED)
    return State(settings, Engine(up=True, local=local.number, nodes=nodes), kernel_read=True)


def view_of(*nodes):
    return View(Ring(8, 1), tuple(ViewMember(node.number, 100) for node in nodes))


def statement(node, nodes, *, outdated=False, **fields):
    state = state_of(node, *nodes)
    blocks = FIXED if outdated else own_blocks(state, state.identity)
    life = Life(node.number, f"boot{node.number}")
    return replace(
        Statement(view_of(*nodes), life, "run", "1", state.identity, blocks, (), None, EMPTY, (), doubt=False), **fields
    )


def test_without_extended_nodes_or_with_another_driver_no_block_is_added():
    for state in (state_of(N1, N1, ConfiguredNode(254, "n", "10.0.0.9")), state_of(LARGE, N1, LARGE, driver=LINKS)):
        assert own_blocks(state, state.identity) == FIXED


def test_a_node_is_not_extended_while_its_mounts_keep_it_at_its_ring_address():
    node = EXTENDED["dlm_addr 10.1.0.3"]
    pinned = own_blocks(state_of(node, N1, node), NodeIdentity(3, node.ring_address, PORT, "n3"))
    assert standard(PORT).compare_nodes(pinned, FIXED, "n3", "n1") is None


@pytest.mark.parametrize("feature", EXTENDED)
@pytest.mark.parametrize("table", [None, GroupTable()])
def test_an_outdated_node_without_mounts_gives_way_whoever_came_first(feature, table):
    nodes = (N1, N2, EXTENDED[feature])
    statements = [statement(node, nodes) for node in nodes]
    assert find_incompatible(statements, PORT) == Incompatible()
    found = find_incompatible([statement(N1, nodes, outdated=True, table=table), *statements[1:]], PORT)
    assert (list(found.refused), list(found.outdated)) == ([], [1])
    assert f"which has {feature}; give n1 the same corosync.conf" in found.outdated[1]
    assert standard(PORT).compare_nodes(FIXED, statements[2].blocks, "n1", "n3"), "and it completes no change itself"


def test_an_outdated_node_with_mounts_stays_and_can_be_updated_while_the_extended_node_has_no_daemon():
    nodes = (N1, N2, LARGE)
    statements = [statement(N1, nodes), statement(N2, nodes, outdated=True, claims=MOUNTED), statement(LARGE, nodes)]
    found = find_incompatible(statements, PORT)
    assert (list(found.refused), list(found.outdated)) == ([255], [])
    assert find_incompatible(statements[:2], PORT) == Incompatible()


def test_other_differences_are_still_refused_among_extended_nodes():
    nodes = (N1, LARGE)
    other_port = statement(LARGE, nodes).blocks.replace(b"tcp 7777", b"tcp 7000")
    found = find_incompatible([statement(N1, nodes), statement(LARGE, nodes, blocks=other_port)], PORT)
    assert "lock manager" in found.refused[255]


def test_the_others_complete_a_change_without_the_older_daemon_and_evict_its_node():
    nodes = (N1, LARGE)
    state, both = state_of(LARGE, *nodes), view_of(*nodes)
    state.channel = replace(state.channel, ring=both.ring, members=both.members)
    state.engine = replace(state.engine, detection=22.0)
    step = Step(state, 0.0)
    views.handle_statement(step, both.members[0], statement(N1, nodes, outdated=True, table=GroupTable()))
    views.handle_statement(step, both.members[1], statement(LARGE, nodes))
    views.send_statement(step)
    (second,) = step.messages
    assert (second.view, second.configured) == (view_of(LARGE), (1, 255))
    views.handle_statement(step, both.members[1], second)
    assert step.state.complete
    assert list(step.state.evictions) == [1]
    assert step.state.evictions[1].due > state.engine.detection, "the request could reach its next boot"
    assert [life.node for life in step.state.table.unseen] == [1], "a first mount fences it"
