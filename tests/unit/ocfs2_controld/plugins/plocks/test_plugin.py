"""The plugin on the sandbox's engine, with its real journal. A socket replaces the device."""

import asyncio
import errno
import os
import socket
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from io import FileIO
from itertools import cycle
from unittest.mock import patch

import pytest

from libo2cb.events import Event
from libo2cb.kernel.dlm.lockspaces import lockspace_id
from libo2cb.status.schema import Ocfs2Report
from ocfs2_controld.core.filesystem import Local
from ocfs2_controld.plugins import registry
from ocfs2_controld.plugins.plocks import device, file, jobs, plugin, service
from ocfs2_controld.plugins.plocks.manager import LockManager
from ocfs2_controld.plugins.plocks.records import RECORD
from protocol.frozen import FrozenMap
from protocol.group import Group, GroupTable
from protocol.identity import Life
from tests.engine.hubs import running_hub
from tests.plocks.kernel import ADDRESS, record
from tests.support.full_disk import fill_file_system
from tests.support.waiting import eventually
from tests.unit.ocfs2_controld import plugin_support

FS = "A1" * 16
A, B = Life(1, "boot"), Life(2, "boot")
SPEC = replace(registry.PLUGINS[0], enabled=bool)
ENOLCK, EAGAIN, UNLOCKED = -errno.ENOLCK, -errno.EAGAIN, -errno.ENOENT


class Node:
    def __init__(self, hub, number):
        self.hub, self.number = hub, number
        self.kernel, self.device = socket.socketpair(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        self.run = hub.home / f"run{number}"
        self.run.mkdir()
        self.journal = self.run / plugin.JOURNAL

    async def start(self, *, mounted=True):
        self.host = plugin_support.host_of([SPEC], self.run, self.hub.path, self.number)
        with patch.object(plugin, "open_device", lambda: FileIO(os.dup(self.device.fileno()), "r+")):
            await self.host.start()
        self.plugin = self.host.slots["plocks"].running
        self.update(mounted=mounted)

    async def restart(self, meanwhile=lambda: None):
        await self.host.close()
        meanwhile()
        await self.start()

    def update(self, group=None, fenced=(), *, mounted=True):
        state = plugin_support.state_of((plugin_support.A, plugin_support.B)[self.number - 1])
        state.settings = replace(state.settings, report_after=0)
        state.table = GroupTable(FrozenMap({FS: group or Group((A, B))}), fenced)
        state.locals = FrozenMap({FS: Local(region=mounted, running=mounted)})
        self.host.update(state)

    def ask(self, *what, fs=FS):
        self.kernel.send(record(*what, fsid=lockspace_id(fs)))

    async def answer(self, owner=None):
        """Pid, node and result of the next reply, or of the next one for this owner."""
        while True:
            reply = RECORD.unpack(await asyncio.get_running_loop().sock_recv(self.kernel, RECORD.size))
            if owner in (None, reply[-1] - ADDRESS):
                return reply[7:10]

    async def call(self, *what, fs=FS):
        self.ask(*what, fs=fs)
        return (await self.answer(what[1]))[2]

    def report(self):
        return self.host.extend_report(Ocfs2Report.model_construct(waits=()))

    def failure(self):
        return " ".join(f"{it.why}; {it.impact}; {it.do}" for it in self.report().failed_plugins)

    def logged(self, event):
        return " ".join(dict(line.fields)["cause"] for line in self.host.logged if line.event is event)


@asynccontextmanager
async def pair():
    async with running_hub(2) as hub, asyncio.timeout(60):
        nodes = [Node(hub, 1), Node(hub, 2)]
        try:
            for node in nodes:
                await node.start(mounted=False)
            await eventually(lambda: all(node.journal.exists() or node.failure() for node in nodes))
            for node in nodes:
                node.update()
            yield nodes
        finally:
            for node in nodes:
                await node.host.close()
                node.kernel.close()
                node.device.close()


@pytest.fixture(autouse=True)
def _times(monkeypatch):
    monkeypatch.setattr(plugin, "POLL_SECONDS", 0.01)
    monkeypatch.setattr(device, "RETRY_SECONDS", 0.01)
    monkeypatch.setattr(service, "LIST_SECONDS", 60)


def test_locks_are_listed_survive_their_daemon_and_are_released_by_fencing():
    async def scenario():
        async with pair() as (a, b):
            assert await b.call("w", 20, 0, 9) == 0
            assert await a.call("r", 10, 5, 5) == EAGAIN
            assert await a.call("w", 10, fs="not mounted") == ENOLCK
            a.ask("W", 11, 9, 12)
            await b.restart()
            a.ask("g", 10, 0, 5)
            assert await a.answer() == (20, 2, 1)
            locks, silent = await a.plugin.list_locks(FS)
            assert [(x.node, x.pid, x.end, x.waiting) for x in locks] == [(2, 20, 9, False), (1, 11, 12, True)]
            assert not silent
            assert [(x.files, x.held, x.waiting) for x in b.report().posix_locks] == [(1, 1, 0)]
            assert [(x.files, x.held, x.waiting) for x in a.report().posix_locks] == [(1, 0, 1)]

            await b.host.close()
            a.update(Group((A,), lost=(B,)))
            await eventually(lambda: "may hold locks" in a.logged(Event.WAITING) and 2 not in a.plugin._service.present)
            assert [(wait.fs, wait.node) for wait in a.report().waits] == [(FS, 2)]
            assert (await a.plugin.list_locks(FS))[1] == (2,)
            a.update(Group((A,), lost=(B,)), fenced=(B,))
            assert await a.answer() == (11, 0, 0)
            assert not a.report().waits

    asyncio.run(scenario())


def test_a_request_that_waits_for_the_engine_says_so():
    async def scenario():
        async with pair() as (a, b):
            assert await b.call("w", 20) == 0
            await a.hub.ask("engine", node="n1", do="stop")
            await eventually(lambda: not a.plugin._service.present)
            a.ask("w", 10)
            await eventually(lambda: a.report().waits)
            [wait] = a.report().waits
            assert wait.why == "this daemon is not connected to the membership layer"
            assert wait.do == "make sure that the membership layer is running on this node"

    asyncio.run(scenario())


@pytest.mark.parametrize("gap", [0, 600], ids=["at once", "after a turn"])
def test_an_unlock_on_the_fast_path_reaches_a_waiter_on_another_node(gap, monkeypatch):
    monkeypatch.setattr(plugin, "POLL_SECONDS", 600)
    monkeypatch.setattr(device, "CHECK_SECONDS", 600)
    monkeypatch.setattr(file, "GAP", gap)

    async def scenario():
        async with pair() as (a, b):
            assert [await b.call(kind, 20) for kind in "WuW"] == [0, 0, 0]
            a.ask("W", 10)
            await eventually(lambda: any(volume.contended for volume in b.plugin._service.manager.volumes.values()))
            assert await b.call("u", 20) == 0
            assert await a.answer() == (10, 0, 0)

    asyncio.run(scenario())


def test_bad_messages_limits_and_a_full_run_directory_are_reported_and_lose_no_lock(monkeypatch):
    async def scenario():
        async with pair() as (a, b):
            assert await a.call("w", 10) == 0
            b.plugin._service._channel.send(b"o2pl\x02\x00")
            await eventually(lambda: "version 2" in a.logged(Event.VIOLATION))
            with monkeypatch.context() as full:
                fill_file_system(full)
                assert [await a.call("w", owner, owner, owner) for owner in range(11, 40)][-1] == ENOLCK
                await eventually(lambda: f"make room in {a.run}" in a.logged(Event.WAITING))
                assert await b.call("w", 20) == EAGAIN
            await eventually(lambda: not a.report().waits)
            assert await a.call("w", 50, 50, 50) == 0
            a.plugin._service.device.table.quota.fit_into(5)
            assert await a.call("w", 50, 60, 60) == ENOLCK
            await eventually(lambda: "has reached" in a.logged(Event.NOTE))

    monkeypatch.setattr(device, "SPARE_SLOTS", 32)
    asyncio.run(scenario())


def test_a_lock_for_a_client_of_nfs3_is_refused_on_linux_6_1_and_the_log_says_why():
    async def scenario():
        async with pair() as (a, _):
            a.kernel.send(record("w", 10, fsid=lockspace_id(FS), address=0))
            assert await a.answer() == (10, 0, ENOLCK)
            await eventually(lambda: "mount with NFSv4" in a.logged(Event.NOTE))
            assert await a.call("w", 11) == 0

    asyncio.run(scenario())


def test_without_space_for_the_first_journal_local_locks_fail_until_space_is_freed(monkeypatch):
    async def scenario():
        with monkeypatch.context() as full:
            fill_file_system(full)
            full.setattr(device.Journal, "has_room", lambda *_: False)
            async with pair() as (a, _):
                assert await a.call("w", 10) == ENOLCK
                await a.restart()
                assert await a.call("w", 10) == ENOLCK
                assert f"make room in {a.run}" in a.failure()
                full.undo()
                await eventually(lambda: not a.failure())
                assert await a.call("w", 10) == 0

    asyncio.run(scenario())


def plant_bug(monkeypatch, method, condition):
    real = getattr(LockManager, method)
    monkeypatch.setattr(LockManager, method, lambda m, *args: 1 / 0 if condition(m, *args) else real(m, *args))


def test_after_an_internal_error_new_locks_fail_and_held_locks_remain_until_unlocked(monkeypatch):
    async def scenario():
        async with pair() as (a, b):
            assert [await a.call("w", 10, 0, 0), await a.call("w", 11, 1, 1)] == [0, 0]
            a.ask("W", 12, 0, 0)
            b.ask("W", 20, 0, 0)
            with monkeypatch.context() as buggy:
                plant_bug(buggy, "handle_request", lambda _, raw, __: RECORD.unpack(raw)[-1] == ADDRESS + 666)
                a.ask("w", 666, 0, 0, 666)
                assert [await a.answer(), await a.answer()] == [(12, 0, ENOLCK), (666, 0, ENOLCK)]
            assert "ZeroDivisionError" in a.failure()
            assert await a.call("w", 13, 5, 5) == ENOLCK
            assert [await b.call("w", 21, 1, 1), await b.call("w", 21, 5, 5)] == [EAGAIN, 0]
            a.ask("c", 10)
            assert await b.answer() == (20, 0, 0)
            await a.restart()
            assert [await a.call("w", 14, 1, 1), await a.call("w", 14, 2, 2)] == [EAGAIN, 0]
            assert not a.failure()

    asyncio.run(scenario())


@pytest.mark.parametrize("cause", ["cut", "changed", "removed", "a bug that comes again"])
def test_when_the_held_locks_are_unknown_nothing_is_granted_until_the_volume_is_unmounted(cause, monkeypatch):
    async def scenario():
        async with pair() as (a, b):
            assert await a.call("w", 10) == 0
            with monkeypatch.context() as buggy:
                if "bug" in cause:
                    plant_bug(buggy, "resume", lambda *_: True)
                await a.restart(
                    {
                        "cut": lambda: os.truncate(a.journal, 200),
                        "changed": lambda: a.journal.write_bytes(a.journal.read_bytes().replace(b"boot", b"Xoot")),
                        "removed": a.journal.unlink,
                    }.get(cause, lambda: None)
                )
                await eventually(lambda: "unmount all" in a.failure())
            for owner in (11, 13):
                assert [await a.call("w", owner), await a.call("u", owner + 1)] == [ENOLCK, UNLOCKED]
                assert await b.call("w", 20) == EAGAIN
                await a.restart()
            b.ask("W", 21)
            await eventually(lambda: "unmount all" in a.failure())
            a.update(mounted=False)
            assert await b.answer() == (21, 0, 0)
            assert not a.failure()

    asyncio.run(scenario())


def test_processes_get_an_answer_even_if_the_plugin_itself_fails(monkeypatch):
    async def scenario():
        async with pair() as (a, b):
            assert await a.call("w", 10) == 0
            a.ask("W", 11)
            assert await a.call("g", 12) == 1
            monkeypatch.setattr(a.plugin, "update", lambda _: 1 / 0)
            a.update()
            assert await a.answer() == (11, 0, ENOLCK)
            assert [await a.call("w", 13), await b.call("w", 20)] == [ENOLCK, EAGAIN]
            assert "ZeroDivisionError" in a.failure()

    asyncio.run(scenario())


def test_an_unlock_that_wakes_many_waiters_does_not_block_the_event_loop(monkeypatch):
    async def scenario():
        async with pair() as (a, _):
            assert await a.call("w", 1) == 0
            for owner in range(2, 102):
                a.ask("R", owner)
            assert await a.call("g", 999) == 1
            table, seen = a.plugin._service.device.table, set()
            a.ask("u", 1)
            while table.undecided:
                seen.add(len(table.undecided))
                await asyncio.sleep(0)
            assert len(seen) > 10

    monkeypatch.setattr(jobs, "SLICE", 0)
    monkeypatch.setattr(jobs, "RECOVERY_PAUSE", 0)
    asyncio.run(scenario())


class BusyDevice:
    """Always has the next request of a process that locks and unlocks, as when it preempts the daemon on one CPU."""

    def __init__(self):
        self.reads = 0
        self._requests = cycle([record(kind, 20, number=1, fsid=lockspace_id(FS)) for kind in "Wu"])

    def readinto(self, buffer):
        self.reads += 1
        buffer[: RECORD.size] = next(self._requests)
        return RECORD.size

    def write(self, reply):
        return len(reply)


def test_a_process_that_never_stops_locking_delays_another_node_by_one_batch_at_most(monkeypatch):
    monkeypatch.setattr(jobs, "SLICE", 0)

    async def scenario():
        async with pair() as (a, b):
            assert [await b.call(kind, 20, 0, 0, 1) for kind in "Wu"] == [0, 0]
            assert [await b.call("w", 21, byte, byte) for byte in range(5)] == [0] * 5
            locks, busy, delays = b.plugin._service, BusyDevice(), []
            on_message = locks._on_message

            def note_delay(before, *_):
                delays.append(busy.reads - before)
                yield

            def count_delay(*message):
                locks._submit(partial(note_delay, busy.reads))
                on_message(*message)

            locks._on_message, locks.device._file = count_delay, busy
            b.ask("u", 20)  # never read, so the device stays readable
            for byte in range(5):
                a.ask("W", 10 + byte, byte, byte)
                await eventually(lambda byte=byte: len(delays) > byte)
            assert busy.reads
            assert max(delays) <= device.MAX_READS

    asyncio.run(scenario())
