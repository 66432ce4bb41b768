"""Every queue, buffer and table has a limit and reports reaching it, and the manual has the right numbers."""

import ast
import asyncio
import base64
import contextlib
import errno
import importlib
import os
import re
import socket
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import pytest

from libo2cb.engine.port import ChannelDown, ChannelEvent, ChannelMember, ChannelMembers, ChannelRing, Delivered, Reason
from libo2cb.events import Event, Log
from libo2cb.kernel.locks import LockDirectory
from libo2cb.kernel.tasks.processes import Process
from libo2cb.sandbox import hub as sandbox_hub
from libo2cb.sandbox.engine.ports import SandboxChannel
from libo2cb.sandbox.engine.wire import MAX_LINE, MAX_PAYLOAD
from libo2cb.sandbox.engine.wire import encode as line
from libo2cb.sandbox.plan import Plan
from o2cb_controld import events as o2ev
from o2cb_controld.controller import step as o2step
from o2cb_controld.state import ShutdownPhase
from ocfs2_controld.core import events as ev
from ocfs2_controld.core.table import MAX_GROUPS
from ocfs2_controld.drivers.links.process_watch import ProcessWatch
from ocfs2_controld.runtime.ordering_client import OrderingClient
from ocfs2_controld.runtime.queries import FirstSeen
from ocfs2_controld.runtime.transport import Transport, TransportEvent
from protocol import client, ordering
from protocol import group as words
from protocol.frozen import FrozenMap
from protocol.group import (
    Assembler,
    BadEnvelope,
    Claim,
    Envelope,
    Goodbye,
    Inside,
    Statement,
    View,
    ViewMember,
    wire,
)
from protocol.identity import Life, NodeIdentity, Ring
from tests.cluster.manual import F, ManualCluster
from tests.cluster.simulated import uuid
from tests.engine.hubs import running_hub
from tests.engine.recorder import PATIENCE, EventRecorder
from tests.support.lock_granter import DEADLINE, US, Granter
from tests.support.o2cb_daemon import Lab, Peer, play
from tests.support.o2cb_states import settled

ROOT = Path(__file__).parents[2]
PAGE = ROOT / "docs/internals" / "invariants.md"
B = "ocfs2_controld"


# The page.


def test_documented_limits_match_the_code() -> None:
    named = re.findall(r"`([\w.]+)\.([A-Z_]+)` = (\d+)", PAGE.read_text())
    assert len(named) > 10
    wrong = {f"{m}.{n}": v for m, n, v in named if str(getattr(importlib.import_module(m), n)).partition(".")[0] != v}
    assert wrong == {}


@pytest.mark.parametrize(
    ("page", "words", "constant"),
    [
        ("docs/limits.md", "A node can use {} filesystems", "ocfs2_controld.mount.requests.MAX_FILESYSTEMS"),
        ("docs/limits.md", "a cluster {}.", "ocfs2_controld.core.table.MAX_GROUPS"),
        ("docs/limits.md", "up to {} mount points and tools", "ocfs2_controld.mount.requests.MAX_SERVICES"),
        ("docs/limits.md", "A user can have {:,} POSIX", "ocfs2_controld.plugins.plocks.quota.MAX_PER_USER"),
        ("docs/limits.md", "all users together {:,}", "ocfs2_controld.plugins.plocks.quota.MAX_PER_NODE"),
        ("docs/fencing.md", "last {} bytes of its output", "libo2cb.fence.runner.MAX_OUTPUT_BYTES"),
        ("docs/dlm-users.md", "; {} nodes at most", "protocol.dlm_tool.MAX_NODES"),
        ("docs/operations.md", "does not answer in {} s", "protocol.grow.SECONDS"),
    ],
)
def test_limits_in_the_operator_pages_match_the_code(page: str, words: str, constant: str) -> None:
    module, _, name = constant.rpartition(".")
    value = int(getattr(importlib.import_module(module), name))
    assert words.format(value) in " ".join((ROOT / page).read_text().split())


# ocfs2_controld: clients and filesystems.


def test_filesystem_beyond_the_limit_is_refused_with_a_reason(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ocfs2_controld.mount.limits.MAX_FILESYSTEMS", 2)
    cluster = ManualCluster()
    cluster.used("ocfs2")
    assert cluster.call().mount(fs="G") == []
    assert cluster.call().mount(fs="H") == [
        (errno.ENOSPC, "This node uses 2 filesystems, and the limit is 2: unmount one first"),
    ]
    assert cluster.call().mount(fs="F") == [(114, "Already mounted, go ahead")]
    cluster.settle()
    assert uuid("H") not in cluster.state.locals


def test_a_cluster_with_too_many_groups_takes_no_new_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ocfs2_controld.mount.limits.MAX_GROUPS", 2)
    cluster = ManualCluster(2)
    for fs in "FG":
        cluster.client(2, fs)
        cluster.settle()
    refused = cluster.call().mount(fs="H")
    assert refused == [
        (errno.ENOSPC, "The cluster uses 2 filesystems, and the limit is 2: unmount one everywhere first")
    ]
    here = cluster.call()
    assert here.mount(fs="G") == []
    cluster.settle()
    assert here.codes == [0], "a group that is there already may have one more member"


def test_service_beyond_the_limit_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ocfs2_controld.mount.limits.MAX_SERVICES", 2)
    cluster = ManualCluster()
    cluster.used("ocfs2", "by hand")
    (code, text) = cluster.call().mount("by another hand")[0]
    assert code == errno.ENOSPC
    assert text == f"Filesystem {F} has 2 services on this node, which is the limit: release one first"
    assert cluster.call().mount("ocfs2") == [(114, "Already mounted, go ahead")]


def test_counters_have_fixed_names() -> None:
    """Counter names from outside would let clients grow the table."""
    names: set[str] = set()
    for path in (ROOT / "ocfs2_controld").rglob("*.py"):
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.Call) and ast.unparse(node.func) == "s.count":
                (argument,) = node.args
                assert isinstance(argument, ast.Constant), f"{path.name}:{node.lineno}"
                names.add(str(argument.value))
    assert names == {"kernel_refusals", "signals_refused", "surprises", "violations"}


def test_first_seen_times_are_dropped_with_their_cause() -> None:
    cluster, sightings = ManualCluster(3, up=(1, 2)), FirstSeen()
    sightings.update(cluster.state, 1.0)
    assert set(sightings.daemons) == {1, 2}
    cluster.held.add("n2 ocfs2_controld")
    cluster.call().mount()
    while cluster.state.group(F).idle:
        cluster.do(cluster.choices()[0])
    sightings.update(cluster.state, 2.0)
    assert {(fs, life.node) for fs, life in sightings.joiners} == {(F, 1)}
    cluster.held.clear()
    cluster.settle()
    cluster.power_off(2)
    cluster.settle()
    sightings.update(cluster.state, 3.0)
    assert sightings.joiners == {}


def test_controller_state_does_not_grow_over_time() -> None:
    """After mounts, unmounts, failures and returns, all states have their earlier size, apart from longer numbers."""
    cluster = ManualCluster(3)

    def live(rounds: int) -> None:
        for _ in range(rounds):
            for number in (1, 2, 3):
                cluster.client(number, "F")
                cluster.settle()
            cluster.power_off(3)
            cluster.wait(5)
            cluster.power_on(3)
            cluster.wait(40)
            for number in (1, 2):
                cluster.umount(number, "F")
                cluster.wait(5)
                for connection in list(cluster.nodes[number].clients):
                    cluster.client_dies(number, connection)
            cluster.settle()

    def sizes() -> list[int]:
        return [len(repr(controller)) for node in cluster.nodes.values() for controller in (node.ocfs2, node.o2cb)]

    live(3)
    before = sizes()
    live(6)
    assert all(after < size + 100 for size, after in zip(before, sizes(), strict=True)), (before, sizes())


# ocfs2_controld: messages from o2cb_controld.


@pytest.mark.parametrize("number", [0, 255, 2**31 - 1])
def test_a_hint_about_a_number_that_no_node_has_is_a_violation(number: int) -> None:
    cluster = ManualCluster()
    cluster.ocfs2(1, ev.OrderingReceived(ordering.Waiting(number, "why"), descriptor=False))
    assert cluster.state.counts["violations"] == 1
    cluster.ocfs2(1, ev.OrderingReceived(ordering.Waiting(254, "why"), descriptor=False))
    assert cluster.state.counts["violations"] == 1


def test_grants_beyond_the_queue_limit_are_released(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ocfs2_controld.runtime.ordering_client.MAX_QUEUED_GRANTS", 2)

    async def scenario() -> None:
        received: asyncio.Queue[ev.Event] = asyncio.Queue()
        notes: list[Log] = []
        granter = Granter(tmp_path)
        granter.server.listen()
        neighbour = OrderingClient(granter.server.name, US, received.put_nowait, notes.append)
        neighbour.start()
        to = await asyncio.wait_for(granter.connected.get(), DEADLINE)
        assert await asyncio.wait_for(received.get(), DEADLINE) == ev.OrderingUp()
        for request in (1, 2, 3):
            granter.send(to, ordering.Locked(request), request)
        came = [await asyncio.wait_for(received.get(), DEADLINE) for _ in range(3)]
        assert [e.descriptor for e in came if isinstance(e, ev.OrderingReceived)] == [True, True, False]
        assert [granter.is_free(n) for n in (1, 2, 3)] == [False, False, True]
        assert [n.event for n in notes] == [Event.VIOLATION]
        neighbour.close()
        granter.server.close()
        await asyncio.sleep(0)

    asyncio.run(scenario())


def test_more_processes_than_descriptors_are_watched_all_the_same(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ocfs2_controld.drivers.links.process_watch.MAX_DESCRIPTORS", 1)
    monkeypatch.setattr("ocfs2_controld.drivers.links.process_watch.POLL_SECONDS", 0.01)

    async def scenario() -> None:
        ended: asyncio.Queue[ev.ProcessEnded] = asyncio.Queue()
        watch = ProcessWatch(ended.put_nowait)
        before = len(os.listdir("/proc/self/fd"))  # noqa: PTH208 (counted, not walked)
        children = _sleepers(3)
        pipes = len(children)
        found = [Process.of(c.pid) for c in children]
        for process in found:
            assert process is not None
            watch.watch(process.pid, float(process.started))
        assert len(os.listdir("/proc/self/fd")) - before == pipes + 1  # noqa: PTH208 (counted, not walked)
        for child in children:
            child.kill()
            child.communicate()
        gone = {(await asyncio.wait_for(ended.get(), DEADLINE)).pid for _ in children}
        assert gone == {c.pid for c in children}
        watch.close()

    asyncio.run(scenario())


def _sleepers(count: int) -> list[subprocess.Popen[bytes]]:
    return [subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE) for _ in range(count)]


# ocfs2_controld: the channel.


def _statement(claims: int) -> Statement:
    view = View(Ring(1, 1), (ViewMember(1, 1),))
    made = {f"{i:032X}": Claim(Inside.MEMBER, running=True, started=words.NO_START) for i in range(claims)}
    identity = NodeIdentity(1, "10.0.0.1", 7777, "n1")
    table = words.GroupTable(FrozenMap({fs: words.Group() for fs in made}))
    return Statement(view, Life(1, "b"), "i", "n", identity, b"", (1,), table, FrozenMap(made), (), doubt=False)


def _reread(statement: Statement) -> Envelope | None:
    assembler, got = Assembler(), None
    for piece in words.encode(Envelope(None, (statement,)), 1):
        got = assembler.feed(piece)
    return got


def test_a_statement_with_too_many_groups_claims_or_boots_expels_its_sender(monkeypatch: pytest.MonkeyPatch) -> None:
    most = _statement(3)
    monkeypatch.setattr(wire, "MAX_GROUPS", 3)
    assert _reread(most) == Envelope(None, (most,))
    with pytest.raises(BadEnvelope, match="4 items exceed the limit of 3"):
        _reread(_statement(4))
    bare = _statement(4)
    with pytest.raises(BadEnvelope, match="4 items exceed the limit of 3"):
        _reread(Statement(**{**{f: getattr(bare, f) for f in bare.__slots__}, "table": None}))
    monkeypatch.setattr(wire.reader, "_most", 2)
    with pytest.raises(BadEnvelope, match="3 items exceed the limit of 2"):
        _reread(Statement(**{**{f: getattr(most, f) for f in most.__slots__}, "configured": (1, 2, 3)}))


def test_largest_table_fits_in_a_state_message() -> None:
    """Every group has every node and pending answers, and the ids are as long as real ones."""
    lives = tuple(Life(n, "01234567-89ab-cdef-0123-456789abcdef") for n in range(1, 255))
    group = words.Group(members=lives, answers=lives)
    one = len(next(words.encode(Envelope(None, (_with(group, 1),)), 1)))
    two = len(b"".join(words.encode(Envelope(None, (_with(group, 2),)), 1)))
    assert two - one > len(lives) * 40
    assert MAX_GROUPS * (two - one) < words.MAX_DOCUMENT
    assert MAX_GROUPS < words.MAX_GROUPS


def _with(group: words.Group, count: int) -> Statement:
    s = _statement(0)
    table = words.GroupTable(FrozenMap({f"{i:032X}": group for i in range(count)}))
    return Statement(**{**{f: getattr(s, f) for f in s.__slots__}, "table": table})


class ScriptedChannel:
    """A channel port whose events come from the test."""

    def __init__(self) -> None:
        self.sink: Callable[[ChannelEvent], None] = lambda _: None

    async def start(self, sink: Callable[[ChannelEvent], None]) -> None:
        self.sink = sink

    def send(self, payload: bytes) -> None:
        """Ignore it."""

    async def close(self) -> None:
        """Do nothing."""


def test_partial_envelope_is_dropped_when_its_sender_leaves() -> None:
    async def scenario() -> None:
        port, received = ScriptedChannel(), list[TransportEvent]()
        transport = Transport(port, received.append, lambda: len(received), lambda: None)
        await transport.start()
        a, b = ChannelMember(1, 11), ChannelMember(2, 22)
        port.sink(ChannelMembers((a, b), ((a, Reason.JOIN), (b, Reason.JOIN)), ()))
        first, second = list(words.encode(Envelope(None, (_big(),)), 7))[:2]
        port.sink(Delivered(b, first))
        port.sink(Delivered(a, first))
        port.sink(ChannelMembers((a,), (), ((b, Reason.PROCDOWN),)))
        port.sink(ChannelMembers((a, b), ((b, Reason.JOIN),), ()))
        received.clear()
        port.sink(Delivered(b, second))
        assert received == [], "the rest of a dropped envelope should be skipped"
        port.sink(Delivered(a, second))
        assert [type(e) for e in received] == [ev.MessageDelivered], "another sender's envelope should be unaffected"

    asyncio.run(scenario())


def test_daemon_that_falls_behind_leaves_the_channel(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ocfs2_controld.runtime.transport.MAX_EVENTS", 3)

    async def scenario() -> None:
        port, inbox = ScriptedChannel(), list[TransportEvent]()
        gone: list[str] = []
        transport = Transport(port, inbox.append, lambda: len(inbox), lambda: gone.append("left"))
        await transport.start()
        member = ChannelMember(1, 11)
        for i in range(10):
            port.sink(ChannelRing(Ring(i, 1), (1,)))
        assert [type(e) for e in inbox] == [ChannelRing, ChannelRing, ChannelRing, ChannelDown]
        assert isinstance(inbox[-1], ChannelDown)
        assert "3 events are queued" in inbox[-1].reason
        inbox.clear()
        port.sink(ChannelMembers((member,), ((member, Reason.JOIN),), ()))
        assert (inbox, gone) == ([], ["left"]), "it must not rejoin by itself"

    asyncio.run(scenario())


def _big() -> words.Expel:
    view = View(Ring(1, 1), (ViewMember(1, 1),))
    return words.Expel(view, ViewMember(1, 1), "x" * words.MAX_PIECE)


def test_state_messages_of_nonmembers_are_not_kept() -> None:
    cluster = ManualCluster(2)
    before = cluster.state.channel
    stranger = ViewMember(9, 999)
    cluster.ocfs2(1, ev.MessageDelivered(stranger, Envelope(None, (_statement(0),))))
    cluster.ocfs2(1, ev.MessageDelivered(stranger, Envelope("no change", (Goodbye(),))))
    assert cluster.state.channel.statements == before.statements
    assert cluster.state.channel.early == before.early
    cluster.ocfs2(1, ChannelRing(Ring(99, 1), (1, 2)))
    cluster.ocfs2(1, ev.MessageDelivered(stranger, Envelope(None, (_statement(0),))))
    assert stranger not in {**cluster.state.channel.statements, **cluster.state.channel.early}


# o2cb_controld.


def test_repeated_signals_count_as_one_exit_request() -> None:
    """While the daemon empties the tree, repeated signals must not accumulate."""
    state = settled()
    for event in (o2ev.Signal("SIGTERM"), o2ev.ServiceLockResult(ok=True), o2ev.UsersFound(())):
        state, _ = o2step(state, 0.0, event)
    assert state.shutdown is ShutdownPhase.EMPTYING
    for _ in range(50):
        state, _ = o2step(state, 0.0, o2ev.Signal("SIGINT"))
        state, _ = o2step(state, 0.0, o2ev.Signal("SIGTERM"))
    assert len(state.exit_requests) <= 2


def test_client_exceeding_the_event_queue_is_refused_and_closed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(lab: Lab, peer: Peer) -> None:
        other = Peer(lab.path)
        with monkeypatch.context() as patch:
            patch.setattr("o2cb_controld.runtime.ordering_server.MAX_EVENTS", 0)
            await other.send(ordering.Unlocked(2))
            message, _ = await other.receive()
            assert message == client.Status(errno.EBUSY, "0 events are already queued; try again later")
            with pytest.raises(AssertionError, match="the connection was closed"):
                await other.receive()
        other.close()
        assert (await peer.report()).ready, "others are served"

    assert play(tmp_path, scenario) == 0


# The sandbox's hub.


def test_a_listener_that_is_held_back_for_too_long_is_dropped(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("libo2cb.sandbox.exchange.MAX_WAITING", 20)

    async def scenario(home: Path) -> None:
        Plan.of(2).write(home / "nodes.json")
        running = asyncio.create_task(sandbox_hub.run(home))
        path = home / "hub.sock"
        async with asyncio.timeout(PATIENCE):
            while not path.exists():  # noqa: ASYNC110 (polls for a path)
                await asyncio.sleep(0.005)
        reader, writer = await asyncio.open_unix_connection(str(path))

        async def send(**message: object) -> None:
            writer.write(line(message))
            assert b"error" not in await asyncio.wait_for(reader.readline(), PATIENCE)

        for node in ("n1", "n2"):
            await send(op="engine", node=node, do="start")
        a, b = SandboxChannel(str(path), "n1", B), SandboxChannel(str(path), "n2", B)
        recorder, other = EventRecorder[ChannelEvent](), EventRecorder[ChannelEvent]()
        await a.start(recorder)
        await b.start(other)
        await recorder.until(lambda events: any(isinstance(e, ChannelMembers) and len(e.members) == 2 for e in events))
        await send(op="hold", node="n2", what=f"{B}.channel")
        left = False
        for i in range(30):
            a.send(b"%d" % i)  # one at a time, or the sender's own queue would overflow too
            received = await recorder.until(_has_received(b"%d" % i))
            left = left or any(isinstance(e, ChannelMembers) and e.left for e in received)
        assert left, "the others should see a failed process"
        await a.close()
        await b.close()
        writer.write(line({"op": "quit"}))
        await asyncio.wait_for(running, PATIENCE)
        writer.close()
        with contextlib.suppress(ConnectionError):
            await writer.wait_closed()

    with tempfile.TemporaryDirectory(prefix="hub") as home:
        asyncio.run(scenario(Path(home)))
    assert "more than 20 events are queued for it" in capsys.readouterr().err


def _has_received(payload: bytes) -> Callable[[list[ChannelEvent]], bool]:
    return lambda events: any(isinstance(e, Delivered) and e.payload == payload for e in events)


def test_client_flooding_the_hub_is_refused_and_closed() -> None:
    async def scenario() -> None:
        async with running_hub(1) as hub:
            listener = SandboxChannel(hub.path, "n1", B)
            recorder = EventRecorder[ChannelEvent]()
            await listener.start(recorder)
            await recorder.until(bool)
            with socket.socket(socket.AF_UNIX) as greedy:
                greedy.connect(hub.path)
                greedy.settimeout(PATIENCE)
                asked = {"op": "ask_shutdown", "node": "n1", "timeout": 60}
                with socket.socket(socket.AF_UNIX) as silent:
                    silent.connect(hub.path)
                    silent.sendall(line({"op": "listen", "node": "n1", "listener": "silent"}))
                    silent.recv(1)  # it listens by now, and will not answer
                    greedy.sendall(line(asked) + line({"op": "status"}) * 1200)
                    answer = await asyncio.to_thread(_all_of, greedy)
                assert b"too many pending requests or unread replies" in answer
            assert (await hub.ask("status"))["nodes"], "others are served"
            await listener.close()

    asyncio.run(scenario())


def _all_of(sock: socket.socket) -> bytes:
    got = b""
    with contextlib.suppress(ConnectionError):
        while piece := sock.recv(65536):
            got += piece
    return got


def test_oversized_payload_is_refused(tmp_path: Path) -> None:
    channel = SandboxChannel(str(tmp_path / "hub"), "n1", B)
    with pytest.raises(ValueError, match="at most 65536 bytes, not 65537"):
        channel.send(b"x" * (MAX_PAYLOAD + 1))

    async def scenario() -> None:
        async with running_hub(1) as hub:
            reader, writer = await asyncio.open_unix_connection(hub.path, limit=MAX_LINE)
            payload = base64.b64encode(b"x" * (MAX_PAYLOAD + 1)).decode()
            writer.write(line({"op": "join", "node": "n1", "listener": B}) + line({"op": "send", "payload": payload}))
            answer = await asyncio.wait_for(reader.read(), PATIENCE)
            assert b"a message has at most 65536 bytes" in answer
            writer.close()
            await writer.wait_closed()

    asyncio.run(scenario())


def test_a_hub_that_does_not_read_is_given_up(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("libo2cb.sandbox.engine.ports.MAX_UNSENT", 1 << 20)

    async def scenario() -> None:
        with socket.socket(socket.AF_UNIX) as deaf:
            deaf.bind(str(tmp_path / "hub"))
            deaf.listen()
            channel, recorder = SandboxChannel(str(tmp_path / "hub"), "n1", B), EventRecorder[ChannelEvent]()
            await channel.start(recorder)
            accepted, _ = await asyncio.to_thread(deaf.accept)
            with accepted:
                for _ in range(64):
                    await asyncio.sleep(0)
                    channel.send(b"x" * MAX_PAYLOAD)
                await recorder.until(lambda events: any(isinstance(e, ChannelDown) for e in events))
            await channel.close()

    asyncio.run(scenario())


def test_each_number_has_one_lock_file(tmp_path: Path) -> None:
    locks = LockDirectory(tmp_path)
    held = [locks.shared(n) for n in (1, 1, 2)]
    assert all(held)
    assert len([p for p in tmp_path.iterdir() if p.is_file()]) == 2
    for lock in held:
        assert lock is not None
        lock.close()
