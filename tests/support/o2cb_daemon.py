"""Runs o2cb_controld in the test's process."""

import asyncio
import os
import socket
from collections.abc import Awaitable, Callable
from pathlib import Path

from libo2cb.config import parse
from libo2cb.daemon.logs import Logger, Origin
from libo2cb.engine.port import ConfiguredNode, EngineUp, Members, MembershipEvent
from libo2cb.kernel.locks import LockDirectory
from libo2cb.kernel.node_tree import O2cbTree
from libo2cb.kernel.tree import TreeKernel
from libo2cb.sandbox.kernel.mounts import SandboxMounts
from libo2cb.sandbox.kernel.tree import SandboxFs, boot
from libo2cb.status.schema import O2cbReport
from libo2cb.status.schema import parse as parse_report
from o2cb_controld.runtime.daemon import Daemon, Ports
from o2cb_controld.runtime.kernel import KernelExecutor
from protocol import client, ordering
from protocol.identity import NodeIdentity, Ring
from tests.support.records import Received, RecordReceiver
from tests.support.waiting import eventually

PATIENCE = 20.0
NODES = (ConfiguredNode(1, "n1", "10.0.0.1"), ConfiguredNode(2, "n2", "10.0.0.2"))
N2 = NodeIdentity(2, "10.0.0.2", 7777, "n2")


class Engine:
    """A membership port whose events come from the test."""

    def __init__(self) -> None:
        self.sink: Callable[[MembershipEvent], None] = lambda _: None
        self.answers: list[tuple[int, bool]] = []

    async def start(self, sink: Callable[[MembershipEvent], None]) -> None:
        self.sink = sink
        sink(EngineUp("prod", 1, NODES))
        sink(Members(Ring(4, 1), True, (1, 2), (1, 2), ()))

    def answer_shutdown(self, question: int, allow: bool, reason: str) -> None:
        assert reason
        self.answers.append((question, allow))

    def evict(self, node: int, reason: str) -> None:
        raise AssertionError(f"o2cb_controld must not evict, but evicted node {node}: {reason}")

    async def close(self) -> None:
        """There is nothing to close."""


class Peer:
    """A client of the ordering socket that keeps descriptors."""

    def __init__(self, path: str) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.connect(path)
        self.sock.setblocking(False)
        self.receiver = RecordReceiver(self.sock)

    async def send(self, message: ordering.OrderingMessage) -> None:
        await asyncio.get_running_loop().sock_sendall(self.sock, ordering.encode(message))

    async def receive(self) -> tuple[ordering.OrderingMessage, Received]:
        async with asyncio.timeout(PATIENCE):
            while (got := self.receiver.next()) is None:
                assert not self.receiver.ended, "the connection was closed"
                await asyncio.sleep(0.005)
        return ordering.parse(got.record.split(b"\0", 1)[0]), got

    async def locked(self, request: int) -> Received:
        """Request n2's lock and wait for it; n2's entry may still be being created."""
        await self.send(ordering.Lock(request, N2))
        while True:
            message, got = await self.receive()
            if message == ordering.Locked(request):
                return got
            assert isinstance(message, ordering.Queued)
            assert "descriptor" not in message.reason, "the lock was tried before it was free"

    def drop(self, got: Received) -> None:
        """Release a lock."""
        assert got.descriptor is not None
        got.descriptor.close()

    async def report(self) -> O2cbReport:
        await self.send(client.Report())
        text = ""
        while True:
            match (await self.receive())[0]:
                case client.Item(part):
                    text += part
                case client.Status():
                    return parse_report(text, O2cbReport)

    def close(self) -> None:
        self.receiver.close()
        self.sock.close()


class Lab:
    """A daemon in this process, with its sandbox directory."""

    def __init__(self, home: Path, trusted: frozenset[int], fencing: str = "/bin/true") -> None:
        boot(home)
        self.home = home
        self.path = str(home / "o2cb.sock")
        self.kernel = TreeKernel(SandboxFs(home))
        self.locks = LockDirectory(home / "run")
        self.engine = Engine()
        config = parse(
            f'[engine]\nkind="sandbox"\nhub="{home}/hub"\nnode="n1"\n[kernel]\ndriver="sandbox"\nroot="{home}/kernel"\n'
            f'[sockets]\nordering="{self.path}"\nclients="{home}/c"\nrun="{home}/run"\n[fencing]\ncommand=["{fencing}"]\n'
        )
        self.null = os.open(os.devnull, os.O_WRONLY)
        self.logger = Logger(Origin("o2cb_controld", "1"), descriptor=self.null)
        executor = KernelExecutor(O2cbTree(self.kernel), SandboxMounts(home / "mounts"), self.locks)
        self.daemon = Daemon(config, Ports(self.engine, executor, trusted), self.logger)

    def names(self) -> list[str]:
        return [n.name for n in self.kernel.nodes("prod")] if self.kernel.clusters() else []


def play(
    home: Path, scenario: Callable[[Lab, Peer], Awaitable[None]], *, trusted: bool = True, fencing: str = "/bin/true"
) -> int:
    """Run the daemon during a scenario, and return its exit code."""
    lab = Lab(home, frozenset({os.geteuid()} if trusted else ()), fencing)

    async def both() -> int:
        running = asyncio.create_task(lab.daemon.run())
        # The directories exist before the last node is complete, so wait until the daemon has seen that it is.
        await eventually(lambda: lab.names() == ["n1", "n2"] and lab.daemon._state.ready)
        peer = Peer(lab.path)
        try:
            await scenario(lab, peer)
            await peer.send(client.Replace()) if trusted else running.cancel()
            return await asyncio.wait_for(running, PATIENCE)
        except asyncio.CancelledError:
            return -1
        finally:
            peer.close()

    try:
        return asyncio.run(both())
    finally:
        lab.logger.close()
        os.close(lab.null)
