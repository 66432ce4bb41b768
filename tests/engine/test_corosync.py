"""Behaviour with real corosync: exits, hangs and reloads, none of which may block the event loop."""

import asyncio
import ctypes
import errno
import os
import platform
import select
import threading
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from libo2cb.engine.corosync import channel as channel_module
from libo2cb.engine.corosync import nodelist
from libo2cb.engine.corosync import session as session_module
from libo2cb.engine.corosync.membership import CorosyncMembership
from libo2cb.engine.port import (
    ChannelDown,
    ChannelEvent,
    ChannelMember,
    ChannelMembers,
    ChannelRing,
    Configured,
    Delivered,
    EngineDown,
    EngineUp,
    Members,
    MembershipEvent,
    Reason,
    ShutdownAsked,
)
from tests.engine.adapters import Corosync, running_corosync
from tests.engine.real_ports import channel, descriptors, has, hung, membership, workers
from tests.engine.recorder import PATIENCE, EventRecorder
from tests.real.corosync.cluster import Member, Settings, configuration

pytestmark = pytest.mark.slow
SETRESUID = {"x86_64": 117, "aarch64": 147}
SETRESGID = {"x86_64": 119, "aarch64": 149}


def switches(thread: threading.Thread) -> int:
    """How often a thread has gone to sleep."""
    status = Path(f"/proc/self/task/{thread.native_id}/status").read_text()
    return int(status.split("voluntary_ctxt_switches:")[1].split()[0])


async def assert_restarts_leak_nothing(times: int) -> None:
    async with running_corosync(1) as engine, membership(engine) as (_, recorder), channel(engine) as (port, members):
        counts = []
        for _ in range(times):
            await engine.do(1, "kill")
            assert [type(e) for e in await recorder.until(has(EngineDown))] == [EngineDown]
            assert [type(e) for e in await members.until(has(ChannelDown))] == [ChannelDown]
            port.send(b"lost")
            # A killed corosync leaves its shared memory behind.
            engine.cluster.run(1, ("sh", "-c", "rm -rf /dev/shm/qb-*"))
            await engine.do(1, "start")
            received = await recorder.until(has(Members))
            assert isinstance(received[0], EngineUp), "EngineUp must come first, after a single EngineDown"
            await members.until(lambda e: {ChannelMembers, ChannelRing} <= {type(x) for x in e})
            port.send(b"word")
            await members.last(Delivered(ChannelMember(1, os.getpid()), b"word"))
            counts.append((descriptors(), len(workers())))
        assert len(set(counts[1:])) == 1, f"descriptors or threads leak: {counts}"


def test_corosync_restarts_leak_nothing() -> None:
    asyncio.run(assert_restarts_leak_nothing(6))


@pytest.mark.apart
def test_200_corosync_restarts_leak_nothing() -> None:
    asyncio.run(assert_restarts_leak_nothing(200))


def test_idle_ports_do_not_wake_up() -> None:
    async def run() -> None:
        async with running_corosync(1) as engine, membership(engine), channel(engine):
            threads = workers()
            assert len(threads) == 2
            for _ in range(10):  # a thread may be just about to sleep
                before = [switches(t) for t in threads]
                await asyncio.sleep(1.5)
                if [switches(t) for t in threads] == before:
                    return
            pytest.fail("the threads keep waking up")

    asyncio.run(run())


@pytest.mark.long
def test_hung_corosync_blocks_neither_the_loop_nor_close() -> None:
    async def run() -> None:
        async with (
            running_corosync(1) as engine,
            membership(engine) as (quorum, _),
            channel(engine) as (port, recorder),
        ):
            async with hung(engine):
                for i in range(3000):
                    port.send(b"%d" % i)
                for _ in range(10):
                    quorum.evict(9, "it hangs")
                late, unheard = engine.channel(1, "late"), EventRecorder[ChannelEvent]()
                await late.start(unheard)
                late.send(b"nobody is there yet")
                async with asyncio.timeout(PATIENCE - 5):
                    await asyncio.gather(quorum.close(), port.close(), late.close())
                assert unheard.events == []
                assert len(workers()) == 3, "each port should block on a single thread"
            for thread in workers():
                await asyncio.to_thread(thread.join, PATIENCE)
            assert workers() == [], "the threads should exit when corosync resumes"
            assert recorder.events == [], "no event may follow close"

    asyncio.run(run())


def test_messages_sent_during_a_hang_are_delivered_in_order() -> None:
    async def run() -> None:
        async with running_corosync(1) as engine, channel(engine) as (port, recorder):
            payloads = [b"%d " % i + b"x" * 4096 for i in range(3000)]
            async with hung(engine):
                for payload in payloads:
                    port.send(payload)
                assert port._link is not None
                assert port._link._unsent, "the test must send more than corosync's buffer holds"
                await asyncio.sleep(0)
            received = await recorder.until(lambda e: len([x for x in e if isinstance(x, Delivered)]) == len(payloads))
            assert [e.payload for e in received if isinstance(e, Delivered)] == payloads

    asyncio.run(run())


def test_channel_goes_down_and_rejoins_when_corosync_accepts_no_messages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(channel_module, "MAX_UNSENT", 1 << 20)

    async def run() -> None:
        async with running_corosync(1) as engine, channel(engine) as (port, recorder):
            async with hung(engine):
                while port._link is None or port._link._size < 1 << 19:
                    port.send(b"x" * 65536)
                for _ in range(20):
                    port.send(b"x" * 65536)
                down = (await recorder.until(has(ChannelDown)))[-1]
                assert isinstance(down, ChannelDown)
                assert "is not accepting messages" in down.reason
            await recorder.until(has(ChannelRing))
            port.send(b"again")
            await recorder.last(Delivered(ChannelMember(1, os.getpid()), b"again"))

    asyncio.run(run())


def test_unresponsive_corosync_is_reported_and_reconnected_after_a_kill(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(session_module, "CONNECT_SECONDS", 0.05)

    async def run() -> None:
        async with running_corosync(1) as engine:
            await engine.do(1, "hang")
            port, recorder = engine.membership(1, "o2cb"), EventRecorder[MembershipEvent]()
            await port.start(recorder)
            (down,) = await recorder.until(bool)
            assert isinstance(down, EngineDown)
            assert "it is hung" in down.reason
            await engine.do(1, "kill")
            await engine.do(1, "start")
            received = [e for e in await recorder.until(has(Members)) if not isinstance(e, EngineDown)]
            assert [type(e) for e in received][:2] == [EngineUp, Members]
            assert len(workers()) == 1
            await port.close()

    asyncio.run(run())


def test_leave_is_delivered_after_all_sent_messages() -> None:
    async def run() -> None:
        async with (
            running_corosync(2) as engine,
            channel(engine, 2) as (_, recorder),
            channel(engine, 1) as (port, _other),
        ):
            await recorder.until(has(ChannelMembers))
            payloads = [b"%d " % i + b"x" * 1024 for i in range(5000)]
            for payload in payloads:
                port.send(payload)
            await port.close()
            gone = ChannelMembers((me(2),), (), ((me(1), Reason.LEAVE),))
            assert [e.payload for e in await recorder.last(gone) if isinstance(e, Delivered)] == payloads

    asyncio.run(run())


def me(node: int) -> ChannelMember:
    return ChannelMember(node, os.getpid())


def test_invalid_reload_changes_nothing_and_the_next_valid_one_is_read() -> None:
    async def run() -> None:
        async with running_corosync(1) as engine, membership(engine) as (_, recorder):
            cluster = engine.cluster
            file = cluster.seats[1].directory / "etc" / "corosync.conf"
            good = file.read_text()
            file.write_text(good.replace("token: 300", "token: none"))
            assert cluster.reload(1).returncode != 0
            file.write_text(good)
            assert cluster.reload(1).returncode == 0
            file.write_text(configuration((*cluster.members, Member.of(2)), cluster.settings))
            assert cluster.reload(1).returncode == 0
            received = await recorder.until(has(Configured))
            now = [e for e in received if isinstance(e, Configured)]
            assert len(now) == 1, "a reload without changes must not be reported"
            assert [n.number for n in now[0].nodes] == [1, 2]

    asyncio.run(run())


def test_rapid_reloads_never_yield_a_mixed_configuration() -> None:
    """The last event shows the last reload, even if others happened while the keys were being read."""

    async def run() -> None:
        async with running_corosync(1) as engine, membership(engine) as (_, recorder):
            cluster = engine.cluster
            for count in (40, 2, 30, 3, 20):
                members = (*cluster.members, *(Member.of(n) for n in range(2, count + 1)))
                cluster.configure(members)
                assert cluster.reload(1).returncode == 0
            last = await recorder.until(lambda e: any(isinstance(x, Configured) and len(x.nodes) == 20 for x in e))
            sizes = [len(e.nodes) for e in last if isinstance(e, Configured)]
            assert set(sizes) <= {40, 2, 30, 3, 20}, "a configuration mixes two reloads"

    asyncio.run(run())


def test_two_node_flag_is_reported_and_cleared_by_a_third_node() -> None:
    async def run() -> None:
        async with running_corosync(2, Settings(two_node=True)) as engine:
            port, recorder = engine.membership(1, "o2cb"), EventRecorder[MembershipEvent]()
            await port.start(recorder)
            up = (await recorder.until(has(Members)))[0]
            assert isinstance(up, EngineUp)
            assert (up.cluster, up.two_node, up.notes) == ("demo", True, ())
            await engine.do(2, "kill")
            last = (await recorder.until(has(Members)))[-1]
            assert isinstance(last, Members)
            assert (last.members, last.quorate) == ((1,), True)
            # A third node turns two_node off.
            cluster = engine.cluster
            cluster.settings = replace(cluster.settings, two_node=False)
            cluster.configure((*cluster.members, Member.of(3)))
            assert cluster.reload(1).returncode == 0
            await recorder.until(
                lambda e: any(isinstance(x, Configured) and len(x.nodes) == 3 and not x.two_node for x in e)
            )
            await port.close()

    asyncio.run(run())


def test_missing_quorum_provider_is_reported_with_the_setting_to_add() -> None:
    async def run() -> None:
        async with running_corosync(1) as engine:
            file = engine.cluster.seats[1].directory / "etc" / "corosync.conf"
            file.write_text(file.read_text().replace("provider: corosync_votequorum", ""))
            await engine.do(1, "stop")
            await engine.do(1, "start")
            port, recorder = engine.membership(1, "o2cb"), EventRecorder[MembershipEvent]()
            await port.start(recorder)
            # Until corosync has started, the port also reports that it is not running.
            received = await recorder.until(
                lambda e: any(isinstance(x, EngineDown) and "CS_ERR" not in x.reason for x in e)
            )
            down = received[-1]
            assert isinstance(down, EngineDown)
            assert "corosync has no quorum provider" in down.reason
            assert "provider: corosync_votequorum" in down.reason
            await port.close()

    asyncio.run(run())


@pytest.mark.skipif(platform.machine() not in SETRESUID, reason="the number of setresuid(2) is not known here")
def test_access_denied_is_reported_with_a_hint_at_uidgid() -> None:
    def nobody(enter: Callable[[], None]) -> Callable[[], None]:
        def entered() -> None:
            enter()
            # Raw system calls, so that only this thread becomes nobody.
            for call in (SETRESGID, SETRESUID):
                assert ctypes.CDLL(None).syscall(call[platform.machine()], 65534, 65534, 65534) == 0

        return entered

    async def run() -> None:
        async with running_corosync(1) as engine:
            port, recorder = CorosyncMembership("o2cb", nobody(engine.enter(1))), EventRecorder[MembershipEvent]()
            await port.start(recorder)
            (down,) = await recorder.until(bool)
            assert isinstance(down, EngineDown)
            assert "CS_ERR_ACCESS (11)" in down.reason
            assert "uidgid.d" in down.reason
            await port.close()

    asyncio.run(run())


def test_node_does_not_join_while_the_ring_is_too_large(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> None:
        async with running_corosync(1) as engine:
            with monkeypatch.context() as few:
                few.setattr(nodelist, "MAX_RING_MEMBERS", 0)
                port, recorder = engine.channel(1, "ocfs2"), EventRecorder[ChannelEvent]()
                await port.start(recorder)
                (down,) = await recorder.until(bool)
                assert isinstance(down, ChannelDown)
                assert "node 1 cannot join the CPG group" in down.reason
                port.send(b"lost")
            received = await recorder.until(has(ChannelMembers))
            assert Delivered not in {type(e) for e in received}
            await port.close()

    asyncio.run(run())


def test_ports_work_with_socket_ipc() -> None:
    """Corosync can be configured to use sockets instead of shared memory (system.qb_ipc_type)."""

    async def run() -> None:
        settings = Settings(system=("qb_ipc_type: socket",))
        async with (
            running_corosync(1, settings) as engine,
            channel(engine) as (port, recorder),
            membership(engine) as (_, quorum),
        ):
            payloads = [b"%d " % i + b"x" * (i % 7 * 900) for i in range(2000)]
            async with hung(engine):
                for payload in payloads:
                    port.send(payload)
                await asyncio.sleep(0)
            received = await recorder.until(lambda e: len([x for x in e if isinstance(x, Delivered)]) == len(payloads))
            assert [e.payload for e in received if isinstance(e, Delivered)] == payloads
            before = descriptors()
            for _ in range(3):
                await engine.do(1, "kill")
                await recorder.until(has(ChannelDown))
                await quorum.until(has(EngineDown))
                await engine.do(1, "start")
                await recorder.until(has(ChannelRing))
                await quorum.until(has(Members))
            assert descriptors() == before

    asyncio.run(run())


def test_forced_shutdown_asks_nobody_and_is_given_as_the_reason() -> None:
    async def run() -> None:
        async with running_corosync(1) as engine, membership(engine) as (_, recorder):
            # corosync would wait for a missing answer longer than this test does.
            await engine.patience(1, 120)
            done = await asyncio.to_thread(engine.cluster.run, 1, ("corosync-cfgtool", "-H", "--force"))
            assert done.returncode == 0
            received = await recorder.until(has(EngineDown))
            assert ShutdownAsked not in {type(e) for e in received}
            assert isinstance(received[-1], EngineDown)
            assert "was stopped or restarted" in received[-1].reason

    asyncio.run(run())


def test_an_absent_channel_has_left_and_joins_the_same_corosync_again() -> None:
    def changes(events: list[ChannelEvent]) -> list[Reason]:
        found = (change for e in events if isinstance(e, ChannelMembers) for change in (*e.left, *e.joined))
        return [reason for member, reason in found if member.node == 1]

    async def run() -> None:
        async with running_corosync(2) as engine, channel(engine, 2) as (_, peer), channel(engine) as (port, own):
            async with port.absent("corosync stops"):
                await peer.until(lambda events: changes(events) == [Reason.JOIN, Reason.LEAVE])
                assert own.events[-1] == ChannelDown("corosync stops")
            await peer.until(lambda events: changes(events) == [Reason.JOIN])

    asyncio.run(run())


def test_exception_in_a_sink_is_reported_and_stops_its_events() -> None:
    async def run() -> None:
        reports: asyncio.Queue[dict[str, Any]] = asyncio.Queue()
        asyncio.get_running_loop().set_exception_handler(lambda _, context: reports.put_nowait(context))
        async with running_corosync(1) as engine:
            received: list[MembershipEvent] = []

            def sink(event: MembershipEvent) -> None:
                received.append(event)
                if isinstance(event, Members):
                    raise ZeroDivisionError

            port = engine.membership(1, "o2cb")
            await port.start(sink)
            report = await asyncio.wait_for(reports.get(), PATIENCE)
            assert isinstance(report["exception"], ZeroDivisionError)
            await engine.do(1, "kill")
            await port.close()
            assert ([type(e) for e in received], reports.qsize()) == ([EngineUp, Members], 0)

    asyncio.run(run())


def test_internal_error_is_reported_and_the_port_reconnects(monkeypatch: pytest.MonkeyPatch) -> None:
    """A port that stopped silently would leave its daemon with a stale membership forever."""

    async def run() -> None:
        reports: asyncio.Queue[dict[str, Any]] = asyncio.Queue()
        asyncio.get_running_loop().set_exception_handler(lambda _, context: reports.put_nowait(context))
        async with running_corosync(2) as engine, membership(engine) as (_, recorder):
            with monkeypatch.context() as patch:
                patch.setattr("libo2cb.engine.corosync.assembler.QuorumTracker.handle", _fails)
                await engine.do(2, "kill")
                report = await asyncio.wait_for(reports.get(), PATIENCE)
                assert isinstance(report["exception"], ZeroDivisionError)
                (*_, down) = await recorder.until(has(EngineDown))
                assert isinstance(down, EngineDown)
                assert "internal error while handling a corosync event: ZeroDivisionError" in down.reason
            received = await recorder.until(has(Members))
            assert {EngineUp, Members} <= {type(e) for e in received}
            assert isinstance(received[-1], Members)
            assert received[-1].members == (1,)
            # Likewise for an error outside dispatch, while the configuration is read.
            with monkeypatch.context() as patch:
                patch.setattr(nodelist, "read", _fails)
                await engine.add(3, "10.99.0.3")
                assert isinstance((await asyncio.wait_for(reports.get(), PATIENCE))["exception"], ZeroDivisionError)
                await recorder.until(has(EngineDown))
            received = await recorder.until(has(Members))
            up = next(e for e in received if isinstance(e, EngineUp))
            assert [n.number for n in up.nodes] == [1, 2, 3]

    asyncio.run(run())


def _fails(*_: object, **__: object) -> None:
    raise ZeroDivisionError


def test_descriptor_shortage_is_reported_and_the_port_connects_later(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> None:
        async with running_corosync(1) as engine:
            port, recorder = engine.membership(1, "o2cb"), EventRecorder[MembershipEvent]()
            before = descriptors()
            with monkeypatch.context() as patch:
                patch.setattr(os, "dup", _no_descriptor)
                await port.start(recorder)
                (down,) = await recorder.until(has(EngineDown))
                assert isinstance(down, EngineDown)
                assert down.reason.startswith("this process cannot connect to corosync: Too many open files; let ")
            await recorder.until(has(Members))
            await port.close()
            assert descriptors() <= before + 1  # the event loop's descriptor

    asyncio.run(run())


def _no_descriptor(_fd: int) -> int:
    raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))


def test_partial_connection_is_closed_and_retried() -> None:
    """Each connection takes 3 MB of /dev/shm, and there is room for one."""

    async def run() -> None:
        async with running_corosync(1) as engine:
            await room(engine, "$(( $(df -B1 --output=used /dev/shm | tail -1) + 5000000 ))")
            port, recorder = engine.membership(1, "o2cb"), EventRecorder[MembershipEvent]()
            before = descriptors()
            await port.start(recorder)
            (down,) = await recorder.until(has(EngineDown))
            assert isinstance(down, EngineDown)
            assert "CS_ERR_NO_SPACE" in down.reason
            assert "make /dev/shm larger" in down.reason
            await room(engine, "1g")
            await recorder.until(has(Members))
            await port.close()
            assert descriptors() <= before + 1  # the event loop's descriptor

    async def room(engine: Corosync, size: str) -> None:
        remount = f"mount -o remount,size={size} /dev/shm"
        done = await asyncio.to_thread(engine.cluster.run, 1, ("sh", "-c", remount))
        assert done.returncode == 0, done.stderr

    asyncio.run(run())


def test_eviction_works_with_a_reason_of_any_length() -> None:
    """Corosync accepts 255 bytes, and a daemon's description of a garbled message may be longer."""

    async def run() -> None:
        async with running_corosync(2) as engine, membership(engine) as (port, recorder):
            port.evict(2, "ü" * 200)
            await recorder.until(lambda events: any(isinstance(e, Members) and e.members == (1,) for e in events))
            process = engine.cluster.seats[2].corosync
            assert process is not None
            assert await asyncio.to_thread(process.wait, PATIENCE) == 255

    asyncio.run(run())


def test_port_starts_only_once_and_can_be_closed_unstarted() -> None:
    async def run() -> None:
        async with running_corosync(1) as engine, membership(engine) as (port, _):
            with pytest.raises(RuntimeError, match="already been started"):
                await port.start(lambda _: None)
            await engine.channel(1, "never").close()

    asyncio.run(run())


def test_a_caller_that_fetches_messages_itself_learns_of_the_end_of_corosync() -> None:
    async def scenario() -> None:
        async with running_corosync(1) as engine, channel(engine) as (port, recorder):
            fd, receive = port.source()

            def fetch() -> tuple[int, bytes] | None:
                assert select.select([fd], [], [], PATIENCE)[0]
                return receive()

            port.send(b"fetched")
            assert fetch() == (1, b"fetched")
            assert receive() is None
            engine.cluster.kill(1)
            assert fetch() is None
            assert port.source() is None
            assert [type(e) for e in await recorder.until(has(ChannelDown))] == [ChannelDown]

    asyncio.run(scenario())
