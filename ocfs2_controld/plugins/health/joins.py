"""Tests the DLM's port before a lockspace is joined.

A join that cannot reach a member hangs in the kernel for good, and freezes the lockspace on the other nodes too. So the
controller holds each join back until the port has been probed in both directions. Only a port that is known to be
blocked refuses the join; if the test cannot tell in time, the join goes ahead. A direction that fresh probes
show to be open is not probed again.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from ocfs2_controld.core.state import State
from ocfs2_controld.plugins.health.messages import about_network
from ocfs2_controld.plugins.health.ports import PortTester
from ocfs2_controld.plugins.health.problems import PortProbe, Reach
from ocfs2_controld.plugins.health.sample import Endpoints
from protocol.health import Joining, Kind, Message, Problem

ANNOUNCED_SECONDS: Final = 15.0
"""For how long a node that has announced a join counts as a member before it shows up in the group."""


def members(state: State, lockspace: str) -> set[int]:
    """The other nodes whose DLM is listening because of this lockspace."""
    group = state.group(lockspace)
    nodes = {life.node for life in (*group.members, *group.queue, group.joiner) if life is not None}
    return (nodes & state.engine.members) - {life.node for life in group.lost} - {state.engine.local}


def is_current(state: State, endpoints: Endpoints, node: int) -> bool:
    """Whether the kernel has the configured address of a node. If not, a join waits until it has."""
    configured = state.engine.node(node)
    return configured is not None and configured.address == endpoints.addresses.get(node)


class JoinTester:
    """Tests this node's joins, one at a time as the kernel makes them.

    When all nodes mount at the same moment, none is a member yet. Each therefore announces its join, and also tests
    those whose announcement corosync has delivered before its own.

    Args:
        ports: makes the probes.
        send: multicasts a message.
        state: gives the controller's present state.
        reaches_us: whether fresh probes of a peer show this node's port open.
    """

    def __init__(
        self,
        ports: PortTester,
        send: Callable[[Message], None],
        state: Callable[[], State],
        reaches_us: Callable[[int], bool],
    ) -> None:
        self._ports, self._send, self._state, self._reaches_us = ports, send, state, reaches_us
        self._announced: dict[int, tuple[str, float]] = {}
        self._own: tuple[str, asyncio.Future[set[int]]] | None = None

    def announced(self, node: int, lockspace: str) -> None:
        """Note that a node has announced its join. If that is this node, its test learns who came before it."""
        now = asyncio.get_running_loop().time()
        if node != self._state().engine.local:
            self._announced[node] = lockspace, now + ANNOUNCED_SECONDS
        elif self._own and self._own[0] == lockspace and not self._own[1].done():
            self._own[1].set_result(
                {n for n, (of, until) in self._announced.items() if of == lockspace and now < until}
            )

    def update(self, state: State) -> None:
        """Forget the announcements of nodes that have joined: they may leave again, and then stop listening."""
        for node in [node for node, (lockspace, _) in self._announced.items() if node in members(state, lockspace)]:
            del self._announced[node]

    def skip(self, lockspace: str) -> bool:
        """Announce a join and return True, if the port is known to be open to and from every other node."""
        engine = self._state().engine
        if not all(self._ports.has_reached(n) and self._reaches_us(n) for n in engine.members - {engine.local}):
            return False
        self._send(Joining(lockspace))
        return True

    async def test(self, lockspace: str, endpoints: Endpoints, answering: set[int]) -> tuple[str, str]:
        """Probe the port, and return why the join would hang and what to do.

        Both are empty if it would not. The caller limits the time.

        Args:
            lockspace: the one to join.
            endpoints: the kernel's.
            answering: the nodes whose daemon can be asked to probe this one.
        """
        self._own = own = lockspace, asyncio.get_running_loop().create_future()
        self._send(Joining(lockspace))
        peers = await own[1] | members(self._state(), lockspace)
        local = self._state().engine.local
        unknown = (n for n in peers if not self._ports.has_reached(n) and is_current(self._state(), endpoints, n))
        probes = [self._outward(endpoints, local, peer) for peer in unknown]
        probes += [self._inward(local, peer) for peer in peers & answering if not self._reaches_us(peer)]
        tasks = [asyncio.create_task(probe) for probe in probes]
        try:
            for task in asyncio.as_completed(tasks):
                source, target, probe = await task
                if probe.reach is Reach.BLOCKED and {source, target} & members(self._state(), lockspace):
                    address = endpoints.addresses.get(target, "")
                    problem = Problem(Kind.PORT_BLOCKED, (lockspace,), target, address, endpoints.port, probe.error)
                    what, why, do = about_network(problem, source, self._state().engine)
                    return f"{what}: {why}", do
        finally:
            for each in tasks:
                each.cancel()
        return "", ""

    async def _outward(self, endpoints: Endpoints, local: int, peer: int) -> tuple[int, int, PortProbe]:
        return local, peer, await self._ports.probe(endpoints, local, peer)

    async def _inward(self, local: int, peer: int) -> tuple[int, int, PortProbe]:
        return peer, local, PortProbe(Reach.BLOCKED if await self._ports.ask_for_probe(peer) else Reach.OPEN)
