"""The plugin on two nodes of the sandbox's engine, with real SYN probes on the loopback network.

A directory replaces each kernel, and a listening socket its DLM. A port where nothing listens answers with a reset,
like a firewall that rejects.
"""

import asyncio
import os
import socket
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from types import SimpleNamespace

import pytest

from libo2cb.engine.port import ChannelMember, ConfiguredNode
from libo2cb.kernel.network import syn_probe
from ocfs2_controld.core.events import PortTested
from ocfs2_controld.core.filesystem import Local
from ocfs2_controld.drivers.dlm.driver import DLM
from ocfs2_controld.drivers.dlm.state import WaitingJoin, update
from ocfs2_controld.plugins.health import monitor, ports
from ocfs2_controld.plugins.health.kernel import KernelReader
from ocfs2_controld.plugins.health.plugin import KernelHealth
from protocol.frozen import FrozenMap
from protocol.health import Kind, Problem
from tests.engine.hubs import running_hub
from tests.support.waiting import eventually
from tests.unit import samples
from tests.unit.ocfs2_controld.plugin_support import context_on, state_of

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.geteuid() != 0, reason="a raw socket needs root")]


class DirectoryKernel(KernelReader):
    def open(self):
        """There is no log, and no uevents."""


class Node:
    def __init__(self, hub, number, port):
        self.number, self.posted, self.root = number, [], hub.home / f"kernel{number}"
        self.dlm = socket.socket()
        self.dlm.bind((f"127.0.0.{number}", port))
        self.port = self.dlm.getsockname()[1]
        self.write("sys/kernel/config/dlm/cluster", tcp_port=self.port, protocol=0)
        for node in (1, 2):
            self.write(f"sys/kernel/config/dlm/cluster/comms/{node}", addr_list=f"AF_INET\t127.0.0.{node}")
        self.context = context_on(hub, number, hub.home)
        self.context.post = self.posted.append
        self.plugin = KernelHealth(self.context, DirectoryKernel(self.root))

    def write(self, directory, **files):
        (self.root / directory).mkdir(parents=True, exist_ok=True)
        for name, value in files.items():
            (self.root / directory / name).write_text(f"{value}\n")

    def has(self, *members, joining=False, configured="127.0.0."):
        state = state_of(ChannelMember(self.number, os.getpid()), vm=members)
        nodes = tuple(ConfiguredNode(n, f"n{n}", f"{configured}{n}") for n in (1, 2))
        state.engine = replace(state.engine, nodes=nodes, members=frozenset({1, 2}))
        if self.number in members:
            state.locals = FrozenMap({"vm": Local(region=True, running=True, links=FrozenMap(dict.fromkeys(members)))})
        state.settings = replace(state.settings, driver=DLM)
        update(state, tests_port=True, join=WaitingJoin("vm", 1.0) if joining else None)
        self.plugin.update(state)

    async def tested(self):
        return await eventually(lambda: next((event for event in self.posted if isinstance(event, PortTested)), None))

    def problems(self):
        return self.plugin.extend_report(samples.ocfs2()).kernel_problems


@asynccontextmanager
async def two_nodes():
    async with running_hub(2) as hub, AsyncExitStack() as stack:
        one = Node(hub, 1, 0)
        two = Node(hub, 2, one.port)
        for node in (one, two):
            stack.callback(node.dlm.close)
            stack.push_async_callback(node.plugin.close)
            stack.push_async_callback(node.context.close)
            await node.plugin.start()
            node.has()
        await eventually(lambda: len(one.plugin._daemons) == len(two.plugin._daemons) == 2)
        yield SimpleNamespace(one=one, two=two)
        assert [node.context.failure() for node in (one, two)] == [None, None]


@pytest.fixture(autouse=True)
def _quick(monkeypatch):
    monkeypatch.setattr(syn_probe, "PAUSE", 0.02)
    for name in ("INTERVAL", "REPLAY_INTERVAL", "MAX_DELAY", "PROBE_INTERVAL"):
        monkeypatch.setattr(monitor, name, 0.05)
    monkeypatch.setattr("ocfs2_controld.plugins.health.plugin.TEST_SHARE", 100)


@pytest.mark.parametrize(
    ("listening", "why"),
    [((1, 2), ""), ((2,), "the DLM on n2 cannot reach n1"), ((1,), "the DLM on n1 cannot reach n2")],
)
@pytest.mark.parametrize("together", [False, True], ids=["after a member", "at the same time"])
def test_a_join_is_refused_if_the_port_is_blocked_in_either_direction(listening, why, together):
    async def play():
        async with two_nodes() as it:
            for node in (it.one, it.two):
                if node.number in listening:
                    node.dlm.listen()
            if together:
                it.one.has(joining=True)
                assert await it.one.tested() == PortTested("vm")
                it.two.has(joining=True)
                await eventually(lambda: 2 in it.one.plugin._joins._announced)
            it.one.has(1)
            it.two.has(1, joining=True)
            result = await it.two.tested()
            assert result.why.partition(" at ")[0] == why
            assert bool(result.do) == bool(why)
            for node in (it.one, it.two):
                if node.number in listening:  # the probes have made no connection
                    node.dlm.setblocking(False)
                    with pytest.raises(BlockingIOError):
                        node.dlm.accept()

    asyncio.run(play())


def test_both_nodes_report_a_blocked_port_at_the_kernels_address_until_it_is_open_again():
    async def play():
        async with two_nodes() as it:
            it.one.dlm.listen()
            for node in (it.one, it.two):
                node.has(1, 2, configured="127.0.1.")
            for node in (it.one, it.two):
                [problem] = await eventually(node.problems)
                assert (problem.kind, problem.node, problem.peer) == ("port_blocked", "n1", "n2")
                assert problem.why == "the kernel still uses 127.0.0.2, while the cluster now has 127.0.1.2 for n2"
            it.two.dlm.listen()
            await eventually(lambda: not it.one.problems() and not it.two.problems())

    asyncio.run(play())


@pytest.mark.parametrize(
    ("listening", "why"),
    [((1, 2), ""), ((2,), "the DLM on n2 cannot reach n1"), ((1,), "the DLM on n1 cannot reach n2")],
)
def test_a_join_is_not_tested_while_the_regular_probes_find_the_port_open_in_both_directions(
    listening, why, monkeypatch
):
    monkeypatch.setattr(ports, "FRESH_SECONDS", 600)

    async def play():
        async with two_nodes() as it:
            for node in (it.one, it.two):
                if node.number in listening:
                    node.dlm.listen()
                node.has(1, 2)
            await eventually(it.two.problems if why else lambda: it.two.plugin._ports.has_reached(1))
            tests, test = [], it.two.plugin._joins.test
            it.two.plugin._joins.test = lambda *arguments: tests.append(arguments) or test(*arguments)
            it.two.has(1, 2, joining=True)
            assert (await it.two.tested()).why.partition(" at ")[0] == why
            assert len(tests) == bool(why)
            await eventually(lambda: why or 2 in it.one.plugin._joins._announced)

    asyncio.run(play())


def test_a_node_tells_the_others_while_it_drops_its_caches(monkeypatch):
    async def play():
        async with two_nodes() as it:
            heard = []
            for node in (it.one, it.two):
                monkeypatch.setattr(node.plugin._relief, "peer_is_dropping", lambda n=node.number: heard.append(n))
            it.one.has(1, 2)
            it.one.plugin._relief._dropping = asyncio.Future()
            it.one.plugin._sampled((Problem(Kind.RECOVERY_LAST_STEP, ("vm",), seconds=4),), [])
            await eventually(lambda: heard)
            assert set(heard) == {2}

    asyncio.run(play())
