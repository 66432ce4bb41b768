"""What a healthy corosync answers is not taken for its loss, and its libraries keep nothing and take nothing away."""

import asyncio
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from libo2cb.engine.corosync import handles, libraries
from libo2cb.engine.corosync import membership as membership_module
from libo2cb.engine.corosync.libraries import FFI
from libo2cb.engine.port import ChannelDown, Configured, EngineDown, Members, MembershipEvent, ShutdownAsked
from tests.engine.adapters import Corosync, running_corosync
from tests.engine.ears import PATIENCE
from tests.engine.real_ports import channel, descriptors, has, membership
from tests.real.corosync.cluster import Member
from tests.shortage import no_descriptors

pytestmark = pytest.mark.slow


# What a reload changes under a reader.


def names(heard: list[MembershipEvent]) -> list[str]:
    """The nodes' names, as they were told last."""
    told = [[node.name for node in event.nodes] for event in heard if isinstance(event, Configured)]
    return told[-1] if told else []


def test_a_value_that_grows_while_it_is_read_is_no_loss_of_corosync(monkeypatch: pytest.MonkeyPatch) -> None:
    """Two reloads in a row: the second comes between the question for a key's size and the one for its value."""

    async def run() -> None:
        async with running_corosync(1) as engine, membership(engine) as (_, ear), channel(engine) as (_, group):
            cluster, longer = engine.cluster, "a-name-that-is-longer-than-the-one-before"

            def reload(number: int, name: str) -> None:
                cluster.configure((*cluster.members, Member(number, name, ("10.99.0.9",))))
                assert cluster.reload(1).returncode == 0

            meanwhile(monkeypatch, "nodelist.node.1.name", lambda: reload(3, longer))
            await asyncio.to_thread(reload, 2, "n2")
            heard = await ear.until(lambda heard: names(heard) == ["n1", longer])
            assert EngineDown not in {type(e) for e in heard}
            assert ChannelDown not in {type(e) for e in group.events}

    asyncio.run(run())


def meanwhile(monkeypatch: pytest.MonkeyPatch, key: str, do: Callable[[], None]) -> None:
    """Do something once, when a reading of cmap has come to a key, and before it asks for the value."""
    ask = libraries.retry_for_code
    done: list[str] = []

    def asked(library: Any, function: str, *arguments: Any) -> int:
        error = ask(library, function, *arguments)
        if function == "cmap_iter_next" and not done and FFI.string(arguments[2]) == key.encode():
            done.append(key)
            do()
        return error

    monkeypatch.setattr(handles, "retry_for_code", asked)


@pytest.mark.parametrize("error", [6, 8])
def test_a_configuration_that_is_not_told_is_asked_for_again_and_nobody_stops(
    monkeypatch: pytest.MonkeyPatch, error: int
) -> None:
    """Corosync is busy for longer than a call is made again, or has no memory for the answer."""
    monkeypatch.setattr(membership_module, "RETRY_SECONDS", 0.05)

    async def run() -> None:
        async with running_corosync(1) as engine, membership(engine) as (_, ear):
            with monkeypatch.context() as patch:
                patch.setattr(handles, "retry_for_code", lambda *_: error)
                await engine.add(2, "10.99.0.2")
                (told,) = [e for e in await ear.until(has(Configured)) if isinstance(e, Configured)]
                assert [n.name for n in told.nodes] == ["n1"], "as before"
                assert "cannot read corosync's configuration" in told.notes[-1]
            heard = await ear.until(lambda heard: names(heard) == ["n1", "n2"])
            assert [e.notes for e in heard if isinstance(e, Configured)][-1] == ()
            assert EngineDown not in {type(e) for e in heard}

    asyncio.run(run())


# What the libraries keep.


def test_an_answer_to_a_shutdown_keeps_nothing_and_is_no_veto_of_the_next() -> None:
    async def run() -> None:
        async with running_corosync(1) as engine:
            # Silence would be waited for longer than this test waits.
            await engine.patience(1, 120)
            async with membership(engine) as (port, ear):
                await refused(engine, port, ear)
            before = descriptors(), connections(engine)
            for _ in range(3):
                async with membership(engine) as (port, ear):
                    for _ in range(3):
                        await refused(engine, port, ear)
            assert (descriptors(), connections(engine)) == before
            async with membership(engine) as (port, ear):
                stopping = asyncio.create_task(engine.ask_shutdown(1, 120))
                (asked,) = await ear.until(has(ShutdownAsked))
                assert isinstance(asked, ShutdownAsked)
                port.answer_shutdown(asked.question, True, "nobody needs it")
                assert await stopping

    async def refused(engine: Corosync, port: Any, ear: Any) -> None:
        asking = asyncio.create_task(engine.ask_shutdown(1, 120))
        (asked,) = await ear.until(has(ShutdownAsked))
        port.answer_shutdown(asked.question, False, "it is needed")
        assert not await asking

    asyncio.run(run())


def test_a_restart_of_corosync_by_its_unit_keeps_nothing_here() -> None:
    """`systemctl restart corosync` says that it stops in any case, and that is answered as well."""

    async def run() -> None:
        async with running_corosync(1) as engine, membership(engine) as (_, ear):
            counts = []
            for _ in range(3):
                done = await asyncio.to_thread(engine.cluster.run, 1, ("corosync-cfgtool", "-H", "--force"))
                assert done.returncode == 0
                await ear.until(has(EngineDown))
                corosync = engine.cluster.seats[1].corosync
                assert corosync is not None
                await asyncio.to_thread(corosync.wait, PATIENCE)
                await engine.do(1, "start")
                await ear.until(has(Members))
                counts.append((descriptors(), mapped()))
            assert len(set(counts)) == 1, counts

    asyncio.run(run())


def mapped() -> int:
    """Pieces of the libraries' shared memory in this process, also of connections that have ended."""
    return Path("/proc/self/maps").read_text().count("/qb-")


def connections(engine: Corosync) -> int:
    """Connections of which corosync has shared memory."""
    listed = engine.cluster.run(1, ("sh", "-c", "ls -d /dev/shm/qb-*-*-*-*"))
    return len(listed.stdout.split())


# What they take away.


def test_without_descriptors_a_port_says_so_and_closes_nothing_of_others() -> None:
    async def run() -> None:
        async with running_corosync(1) as engine, membership(engine) as (_, ear):
            with no_descriptors():
                first = os.fstat(0)
                await engine.do(1, "kill")
                heard = await ear.until(lambda heard: len(heard) == 2)
                await asyncio.sleep(0.2)  # it tries again and again
                assert (os.fstat(0).st_dev, os.fstat(0).st_ino) == (first.st_dev, first.st_ino)
            assert isinstance(heard[-1], EngineDown)
            assert "cannot connect to corosync: Too many open files; let this process open more" in heard[-1].reason
            (down,) = await ear.until(bool)
            assert isinstance(down, EngineDown)
            assert "corosync is not running" in down.reason, "what is told last is what is to be mended"
            await engine.do(1, "start")
            await ear.until(has(Members))

    asyncio.run(run())
