"""The contract of libo2cb.engine.port, tested on every engine."""

import asyncio
import os
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from itertools import dropwhile

import pytest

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
from tests.engine.adapters import ENGINES, Engine, listeners, o2cb

Make = Callable[[], AbstractAsyncContextManager[Engine]]

on_all_engines = pytest.mark.parametrize("make", ENGINES)
not_on_o2cb = pytest.mark.parametrize("make", [each for each in ENGINES if each is not o2cb])
"""test_o2cb.py and tests/real/vm/o2cb cover what it does instead."""
ALL = (1, 2, 3)


def me(node: int) -> ChannelMember:
    return ChannelMember(node, os.getpid())


def left(reason: Reason, node: int) -> Callable[[list[ChannelEvent]], bool]:
    return lambda seen: any(
        isinstance(e, ChannelMembers) and (me(node), reason) in e.left and me(node) not in e.members for e in seen
    )


def joined(node: int) -> Callable[[list[ChannelEvent]], bool]:
    return lambda seen: any(isinstance(e, ChannelMembers) and me(node) in e.members for e in seen)


def before_leave(node: int, seen: list[ChannelEvent]) -> list[Delivered]:
    end = next(i for i, e in enumerate(seen) if isinstance(e, ChannelMembers) and e.left == ((me(node), Reason.LEAVE),))
    return [e for e in seen[:end] if isinstance(e, Delivered)]


def members(*nodes: int) -> Callable[[list[MembershipEvent]], bool]:
    return lambda seen: any(isinstance(e, Members) and e.members == nodes for e in seen)


def configured(*nodes: int) -> Callable[[list[MembershipEvent]], bool]:
    """Condition: a configuration with these nodes has arrived."""
    return lambda seen: any(isinstance(e, Configured) and set(nodes) <= {n.number for n in e.nodes} for e in seen)


def at(node: int, address: str) -> Callable[[list[MembershipEvent]], bool]:
    """Condition: a configuration in which this node has this address has arrived."""
    return lambda seen: any(
        isinstance(e, Configured) and (node, address) in {(n.number, n.address) for n in e.nodes} for e in seen
    )


def ring_of(*nodes: int) -> Callable[[list[ChannelEvent]], bool]:
    return lambda seen: any(isinstance(e, ChannelRing) and e.nodes == nodes for e in seen)


def changes(seen: list[MembershipEvent]) -> tuple[set[int], set[int]]:
    """All joined and all departed nodes; corosync may reach a ring by way of a smaller one."""
    events = [e for e in seen if isinstance(e, Members)]
    return {n for e in events for n in e.joined}, {n for e in events for n in e.left}


def one_change_and_then_the_ring(seen: list[ChannelEvent]) -> bool:
    """Whether one membership change is followed only by rings, of which the first may be smaller."""
    return [type(e) for e in seen] == [ChannelMembers, *[ChannelRing] * (len(seen) - 1)]


def last_members(seen: list[MembershipEvent]) -> Members:
    return [e for e in seen if isinstance(e, Members)][-1]


def last_ring(seen: list[ChannelEvent]) -> ChannelRing:
    return [e for e in seen if isinstance(e, ChannelRing)][-1]


@on_all_engines
def test_port_delivers_engine_up_members_and_configuration_changes(make: Make) -> None:
    async def run() -> None:
        async with listeners(make) as cluster:
            port = cluster.engine.membership(2, "first")
            received: list[MembershipEvent] = []
            came = asyncio.Event()

            def sink(event: MembershipEvent) -> None:
                received.append(event)
                if len(received) == 2:
                    came.set()

            await port.start(sink)
            await asyncio.wait_for(came.wait(), 30)
            up, now = received
            assert isinstance(up, EngineUp)
            assert (up.local, [n.number for n in up.nodes]) == (2, list(ALL))
            assert isinstance(now, Members)
            assert (now.quorate, now.members, now.joined, now.left) == (True, ALL, ALL, ())
            await port.close()
            _, recorder = await cluster.membership(1)
            await cluster.engine.add(4, "10.99.0.4")
            event = next(e for e in await recorder.until(configured(4)) if isinstance(e, Configured))
            assert [(n.number, n.name, n.address) for n in event.nodes][3:] == [(4, "n4", "10.99.0.4")]
            assert event.nodes[:3] == up.nodes
            assert len(received) == 2, "nothing is delivered after close"

    asyncio.run(run())


@on_all_engines
def test_messages_are_totally_ordered_and_precede_their_senders_leave(make: Make) -> None:
    async def run() -> None:
        async with listeners(make) as cluster:
            ports = [await cluster.channel(n) for n in ALL]
            for i in range(40):
                for n, (port, _) in zip(ALL, ports, strict=True):
                    port.send(b"%d from %d" % (i, n))
                    await asyncio.sleep(0)
            port, _ = ports[2]
            port.send(b"x" * 65536)
            await port.close()
            messages = [before_leave(3, await recorder.until(left(Reason.LEAVE, 3))) for _, recorder in ports[:2]]
            assert messages[0] == messages[1]
            assert [e.payload for e in messages[0] if e.sender == me(3)] == [
                *(b"%d from 3" % i for i in range(40)),
                b"x" * 65536,
            ]
            first, recorder = ports[0]
            first.send(b"own")
            await recorder.last(Delivered(me(1), b"own"))

    asyncio.run(run())


@on_all_engines
def test_a_payload_beyond_64_kib_is_refused(make: Make) -> None:
    async def run() -> None:
        async with listeners(make) as cluster:
            port, recorder = await cluster.channel(1)
            with pytest.raises(ValueError, match="65536"):
                port.send(b"x" * 65537)
            port.send(b"small")
            await recorder.last(Delivered(me(1), b"small"))

    asyncio.run(run())


@on_all_engines
def test_killed_process_is_reported_as_procdown_after_its_last_message(make: Make) -> None:
    async def run() -> None:
        async with listeners(make) as cluster:
            _, recorder = await cluster.channel(1)
            _, quorum = await cluster.membership(1)
            command = [*cluster.engine.member(3), "ocfs2", "word"]
            child = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
            assert child.stdout is not None
            assert await child.stdout.readline() == b"joined\n"
            child.kill()
            await child.wait()
            victim = ChannelMember(3, child.pid)
            gone = ChannelMembers((me(1),), (), ((victim, Reason.PROCDOWN),))
            received = await recorder.last(gone)
            assert received[0] == ChannelMembers((me(1), victim), ((victim, Reason.JOIN),), ())
            assert received[-2:] == [Delivered(victim, b"word"), gone]
            assert quorum.events == [], "a process failure is not a node failure"

    asyncio.run(run())


@on_all_engines
def test_crash_is_reported_as_nodedown_followed_by_the_ring(make: Make) -> None:
    async def run() -> None:
        async with listeners(make) as cluster:
            (_, recorder), (_, dead) = await cluster.channel(1), await cluster.channel(3)
            (_, quorum), (_, lost) = await cluster.membership(1), await cluster.membership(3)
            await recorder.until(bool)
            await cluster.engine.do(3, "kill")
            received = await recorder.until(ring_of(1, 2))
            assert one_change_and_then_the_ring(received)
            assert left(Reason.NODEDOWN, 3)(received)
            reported = await quorum.until(members(1, 2))
            assert 3 in changes(reported)[1]
            now = last_members(reported)
            assert now.quorate
            assert now.ring == last_ring(received).ring, "both streams name the same ring"
            assert isinstance((await dead.until(bool))[-1], ChannelDown)
            assert isinstance((await lost.until(bool))[-1], EngineDown)
            await cluster.engine.do(3, "start")
            back = await lost.until(members(*ALL))
            if make is o2cb:  # the node may read that it was removed before it sees that its heartbeat has ended
                back = list(dropwhile(lambda event: isinstance(event, EngineDown), back))
            assert isinstance(back[0], EngineUp), "EngineUp must come first"
            # A fresh engine is first alone and without quorum. A listener that connects late does not see that.
            alone = [e for e in back if isinstance(e, Members) and e.members == (3,)]
            assert not any(e.quorate for e in alone)
            assert isinstance(back[1], Members)
            assert (back[1].joined, back[1].left) == (back[1].members, ())
            # The port has rejoined by itself, before or after the node met the others.
            again = await recorder.until(lambda e: ring_of(*ALL)(e) and joined(3)(e))
            assert last_ring(await dead.until(ring_of(*ALL))).ring == last_ring(again).ring

    asyncio.run(run())


@on_all_engines
def test_clean_stop_is_reported_as_procdown_and_then_the_ring(make: Make) -> None:
    async def run() -> None:
        async with listeners(make) as cluster:
            (_, recorder), (_, _gone) = await cluster.channel(1), await cluster.channel(3)
            _, quorum = await cluster.membership(1)
            await recorder.until(bool)
            await cluster.engine.do(3, "stop")
            received = await recorder.until(ring_of(1, 2))
            assert one_change_and_then_the_ring(received)
            assert left(Reason.PROCDOWN, 3)(received)
            assert 3 in changes(await quorum.until(members(1, 2)))[1]

    asyncio.run(run())


@on_all_engines
def test_a_node_comes_back_with_another_address(make: Make) -> None:
    async def run() -> None:
        async with listeners(make) as cluster:
            _, recorder = await cluster.membership(1)
            await cluster.engine.do(3, "stop")
            await recorder.until(members(1, 2))
            await cluster.engine.readdress(3, "10.99.0.99")
            now = [e for e in await recorder.until(at(3, "10.99.0.99")) if isinstance(e, Configured)][-1]
            assert [n.number for n in now.nodes] == list(ALL)
            await cluster.engine.do(3, "start")
            assert 3 in changes(await recorder.until(members(*ALL)))[0]
            _, there = await cluster.membership(3, "other")
            assert there.events == []

    asyncio.run(run())


@not_on_o2cb  # there the node leaves in one event, and joins in the next
def test_a_fast_restart_is_one_event_with_the_node_in_both_lists(make: Make) -> None:

    async def run() -> None:
        async with listeners(make) as cluster:
            (_, recorder), (_, _other) = await cluster.channel(1), await cluster.channel(3)
            _, quorum = await cluster.membership(1)
            await recorder.until(bool)
            await cluster.engine.do(3, "restart")
            # With corosync, the adapter first reloads a longer token, which is reported as Configured.
            received = await quorum.until(lambda events: any(isinstance(each, Members) for each in events))
            (event,) = (each for each in received if not isinstance(each, Configured))
            assert (event.members, event.joined, event.left) == (ALL, (3,), (3,))
            assert left(Reason.NODEDOWN, 3)(await recorder.until(ring_of(*ALL)))
            assert quorum.events == []

    asyncio.run(run())


@not_on_o2cb  # there a partition blocks the log until it heals or one side has reset itself
def test_partition_and_merge_are_reported_on_both_sides(make: Make) -> None:

    async def run() -> None:
        async with listeners(make) as cluster:
            (_, recorder), (port, alone) = await cluster.channel(1), await cluster.channel(3)
            (_, quorum), (_, lonely) = await cluster.membership(1), await cluster.membership(3)
            await recorder.until(bool)
            await cluster.engine.cut([1, 2], [3])
            assert left(Reason.NODEDOWN, 3)(await recorder.until(ring_of(1, 2)))
            assert left(Reason.NODEDOWN, 1)(await alone.until(ring_of(3)))
            assert last_members(await quorum.until(members(1, 2))).quorate
            assert not last_members(await lonely.until(members(3))).quorate
            port.send(b"not gated by quorum")
            await alone.last(Delivered(me(3), b"not gated by quorum"))
            await cluster.engine.heal()
            received = await recorder.until(ring_of(*ALL))
            up = ChannelMembers((me(1), me(3)), ((me(3), Reason.NODEUP),), ())
            assert one_change_and_then_the_ring(received), "messages from the other side must not be delivered"
            assert received[0] == up, "the pid should be the same"
            assert changes(await lonely.until(members(*ALL)))[0] >= {1, 2}

    asyncio.run(run())


@not_on_o2cb  # there a node never has a ring of its own: it reads that it was removed, and its ports go down
def test_paused_node_sees_all_others_leave_and_return(make: Make) -> None:

    async def run() -> None:
        async with listeners(make) as cluster:
            (_, recorder), (port, paused) = await cluster.channel(1), await cluster.channel(3)
            _, lonely = await cluster.membership(3)
            await recorder.until(bool)
            await cluster.engine.do(3, "hang")
            assert left(Reason.NODEDOWN, 3)(await recorder.until(ring_of(1, 2)))
            assert (paused.events, lonely.events) == ([], [])
            early = Delivered(me(3), b"sent during the pause")
            port.send(early.payload)
            await cluster.engine.do(3, "resume")
            received = await lonely.until(members(*ALL))
            assert changes(received) == ({1, 2}, {1, 2})
            port.send(b"for all")
            reported = await paused.last(Delivered(me(3), b"for all"))
            # A corosync that resumes finds both the message and its expired token, and may begin with either.
            assert reported.count(early) == 1
            assert left(Reason.NODEDOWN, 1)(reported)
            before = reported[: reported.index(early)]
            is_shared = any(isinstance(e, ChannelMembers) and (me(1), Reason.NODEUP) in e.joined for e in before)
            back = await recorder.last(Delivered(me(3), b"for all"))
            assert any(isinstance(e, ChannelMembers) and e.joined == ((me(3), Reason.NODEUP),) for e in back)
            assert [e.payload for e in back if isinstance(e, Delivered)] == [early.payload] * is_shared + [
                b"for all"
            ], "another node should get it only if the sender had seen that node return"

    asyncio.run(run())


@not_on_o2cb  # there a node never has a ring of its own: it reads that it was removed, and its ports go down
def test_paused_node_completes_only_one_round_trip_in_its_old_ring(make: Make) -> None:
    """The premise of `ROUND_TRIPS` in ocfs2_controld/fence/timing.py."""

    async def run() -> None:
        async with listeners(make) as cluster:
            (_, recorder), (port, paused) = await cluster.channel(1), await cluster.channel(3)
            await recorder.until(bool)
            await cluster.engine.do(3, "hang")
            await recorder.until(ring_of(1, 2))
            port.send(b"first")
            await cluster.engine.do(3, "resume")
            received = await paused.last(Delivered(me(3), b"first"))
            port.send(b"second")
            received += await paused.last(second := Delivered(me(3), b"second"))
            assert left(Reason.NODEDOWN, 1)(received[: received.index(second)])

    asyncio.run(run())


@on_all_engines
def test_evicted_node_leaves_the_ring_and_its_ports_go_down(make: Make) -> None:
    async def run() -> None:
        async with listeners(make) as cluster:
            (port, quorum), (_, lost) = await cluster.membership(1), await cluster.membership(3)
            _, dead = await cluster.channel(3)
            port.evict(99, "nobody is there")
            port.evict(3, "its daemon is away for too long")
            reported = await quorum.until(members(1, 2))
            assert last_members(reported).quorate
            assert 3 in changes(reported)[1]
            assert isinstance((await lost.until(bool))[-1], EngineDown)
            assert isinstance((await dead.until(bool))[-1], ChannelDown)
            await cluster.engine.do(3, "start")
            assert 3 in changes(await quorum.until(members(*ALL)))[0]

    asyncio.run(run())


@pytest.mark.parametrize(
    ("first", "second", "stopped"), [(True, True, True), (True, False, False), (True, None, False)]
)
@not_on_o2cb  # there nobody is asked: the pin keeps the heartbeat from stopping
def test_shutdown_needs_the_consent_of_every_listener(
    make: Make, first: bool, second: bool | None, stopped: bool
) -> None:

    async def run() -> None:
        async with listeners(make) as cluster:
            ports = [await cluster.membership(3, name) for name in ("o2cb", "ocfs2")]
            asked = asyncio.create_task(cluster.engine.ask_shutdown(3, 0.5 if second is None else 30))
            for (port, recorder), allow in zip(ports, (first, second), strict=True):
                (event,) = await recorder.until(bool)
                assert isinstance(event, ShutdownAsked)
                if allow is not None:
                    port.answer_shutdown(event.question, allow, "because")
            assert await asked is stopped
            if stopped:
                assert isinstance((await ports[0][1].until(bool))[-1], EngineDown)
            else:
                ports[1][0].answer_shutdown(1, True, "too late")
                await cluster.engine.add(4, "10.99.0.4")
                assert EngineDown not in {type(e) for e in await ports[0][1].until(configured(4))}, (
                    "the engine should keep running"
                )

    asyncio.run(run())
