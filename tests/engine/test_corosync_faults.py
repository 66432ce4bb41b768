"""Transient errors are not mistaken for a loss of corosync, and its libraries leak and close nothing."""

import asyncio
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from libo2cb.engine.corosync import cmap as cmap_module
from libo2cb.engine.corosync import libraries
from libo2cb.engine.corosync import membership as membership_module
from libo2cb.engine.corosync.libraries import FFI
from libo2cb.engine.port import ChannelDown, Configured, EngineDown, Members, MembershipEvent, ShutdownAsked
from tests.engine.adapters import Corosync, running_corosync
from tests.engine.real_ports import channel, descriptors, has, membership
from tests.engine.recorder import PATIENCE
from tests.real.corosync.cluster import Member
from tests.shortage import no_descriptors
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


# Reloads during a read.


def names(events: list[MembershipEvent]) -> list[str]:
    """The node names in the latest event."""
    reported = [[node.name for node in event.nodes] for event in events if isinstance(event, Configured)]
    return reported[-1] if reported else []


def test_value_that_grows_while_it_is_read_keeps_the_connection(monkeypatch: pytest.MonkeyPatch) -> None:
    """Two reloads in a row: the second falls between reading a key's size and reading its value."""

    async def run() -> None:
        async with running_corosync(1) as engine, membership(engine) as (_, recorder), channel(engine) as (_, group):
            cluster, longer = engine.cluster, "a-name-that-is-longer-than-the-one-before"

            def reload(number: int, name: str) -> None:
                cluster.configure((*cluster.members, Member(number, name, ("10.99.0.9",))))
                assert cluster.reload(1).returncode == 0

            meanwhile(monkeypatch, "nodelist.node.1.name", lambda: reload(3, longer))
            await asyncio.to_thread(reload, 2, "n2")
            received = await recorder.until(lambda events: names(events) == ["n1", longer])
            assert EngineDown not in {type(e) for e in received}
            assert ChannelDown not in {type(e) for e in group.events}

    asyncio.run(run())


def meanwhile(monkeypatch: pytest.MonkeyPatch, key: str, do: Callable[[], None]) -> None:
    """Run an action once, just before the value of this cmap key is read."""
    ask = libraries.retry_for_code
    done: list[str] = []

    def asked(library: Any, function: str, *arguments: Any) -> int:
        error = ask(library, function, *arguments)
        if function == "cmap_iter_next" and not done and FFI.string(arguments[2]) == key.encode():
            done.append(key)
            do()
        return error

    monkeypatch.setattr(cmap_module, "retry_for_code", asked)


@pytest.mark.parametrize("error", [6, 8])
def test_failed_configuration_read_is_retried_without_engine_down(monkeypatch: pytest.MonkeyPatch, error: int) -> None:
    """Corosync is busy for longer than a call is retried, or has no memory for the answer."""
    monkeypatch.setattr(membership_module, "RETRY_SECONDS", 0.05)

    async def run() -> None:
        async with running_corosync(1) as engine, membership(engine) as (_, recorder):
            with monkeypatch.context() as patch:
                patch.setattr(cmap_module, "retry_for_code", lambda *_: error)
                await engine.add(2, "10.99.0.2")
                (reported,) = [e for e in await recorder.until(has(Configured)) if isinstance(e, Configured)]
                assert [n.name for n in reported.nodes] == ["n1"], "the old configuration should remain"
                assert "cannot read corosync's configuration" in reported.notes[-1]
            received = await recorder.until(lambda events: names(events) == ["n1", "n2"])
            assert [e.notes for e in received if isinstance(e, Configured)][-1] == ()
            assert EngineDown not in {type(e) for e in received}

    asyncio.run(run())


# Leaks in the libraries.


def test_shutdown_answer_leaks_nothing_and_does_not_veto_the_next_request() -> None:
    async def run() -> None:
        async with running_corosync(1) as engine:
            # corosync would wait for a missing answer longer than this test does.
            await engine.patience(1, 120)
            async with membership(engine) as (port, recorder):
                await refused(engine, port, recorder)
            before = descriptors()
            for _ in range(3):
                async with membership(engine) as (port, recorder):
                    for _ in range(3):
                        await refused(engine, port, recorder)
            assert descriptors() == before
            # corosync frees a connection only when it notices that the client has closed it.
            await eventually(lambda: not connections(engine), "corosync has no connection left")
            async with membership(engine) as (port, recorder):
                stopping = asyncio.create_task(engine.ask_shutdown(1, 120))
                (asked,) = await recorder.until(has(ShutdownAsked))
                assert isinstance(asked, ShutdownAsked)
                port.answer_shutdown(asked.question, True, "nobody needs it")
                assert await stopping

    async def refused(engine: Corosync, port: Any, recorder: Any) -> None:
        asking = asyncio.create_task(engine.ask_shutdown(1, 120))
        (asked,) = await recorder.until(has(ShutdownAsked))
        port.answer_shutdown(asked.question, False, "it is needed")
        assert not await asking

    asyncio.run(run())


def test_restart_of_the_corosync_unit_leaks_nothing() -> None:
    """`systemctl restart corosync` announces a forced shutdown, which is answered too."""

    async def run() -> None:
        async with running_corosync(1) as engine, membership(engine) as (_, recorder):
            counts = []
            for _ in range(3):
                done = await asyncio.to_thread(engine.cluster.run, 1, ("corosync-cfgtool", "-H", "--force"))
                assert done.returncode == 0
                await recorder.until(has(EngineDown))
                corosync = engine.cluster.seats[1].corosync
                assert corosync is not None
                await asyncio.to_thread(corosync.wait, PATIENCE)
                await engine.do(1, "start")
                await recorder.until(has(Members))
                counts.append((descriptors(), mapped()))
            assert len(set(counts)) == 1, counts

    asyncio.run(run())


def mapped() -> int:
    """The libraries' shared memory mappings in this process, including those of closed connections."""
    return Path("/proc/self/maps").read_text().count("/qb-")


def connections(engine: Corosync) -> int:
    """The number of connections for which corosync has shared memory."""
    listed = engine.cluster.run(1, ("sh", "-c", "ls -d /dev/shm/qb-*-*-*-*"))
    return sum("blackbox" not in name for name in listed.stdout.split())


# Descriptors that the libraries close.


def test_descriptor_shortage_is_reported_and_closes_no_foreign_descriptor() -> None:
    async def run() -> None:
        async with running_corosync(1) as engine, membership(engine) as (_, recorder):
            with no_descriptors():
                first = os.fstat(0)
                await engine.do(1, "kill")
                received = await recorder.until(lambda events: len(events) == 2)
                await asyncio.sleep(0.2)  # it keeps retrying
                assert (os.fstat(0).st_dev, os.fstat(0).st_ino) == (first.st_dev, first.st_ino)
            assert isinstance(received[-1], EngineDown)
            assert "cannot connect to corosync: Too many open files; let this process open more" in received[-1].reason
            (down,) = await recorder.until(bool)
            assert isinstance(down, EngineDown)
            assert "corosync is not running" in down.reason, "the latest reason should be the current problem"
            await engine.do(1, "start")
            await recorder.until(has(Members))

    asyncio.run(run())
