"""The shell on the sandbox's engine, with its real journal. A socket stands for the device."""

import asyncio
import errno
import os
import socket
from contextlib import asynccontextmanager

import pytest

from libo2cb.events import Event
from libo2cb.kernel.dlm.lockspaces import lockspace_id
from libo2cb.status.schema import Ocfs2Report
from ocfs2_controld.core.cluster import Engine
from ocfs2_controld.core.filesystem import Local
from ocfs2_controld.core.settings import Settings
from ocfs2_controld.core.state import State
from ocfs2_controld.drivers.links.driver import LINKS
from ocfs2_controld.plugins.plocks import journal, plugin
from ocfs2_controld.plugins.plocks.records import RECORD
from protocol.frozen import FrozenMap
from protocol.group import Group, GroupTable
from protocol.identity import Life
from tests.engine.hubs import running_hub
from tests.plocks.kernel import record
from tests.unit.ocfs2_controld.plugin_support import context_on

FS = "A1" * 16
A, B = Life(1, "boot"), Life(2, "boot")


class SideNode:
    def __init__(self, hub, number):
        self.hub, self.number, self.log = hub, number, []
        self.kernel, self.device = socket.socketpair(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        self.run = hub.home / f"run{number}"
        self.run.mkdir()

    async def start(self):
        context = context_on(self.hub, self.number, self.run)
        context.logger.write = self.log.append
        self.side = plugin.PlockPlugin(context)
        self.side._open = lambda: os.dup(self.device.fileno())
        self.channel = self.side._channel
        await self.side.start()
        self.look(Group((A, B)))

    def look(self, group, fenced=()):
        settings, table = Settings("boot", "x", 1, LINKS, naming_seconds=0), GroupTable(FrozenMap({FS: group}), fenced)
        self.side.update(State(settings, Engine(local=self.number), table=table, locals=FrozenMap({FS: Local()})))

    def ask(self, *what, fs=FS):
        self.kernel.send(record(*what, fsid=lockspace_id(fs)))

    async def answer(self):
        """Pid, node and result."""
        return RECORD.unpack(await asyncio.get_running_loop().sock_recv(self.kernel, RECORD.size))[7:10]

    async def call(self, *what, fs=FS):
        self.ask(*what, fs=fs)
        return (await self.answer())[2]

    def report(self):
        return self.side.extend_report(Ocfs2Report.model_construct(waits=()))

    def logged(self, event):
        return " ".join(dict(line.fields)["cause"] for line in self.log if line.event is event)


async def until(condition):
    while not condition():  # noqa: ASYNC110 (nothing tells of it)
        await asyncio.sleep(0.005)


@asynccontextmanager
async def pair():
    async with running_hub(2) as hub, asyncio.timeout(120):
        nodes = [SideNode(hub, 1), SideNode(hub, 2)]
        try:
            for node in nodes:
                await node.start()
            yield nodes
        finally:
            for node in nodes:
                await node.side.close()
                node.kernel.close()
                node.device.close()


@pytest.fixture(autouse=True)
def _times(monkeypatch):
    monkeypatch.setattr(plugin, "WATCH_SECONDS", 0.01)
    monkeypatch.setattr(plugin, "LIST_SECONDS", 120)


def test_locks_are_listed_outlive_their_daemon_and_end_with_the_fence():
    async def story():
        async with pair() as (a, b):
            assert await b.call("w", 20, 0, 9) == 0
            assert await a.call("r", 10, 5, 5) == -errno.EAGAIN
            assert await a.call("w", 10, fs="not mounted") == -errno.ENOLCK
            a.ask("W", 11, 9, 12)
            await b.side.close()
            await b.start()
            a.ask("g", 10, 0, 5)
            assert await a.answer() == (20, 2, 1)
            locks, silent = await a.side.everywhere(FS)
            assert [(x.node, x.pid, x.end, x.waiting) for x in locks] == [(2, 20, 9, False), (1, 11, 12, True)]
            assert not silent
            assert [(x.files, x.held, x.waiting) for x in b.report().posix_locks] == [(1, 1, 0)]

            await b.side.close()
            a.look(Group((A,), lost=(B,)))
            await until(lambda: "may hold locks" in a.logged(Event.WAITING) and 2 not in a.side._present)
            assert [(wait.fs, wait.node) for wait in a.report().waits] == [(FS, 2)]
            assert (await a.side.everywhere(FS))[1] == (2,)
            a.look(Group((A,), lost=(B,)), fenced=(B,))
            assert await a.answer() == (11, 0, 0)
            assert not a.report().waits

    asyncio.run(story())


def test_bad_messages_and_a_full_run_directory_are_named_and_lose_nothing(monkeypatch):
    def full(*_):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    async def story():
        async with pair() as (a, b):
            assert await a.call("w", 10) == 0
            b.channel.send(b"o2pl\x02\x00")
            await until(lambda: "version 2" in a.logged(Event.VIOLATION))
            with monkeypatch.context() as patch:
                patch.setattr(os, "posix_fallocate", full)
                for owner in range(1, 30):
                    a.ask("w", owner, owner, owner)
                await until(lambda: f"make room in {a.run}" in a.logged(Event.WAITING))
                assert await b.call("w", 20) == -errno.EAGAIN
            assert [await a.answer() for _ in range(1, 30)] == [(owner, 0, 0) for owner in range(1, 30)]

    monkeypatch.setattr(journal, "ROOM", 8)
    asyncio.run(story())
