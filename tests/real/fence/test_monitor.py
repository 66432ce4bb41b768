"""The daemon's own tests of fence_dummy, while corosync still lists a node that a fence has switched off."""

import asyncio
from contextlib import closing

import pytest

from libo2cb.fence.tester import SOCKET
from ocfs2_controld.core.cluster import Fence, FencePhase
from ocfs2_controld.core.fencing import Calls, FencingState
from ocfs2_controld.core.plugin import PluginSpec
from ocfs2_controld.plugins.fence_devices import monitor
from ocfs2_controld.runtime.plugin_host import PluginSlot
from protocol.frozen import FrozenMap, replace
from protocol.group import GroupTable, ViewMember
from protocol.identity import Life
from tests.real.fence.agents import agent, device, plug
from tests.support.fence_agents import fencing
from tests.unit.ocfs2_controld.plugin_support import A, B, C, host_of, state_of

pytestmark = pytest.mark.slow

N2 = Life(2, "boot")
CALLS = {
    "own": {"fences": FrozenMap({N2: Fence(FencePhase.DONE)})},
    "of a peer": {"table": GroupTable(begun=FrozenMap({N2: ViewMember(C.node, C.pid)}))},
    "against its last boot": {"fencing": FencingState(calls=Calls(stated=frozenset({(3, 2)})))},
    "of a lost daemon": {"fencing": FencingState(calls=Calls(orphans=FrozenMap({(3, 2): 0.0})))},
}


def cluster(*members, **fields):
    state = state_of(A, B, C)
    return replace(state, engine=replace(state.engine, members=frozenset(members)), **fields)


async def distrusts_the_device(run, *states):
    """n2's outlet is off. In each state the daemon is asked to test all devices."""
    table = device("n2", agent("fence_dummy", run), status_file=plug(run / "outlet", "off"))
    host = host_of((), run, fencing=fencing(table))
    tester = monitor.FenceMonitor(PluginSlot(host, PluginSpec("test", "", bool, "")))
    await tester.start()
    for state in states:
        tester.update(state)
        reader, writer = await asyncio.open_unix_connection(run / SOCKET)
        with closing(writer):
            await reader.read()
    await tester.close()
    return any(run.rglob("*.off-while-running"))


@pytest.mark.parametrize("call", CALLS)
def test_a_device_is_not_blamed_for_a_member_that_it_has_just_fenced(tmp_path, call):
    states = cluster(1, 2, 3, **CALLS[call]), cluster(1, 2, 3), cluster(1, 3)
    assert not asyncio.run(distrusts_the_device(tmp_path, *states))


def test_it_is_blamed_if_the_node_joins_again_while_reported_off(tmp_path):
    states = cluster(1, 2, 3, **CALLS["own"]), cluster(1, 3), cluster(1, 2, 3)
    assert asyncio.run(distrusts_the_device(tmp_path, *states))


def test_it_is_blamed_if_the_node_stays_a_member(tmp_path, monkeypatch):
    monkeypatch.setattr(monitor, "AFTER_A_CALL", 0.0)
    assert asyncio.run(distrusts_the_device(tmp_path, cluster(1, 2, 3, **CALLS["own"]), cluster(1, 2, 3)))
