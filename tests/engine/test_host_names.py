"""The addresses of nodes that corosync's nodelist gives by host name."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final, TypeVar

import pytest

from libo2cb.engine.corosync import membership as membership_module
from libo2cb.engine.port import Configured, EngineUp, MembershipEvent
from tests.engine.adapters import Corosync, running_corosync
from tests.engine.recorder import EventRecorder
from tests.real.corosync.cluster import Member

pytestmark = pytest.mark.slow
E = TypeVar("E")
LOCALHOST: Final = "127.0.0.1 localhost\n"


@asynccontextmanager
async def by_host_name(monkeypatch: pytest.MonkeyPatch, hosts: str) -> AsyncIterator[tuple[Corosync, Path]]:
    """Corosync on n1 with db1 (itself) and db2 in the nodelist, and the node's /etc/hosts."""
    monkeypatch.setattr(Member, "of", classmethod(lambda cls, n: cls(n, f"n{n}", (f"fd00::{n}", f"10.99.0.{n}"))))
    async with running_corosync(1, start=False) as engine:
        cluster = engine.cluster
        file = cluster.directory / "hosts"
        file.write_text(hosts)
        assert cluster.run(1, ("mount", "--bind", str(file), "/etc/hosts")).returncode == 0
        cluster.configure(Member(n, f"n{n}", (f"db{n}",)) for n in (1, 2))
        await engine.do(1, "start")
        cluster.until({1: [1]})
        yield engine, file


async def first(recorder: EventRecorder[MembershipEvent], kind: type[E]) -> E:
    """The first event of a kind."""
    return next(
        e for e in await recorder.until(lambda events: any(isinstance(e, kind) for e in events)) if isinstance(e, kind)
    )


def test_unresolved_host_name_is_retried(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(membership_module, "RETRY_SECONDS", 0.05)

    async def run() -> None:
        six = f"{LOCALHOST}fd00::1 db1\nfd00::2 db2\n10.99.0.1 db1\n"
        async with by_host_name(monkeypatch, six) as (engine, hosts):
            port, recorder = engine.membership(1, "o2cb"), EventRecorder[MembershipEvent]()
            await port.start(recorder)
            up = await first(recorder, EngineUp)
            assert [n.address for n in up.nodes] == ["10.99.0.1", "db2"]
            assert any("no IPv4 address was found for db2" in note for note in up.notes)
            hosts.write_text(f"{six}10.99.0.2 db2\n")
            now = await first(recorder, Configured)
            assert (now.nodes[1].address, now.notes) == ("10.99.0.2", ())
            await port.close()

    asyncio.run(run())


def test_address_that_corosync_uses_wins_over_the_hosts_file(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> None:
        four = f"{LOCALHOST}10.99.0.1 db1\n10.99.0.2 db2\n"
        async with by_host_name(monkeypatch, four) as (engine, hosts):
            hosts.write_text(f"{LOCALHOST}127.0.1.1 db1\n10.99.0.77 db2\n")  # not what corosync resolved
            port, recorder = engine.membership(1, "o2cb"), EventRecorder[MembershipEvent]()
            await port.start(recorder)
            assert [(n.address, n.unreached) for n in (await first(recorder, EngineUp)).nodes] == [
                ("10.99.0.1", ""),
                ("10.99.0.2", ""),
            ]
            await port.close()

    asyncio.run(run())


def test_own_name_on_a_loopback_address_is_skipped_or_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    """As Debian's installer writes it."""
    monkeypatch.setattr(membership_module, "RETRY_SECONDS", 0.05)

    async def run() -> None:
        debian = f"{LOCALHOST}127.0.1.1 db1\nfd00::1 db1\nfd00::2 db2\n10.99.0.2 db2\n"
        async with by_host_name(monkeypatch, debian) as (engine, hosts):
            port, recorder = engine.membership(1, "o2cb"), EventRecorder[MembershipEvent]()
            await port.start(recorder)
            own = (await first(recorder, EngineUp)).nodes[0]
            assert own.address == "127.0.1.1"
            assert own.unreached == "127.0.1.1 is a loopback address, and /etc/hosts assigns it to db1"
            hosts.write_text(f"{debian}10.99.0.1 db1\n")
            now = await first(recorder, Configured)
            assert (now.nodes[0].address, now.nodes[0].unreached) == ("10.99.0.1", "")
            await port.close()

    asyncio.run(run())
