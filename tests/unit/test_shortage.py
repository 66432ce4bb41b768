"""Without descriptors each connection names that cause, and none is given up."""

import asyncio
import os
from pathlib import Path
from typing import Any

import pytest

from libo2cb.client.connection import Connection
from libo2cb.client.report import Unanswered, ask_report
from libo2cb.daemon.ordering import RecordClient
from libo2cb.daemon.server import Connection as ServerSide
from libo2cb.daemon.server import RecordServer
from libo2cb.engine.port import EngineDown, Members, MembershipEvent
from libo2cb.errors import O2cbError
from libo2cb.kernel.locks import Descriptor
from libo2cb.kernel.mounts import KernelMounts
from libo2cb.sandbox.engine.ports import SandboxMembership
from libo2cb.sandbox.hub_client import HubUnreachable, ask
from libo2cb.status.schema import O2cbReport
from ocfs2_controld.core.events import OrderingDown, OrderingReceived, OrderingUp
from ocfs2_controld.runtime import ordering_client as neighbour_module
from ocfs2_controld.runtime.ordering_client import OrderingClient
from protocol import ordering
from protocol.identity import NodeIdentity
from tests.engine.hubs import running_hub
from tests.engine.recorder import EventRecorder
from tests.shortage import no_descriptors
from tests.support.record_server import Asking, Echo
from tests.support.waiting import eventually

WHY = "Too many open files"
DO = "let this process open more files: LimitNOFILE="


def test_the_daemons_find_each_other_when_there_are_descriptors_again(tmp_path: Path) -> None:
    async def run() -> None:
        server, asking = RecordServer(Echo(), str(tmp_path / "s")), Asking()
        server.listen()
        client = RecordClient(asking, server.name)
        with no_descriptors():
            client.start()
            await eventually(lambda: asking.events)
            await asyncio.sleep(0.05)  # it keeps retrying, and reports each reason once
        assert asking.events[0] == f"{server.name}: {WHY}; {DO} in its unit, ulimit -n in a shell"
        await eventually(lambda: asking.events[1:])
        assert asking.events[1:] == ["connected"]
        client.close()
        server.close()

    asyncio.run(run())


def test_lock_without_a_free_descriptor_is_requested_again_later(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An immediate retry would make the two daemons spin, and fill the log with a wrong cause."""
    monkeypatch.setattr(neighbour_module, "RETRY_SECONDS", 0.2)

    async def run() -> None:
        lock, handler = Descriptor(os.open(tmp_path / "lock", os.O_RDWR | os.O_CREAT)), Echo()

        def grant(to: ServerSide, _text: bytes) -> None:
            assert to.send(ordering.encode(ordering.Locked(7)), lock)
            taken.append(os.open("/dev/null", os.O_RDONLY))  # the number that the lock had here

        handler.answer = grant
        server = RecordServer(handler, str(tmp_path / "s"), descriptors=True)
        server.listen()
        reported: list[OrderingUp | OrderingDown | OrderingReceived] = []
        notes: list[object] = []
        taken: list[int] = []
        neighbour = OrderingClient(server.name, frozenset({os.geteuid()}), reported.append, notes.append)
        neighbour.start()
        await eventually(lambda: reported == [OrderingUp()] and server.connections)
        with no_descriptors():
            neighbour.send(ordering.Lock(7, NodeIdentity(1, "10.0.0.1", 7777, "n1")))
            await eventually(lambda: notes)
            assert DO in str(notes)
            assert reported == [OrderingUp()]
        await eventually(lambda: reported[1:] == [OrderingReceived(ordering.Locked(7), False)])
        neighbour.close()
        server.close()
        os.close(taken.pop())

    asyncio.run(run())


def test_a_port_of_the_sandbox_connects_when_there_are_descriptors_again() -> None:
    async def run() -> None:
        async with running_hub(1) as hub:
            port, recorder = SandboxMembership(hub.path, "n1", "o2cb"), EventRecorder[MembershipEvent]()
            with no_descriptors():
                await port.start(recorder)
                (down,) = await recorder.until(bool)
            assert isinstance(down, EngineDown)
            assert f"{WHY}; {DO}" in down.reason
            await recorder.until(lambda events: any(isinstance(e, Members) for e in events))
            await port.close()

    asyncio.run(run())


def test_tool_reports_the_shortage_and_does_not_advise_starting_the_daemon(tmp_path: Path) -> None:
    name = str(tmp_path / "nobody")
    with no_descriptors():
        errors: list[Any] = []
        for call in (
            lambda: Connection(name),
            lambda: ask_report(O2cbReport, name, frozenset({0})),
            KernelMounts().mounts,
        ):
            with pytest.raises((O2cbError, Unanswered)) as caught:
                call()
            errors.append(caught.value)
        with pytest.raises(HubUnreachable) as away:
            ask(tmp_path / "hub", "state")
    for each in (*errors, away.value):
        assert WHY in str(each)
        assert str(each).endswith(f"{DO} in its unit, ulimit -n in a shell"), "there should be no other advice"
