"""The hub: its skew, delivery order and history, and misbehaving clients."""

import asyncio
import json
import socket
import sys

import pytest

from libo2cb.engine.port import ChannelEvent, ChannelMembers, Delivered, EngineDown, EngineUp, Members, MembershipEvent
from libo2cb.sandbox.connection import Connection
from libo2cb.sandbox.engine.ports import SandboxChannel, SandboxMembership
from libo2cb.sandbox.engine.wire import MAX_LINE, Json, decode, encode
from libo2cb.sandbox.hub_client import HubError
from tests.engine.hubs import RunningHub, running_hub, start_hub
from tests.engine.recorder import EventRecorder

A, B = "o2cb_controld", "ocfs2_controld"


async def membership(
    hub: RunningHub, node: str, listener: str
) -> tuple[SandboxMembership, EventRecorder[MembershipEvent]]:
    port, recorder = SandboxMembership(hub.path, node, listener), EventRecorder[MembershipEvent]()
    await port.start(recorder)
    await recorder.until(lambda events: any(isinstance(e, Members) for e in events))
    return port, recorder


async def partition_and_heal(hub: RunningHub, times: int, *recorders: EventRecorder[MembershipEvent]) -> None:
    """Repeatedly partition n3 and heal, and wait each time until all listeners have the event."""
    for _ in range(times):
        await hub.ask("cut", groups=[["n3"]])
        for recorder in recorders:
            await recorder.until(lambda events: any(isinstance(e, Members) for e in events))
        await hub.ask("heal")
        for recorder in recorders:
            await recorder.until(lambda events: any(isinstance(e, Members) for e in events))


def firsts(hub: RunningHub) -> list[str]:
    """For each later ring that both listeners of n1 received, the one that received it first."""
    received: dict[str, list[str]] = {}
    for line in hub.history():
        if line["op"] == "deliver" and line["node"] == 1 and line["kind"] == "Members":
            received.setdefault(line["ring"], []).append(line["listener"])
    return [who[0] for who in list(received.values())[1:] if len(who) == 2]


@pytest.mark.parametrize("order", [(A, B), (B, A), ()])
def test_the_skew_is_seeded_or_forced(order: tuple[str, ...]) -> None:
    async def run() -> None:
        async with running_hub(3, seed=7) as hub:
            ports = [await membership(hub, "n1", name) for name in (A, B)]
            await hub.ask("order", node="n1", listeners=order)
            await partition_and_heal(hub, 10, *(recorder for _, recorder in ports))
            assert len(firsts(hub)) == 20
            assert set(firsts(hub)) == ({order[0]} if order else {A, B})
            for port, _ in ports:
                await port.close()

    asyncio.run(run())


def test_forced_order_waits_for_the_first_listeners_acknowledgement() -> None:
    async def run() -> None:
        async with running_hub(3) as hub:
            port, recorder = await membership(hub, "n1", B)
            # A raw listener that reads but does not acknowledge, as if it were still busy with the event.
            reader, writer = await asyncio.open_unix_connection(hub.path)
            writer.write(encode({"op": "listen", "node": "n1", "listener": A}))
            seen: list[Json] = [decode(await reader.readline()) for _ in range(2)]
            writer.write(encode({"op": "ack", "count": 2}))
            await hub.ask("order", node="n1", listeners=[A, B])
            await hub.ask("engine", node="n3", do="kill")
            seen.append(decode(await reader.readline()))
            assert seen[-1]["members"] == [1, 2]
            for _ in range(20):  # each request makes the hub reconsider its deliveries
                await hub.ask("order", node="n1", listeners=[A, B])
            acked = len(hub.history())
            assert recorder.events == []
            writer.write(encode({"op": "ack", "count": 3}))
            await recorder.until(bool)
            reported = [i for i, x in enumerate(hub.history()) if x["op"] == "deliver" and x["listener"] == B]
            assert reported[-1] >= acked
            writer.close()
            await writer.wait_closed()
            await port.close()

    asyncio.run(run())


def test_a_held_stream_delivers_nothing_until_it_is_released() -> None:
    async def run() -> None:
        async with running_hub(3) as hub:
            port, recorder = await membership(hub, "n1", B)
            channel, word = SandboxChannel(hub.path, "n1", B), EventRecorder[ChannelEvent]()
            await channel.start(word)
            await word.until(lambda events: len(events) == 2)
            await hub.ask("hold", node="n1", what=f"{B}.channel")
            await hub.ask("engine", node="n3", do="kill")
            await recorder.until(bool)
            await hub.ask("release", node="n1", what=B)
            await word.until(bool)
            history = [(x["op"], x.get("stream")) for x in hub.history()]
            reported = max(i for i, x in enumerate(history) if x == ("deliver", "channel"))
            assert reported > history.index(("release", None)) > history.index(("hold", None))
            with pytest.raises(HubError, match="not held"):
                await hub.ask("release", node="n1", what=B)
            with pytest.raises(HubError, match="neither LISTENER"):
                await hub.ask("hold", node="n1", what="x.y")
            await port.close()
            await channel.close()

    asyncio.run(run())


def test_client_that_does_not_read_is_dropped_without_affecting_others() -> None:
    async def run() -> None:
        async with running_hub(2) as hub:
            port, recorder = SandboxChannel(hub.path, "n1", B), EventRecorder[ChannelEvent]()
            await port.start(recorder)
            await recorder.until(bool)
            with socket.socket(socket.AF_UNIX) as lazy:
                lazy.connect(hub.path)
                lazy.sendall(encode({"op": "join", "node": "n2", "listener": B}))
                for _ in range(200):
                    port.send(b"x" * 65536)
                    await asyncio.sleep(0)
                await recorder.until(lambda events: any(isinstance(e, ChannelMembers) and e.left for e in events))
            port.send(b"still here")
            await recorder.until(
                lambda events: any(isinstance(e, Delivered) and e.payload == b"still here" for e in events)
            )
            causes = [x["cause"] for x in hub.history() if x["op"] == "detach"]
            assert causes == ["dropped"]
            await port.close()

    asyncio.run(run())


@pytest.mark.parametrize(
    ("output", "answer"),
    [
        (b"nonsense\n", "invalid request"),
        (b"[1]\n", "invalid request"),
        (b'{"op": "fly"}\n', "unknown request 'fly'"),
        (b'{"op": "boot"}\n', "'node' is missing"),
        (b'{"op": "boot", "node": "n9", "boot": "x"}\n', "the nodes are n1, n2"),
        (b'{"op": "listen", "node": "n1", "listener": ""}\n', "1 to 128"),
        (b'{"op": "listen", "node": "n1", "listener": "a"}\n{"op": "send", "payload": ""}\n', "not a valid request"),
        (b'{"op": "join", "node": "n1", "listener": "a"}\n{"op": "send", "payload": "?"}\n', "invalid request"),
        (b"x" * (MAX_LINE + 1), "at most"),
    ],
)
def test_invalid_request_gets_an_error_reply(output: bytes, answer: str) -> None:
    async def run() -> None:
        async with running_hub(2, engines=False) as hub:
            reader, writer = await asyncio.open_unix_connection(hub.path)
            writer.write(output)
            lines = [decode(await reader.readline())]
            while "error" not in lines[-1]:
                lines.append(decode(await reader.readline()))
            assert answer in lines[-1]["error"]
            writer.close()
            await writer.wait_closed()
            assert len((await hub.ask("status"))["nodes"]) == 2

    asyncio.run(run())


def test_final_message_is_read_although_writing_to_its_sender_fails() -> None:
    async def run() -> None:
        received: list[object] = []
        over = asyncio.Event()

        def lost(_: Connection) -> None:
            over.set()

        ours, theirs = socket.socketpair()
        connection = Connection(lambda _, message: received.append(message), lost)
        await asyncio.get_running_loop().connect_accepted_socket(lambda: connection, ours)
        with theirs:
            theirs.sendall(encode({"op": "last"}))
        connection.send({"event": "refused by the kernel"})  # before the loop has polled for input
        await asyncio.wait_for(over.wait(), 30)
        assert received == [{"op": "last"}]

    asyncio.run(run())


def test_duplicate_listener_is_refused_until_the_first_has_gone() -> None:
    async def run() -> None:
        async with running_hub(2) as hub:
            first, _ = await membership(hub, "n1", A)
            second, recorder = SandboxMembership(hub.path, "n1", A), EventRecorder[MembershipEvent]()
            await second.start(recorder)
            (event,) = await recorder.until(bool)
            assert isinstance(event, EngineDown)
            assert "already" in event.reason
            await first.close()
            assert isinstance((await recorder.until(bool))[0], EngineUp), "EngineUp must come first"
            await second.close()

    asyncio.run(run())


def test_port_reports_a_missing_hub_once_and_reconnects() -> None:
    async def run() -> None:
        async with running_hub(2) as hub:
            port, recorder = await membership(hub, "n1", A)
            hub.process.kill()
            await hub.process.wait()
            late, other = SandboxMembership(hub.path, "n2", A), EventRecorder[MembershipEvent]()
            await late.start(other)
            for e in (recorder, other):
                (event,) = await e.until(bool)
                assert isinstance(event, EngineDown)
            again = await start_hub(hub.home)
            try:
                await again.ask("engine", node="n1", do="start")
                received = await recorder.until(lambda events: any(isinstance(e, Members) for e in events))
                assert isinstance(received[0], EngineUp)
                assert (await again.ask("status"))["nodes"][1]["engine"] == "down"
                assert other.events == [], "EngineDown must be reported only once"
            finally:
                again.process.kill()
                await again.process.wait()
            await port.close()
            await late.close()

    asyncio.run(run())


def test_history_records_events_and_the_plan_stores_the_configuration() -> None:
    async def run() -> None:
        async with running_hub(2) as hub:
            port, _ = await membership(hub, "n1", A)
            await hub.ask("boot", node="n2", boot="life")
            await hub.ask("readdress", node="n2", address="10.0.0.99")
            await hub.ask("power_off", node="n2")
            await hub.ask("dead", node="n2")
            await port.close()
            history = hub.history()
            assert [x["time"] for x in history] == sorted(x["time"] for x in history)
            ops = [(x["op"], x.get("node"), x.get("boot")) for x in history]
            off = ops.index(("power_off", 2, "life"))
            assert ops.index(("boot", 2, "life")) < off < ops.index(("dead", 2, "life"))
            engine, ring = (next(x for x in history[off:] if x["op"] == op) for op in ("engine", "ring"))
            assert (engine["node"], engine["state"], engine["cause"]) == (2, "down", "power_off")
            assert (ring["node"], ring["members"], ring["quorate"]) == (1, [1], False)
            plan = json.loads((hub.home / "nodes.json").read_bytes())
            assert plan["nodes"][1] == [2, "n2", "10.0.0.99"]

    asyncio.run(run())


def test_second_hub_in_one_directory_is_refused() -> None:
    async def run() -> None:
        async with running_hub(1) as hub:
            command = ("-m", "libo2cb.sandbox.hub", "--home", str(hub.home))
            pipe = asyncio.subprocess.PIPE
            other = await asyncio.create_subprocess_exec(sys.executable, *command, stderr=pipe)
            _, errors = await other.communicate()
            assert other.returncode == 1
            assert b"already has a hub" in errors
            assert (await hub.ask("status"))["nodes"], "the first hub should still serve"

    asyncio.run(run())
