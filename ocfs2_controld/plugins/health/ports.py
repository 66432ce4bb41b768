"""Probes the DLM's TCP port on other nodes: while they share a lockspace with this one, and before a join.

A port that does not answer may be behind a firewall, or its node may have failed a moment ago. corosync tells the two
apart: it delivers a message only while its token passes every member. So a port counts as blocked only if it does not
answer both before and after a message of ours has come back.
"""

import asyncio
import time
from collections.abc import Callable, Collection
from contextlib import closing
from errno import EADDRNOTAVAIL, EHOSTUNREACH, ENETUNREACH
from itertools import count
from typing import Final

from libo2cb.engine.port import ChannelMember
from libo2cb.kernel.network.syn_probe import SynProbe
from libo2cb.wording import os_error_text
from ocfs2_controld.plugins.health.problems import PortProbe, Reach
from ocfs2_controld.plugins.health.sample import Endpoints
from protocol.health import Message, Ping, Probed, ProbeMe

TRIES: Final = 4
"""The SYNs in each of a probe's two rounds, half a second apart."""
PING_SECONDS: Final = 4.0
FRESH_SECONDS: Final = 4.0
"""For how long a probe that found a port open spares a join its own. This exceeds the monitor's interval."""
_NO_WAY: Final = frozenset({EADDRNOTAVAIL, EHOSTUNREACH, ENETUNREACH})
"""The errors which show that this node cannot send to a peer. Others, such as a lack of descriptors, show nothing."""


class PortTester:
    """Probes ports, and exchanges the messages for that.

    Args:
        send: multicasts a message to the plugin on all nodes, this one included.
    """

    def __init__(self, send: Callable[[Message], None]) -> None:
        self._send = send
        self._serials = count(1)
        self._pings: dict[int, asyncio.Event] = {}
        self._answers: dict[tuple[int, int], asyncio.Future[bool]] = {}
        self._reached: dict[int, float] = {}
        self._reached_by: dict[int, float] = {}

    def has_reached(self, peer: int) -> bool:
        """Whether a fresh probe has found a node's port open."""
        return time.monotonic() < self._reached.get(peer, 0.0)

    def was_reached_by(self, peer: int) -> bool:
        """Whether a node has just answered that it does not find this one's port blocked."""
        return time.monotonic() < self._reached_by.get(peer, 0.0)

    def ping_delivered(self, serial: int) -> None:
        """Note that corosync has delivered a Ping of this daemon."""
        if serial in self._pings:
            self._pings[serial].set()

    def answered(self, node: int, answer: Probed) -> None:
        """Note the result of another node's probe of this one."""
        waiting = self._answers.get((answer.serial, node))
        if waiting and not waiting.done():
            waiting.set_result(answer.blocked)
            self._reached_by[node] = 0.0 if answer.blocked else time.monotonic() + FRESH_SECONDS

    def members_left(self, members: Collection[ChannelMember]) -> None:
        """Stop waiting for answers from daemons that have left, and forget the probes to and from their nodes."""
        for serial, node in self._answers:
            if any(member.node == node for member in members):
                self.answered(node, Probed(0, serial, blocked=False))
        for member in members:
            self._reached[member.node] = self._reached_by[member.node] = 0.0

    async def ping(self) -> bool:
        """Whether corosync delivers a message now. All messages that were sent before it have then been delivered."""
        serial = next(self._serials)
        self._pings[serial] = asyncio.Event()
        self._send(Ping(serial))
        try:
            async with asyncio.timeout(PING_SECONDS):  # wait_for of Python 3.11 can lose a cancellation
                return await self._pings[serial].wait()
        except TimeoutError:
            return False
        finally:
            del self._pings[serial]

    async def probe(self, endpoints: Endpoints, local: int, peer: int) -> PortProbe:
        """Probe a node whose DLM should be listening. What cannot be probed counts as open."""
        here, there = endpoints.addresses.get(local), endpoints.addresses.get(peer)
        if not (here and there):
            return PortProbe(Reach.OPEN)
        try:
            with closing(SynProbe(here, there, endpoints.port)) as probe:
                if await probe.send(TRIES, listening=True):
                    self._reached[peer] = time.monotonic() + FRESH_SECONDS
                    return PortProbe(Reach.OPEN)
                self._reached[peer] = 0.0
                delivers = await self.ping()
                if await probe.send(TRIES, listening=True):
                    return PortProbe(Reach.OPEN)
                return PortProbe(Reach.BLOCKED if delivers else Reach.SILENT)
        except OSError as error:
            return PortProbe(Reach.BLOCKED, os_error_text(error)) if error.errno in _NO_WAY else PortProbe(Reach.OPEN)

    async def ask_for_probe(self, peer: int) -> bool:
        """Have another node probe this one; whether it finds the port blocked. Waits until it answers or leaves."""
        serial = next(self._serials)
        answer: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        self._answers[serial, peer] = answer
        self._send(ProbeMe(peer, serial))
        try:
            return await answer
        finally:
            del self._answers[serial, peer]
