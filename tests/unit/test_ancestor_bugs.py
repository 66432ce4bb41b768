"""The bugs of the daemons of 2007, one by one: each input with its correct behaviour.

The numbers are those of a list that was made by running them. Each bug is tested where it can occur: in a controller,
in the records, or on real sockets.
"""

import asyncio
import os
import re
import signal
import socket
import subprocess
import sys
from collections.abc import Awaitable, Callable
from errno import EBUSY, EINVAL, EIO, ENAMETOOLONG, ENOENT, ETIMEDOUT
from pathlib import Path

import pytest

from libo2cb.client.connection import Connection as ClientConnection
from libo2cb.daemon.logs import Logger, Origin
from libo2cb.daemon.server import ListenError, RecordServer
from libo2cb.engine.port import Configured, ConfiguredNode, EngineUp, Members
from libo2cb.errors import ServiceUnavailable
from libo2cb.events import Event, Log
from o2cb_controld import actions as o2do
from o2cb_controld import controller as o2cb
from o2cb_controld import events as o2ev
from o2cb_controld.state import State as O2State
from ocfs2_controld.core import actions as do
from ocfs2_controld.core import events as ev
from ocfs2_controld.core.filesystem import Usage
from ocfs2_controld.runtime.client_server import ClientEvent, ClientServer
from ocfs2_controld.runtime.queries import QueryHandler
from protocol.client import ListClusters, Mount, Status, encode, parse, status
from protocol.framing import RECORD, BadMessage
from protocol.identity import NodeIdentity, Ring
from protocol.ordering import Queued
from tests.cluster.manual import F, ManualCluster
from tests.cluster.simulated import CLUSTER, SimNode, uuid
from tests.support.record_server import Echo, ask, client, read, run
from tests.support.waiting import eventually
from tests.transcripts.ordering_node import OrderingNode, ScriptedOcfs2

NOT_APPLICABLE = {
    23: "arrays of clients and of poll descriptors that are grown without being initialised: the connections here are"
    " a dict of objects, and the loop keeps the descriptors; nothing is grown by hand",
}
"""Bugs that cannot occur here, with the reason."""
BUSY = (EBUSY, "Another mount is in progress")


class ServedController(ManualCluster):
    """The controller of a single node, behind a real client socket."""

    def __init__(self, name: str) -> None:
        super().__init__()
        self.connections = 100_000
        self.events: list[ClientEvent] = []
        self.clients = ClientServer(
            name,
            trusted=frozenset({os.geteuid()}),
            max_per_uid=1000,
            post=self.take,
            answer=QueryHandler("sandbox", Logger(Origin("test", "1")), lambda: self.state, lambda: self.now).answer,
            write_log=lambda _: None,
        )

    def take(self, event: ClientEvent) -> None:
        self.events.append(event)
        self.ocfs2(1, event)
        self.clients.resume_after([event])

    def _ocfs2_act(self, node: SimNode) -> None:
        action = node.ocfs2_todo[0]
        super()._ocfs2_act(node)
        match action:
            case do.Answer(connection, code, text):
                self.clients.status(connection, code, text)
            case _:
                pass


def serve(tmp_path: Path, scenario: Callable[[ServedController, str], Awaitable[None]]) -> None:
    async def play() -> None:
        name = str(tmp_path / "clients")
        server_side = ServedController(name)
        server_side.clients.server.listen()
        try:
            await scenario(server_side, name)
        finally:
            await server_side.clients.finish()

    asyncio.run(play())


async def listed(sock: socket.socket) -> list[bytes]:
    """The answer to LISTCLUSTERS."""
    await asyncio.get_running_loop().sock_sendall(sock, encode(ListClusters()))
    return [(await read(sock)).partition(b"\0")[0] for _ in range(3)]


CLUSTERS = [b"ITEMCOUNT 1", b"ITEM demo", b"STATUS 0 OK"]


def joined(cluster: ManualCluster, fs: str = "F") -> ManualCluster:
    """The same cluster, with a first mount of F finished."""
    caller = cluster.call()
    caller.mount(fs=fs)
    cluster.settle()
    cluster.here.mounts[fs] = [f"/mnt/{fs}"]
    cluster.ocfs2(1, cluster.table())
    assert caller.result(fs=fs) == [(0, "OK")]
    return cluster


def run_transcript(*lines: str) -> OrderingNode:
    """Run o2cb_controld on n1 through these transcript lines, starting with n2 up. Earlier output is dropped."""
    cluster = OrderingNode(ScriptedOcfs2)
    cluster.command("running n1 n2")
    for line in lines:
        cluster.command(line)
    return cluster


def addresses(cluster: OrderingNode) -> dict[str, str]:
    return {n.name: n.address for n in cluster.kernel.nodes}


# ocfs2_controld


def test_01_a_second_mount_that_got_ealready_ends_with_its_mresult() -> None:
    cluster = joined(ManualCluster())
    second = cluster.call()
    assert [code for code, _ in second.mount()] == [114]
    assert second.result() == [(0, "OK")]
    assert cluster.usage() is Usage.USED


def test_02_requests_are_served_as_before_after_an_unmount() -> None:
    cluster = joined(ManualCluster())
    cluster.mounted()
    caller = cluster.call()
    assert caller.unmount() == [(0, "OK")]
    cluster.settle()
    caller.send(ListClusters())
    assert caller.lists == [(CLUSTER,)]
    assert joined(cluster).usage() is Usage.USED


def test_03_a_segmentation_fault_kills_and_does_not_spin() -> None:
    code = (
        "import asyncio, os, signal\n"
        "from libo2cb.daemon import signals\n"
        "async def main():\n"
        "    signals.watch(print)\n"
        "    os.kill(os.getpid(), signal.SIGSEGV)\n"
        "    await asyncio.sleep(60)\n"
        "asyncio.run(main())\n"
    )
    done = subprocess.run([sys.executable, "-c", code], timeout=60, check=False)
    assert done.returncode == -signal.SIGSEGV


def test_04_mresult_without_mount_is_answered_22() -> None:
    assert ManualCluster().call().result()[0][0] == EINVAL


def test_05_a_refused_second_mount_leaves_no_error_for_the_owner_of_the_first() -> None:
    cluster = ManualCluster()
    owner, other = cluster.call(), cluster.call()
    owner.mount()
    assert other.mount() == [BUSY]
    cluster.settle()
    assert other.mount() == [BUSY]
    assert owner.codes == [0]
    assert owner.result() == [(0, "OK")]


def test_06_every_refusal_has_a_text_of_its_own() -> None:
    cluster = ManualCluster()
    cluster.used("/mnt/a")
    caller = cluster.call()
    same = caller.mount("/mnt/a")[0]
    assert same[0] == EBUSY
    assert "already mounted on /mnt/a" in same[1]
    device = caller.mount("/mnt/b", device="G")[0]
    assert device[0] == EINVAL
    assert "/dev/G" in device[1]
    assert "already mounted" not in device[1]
    assert cluster.call().mount("/mnt/b") == [(114, "Already mounted, go ahead")]


def test_07_a_wrong_mresult_is_answered_and_the_right_one_may_follow() -> None:
    cluster = ManualCluster()
    caller = cluster.call()
    caller.mount("/mnt/a")
    cluster.settle()
    assert caller.result(0, "/mnt/b")[0][0] == ENOENT
    with pytest.raises(BadMessage, match="Invalid error code string: zz") as refusal:
        parse(f"MRESULT ocfs2 {F} zz /mnt/a".encode())
    assert caller.garble(refusal.value.code, str(refusal.value)) == [(EINVAL, "Invalid error code string: zz")]
    assert caller.result(0, "/mnt/a") == [(0, "OK")]
    assert cluster.usage() is Usage.USED


def test_08_a_third_mount_gets_ealready_too() -> None:
    cluster = joined(ManualCluster())
    for _ in range(3):
        caller = cluster.call()
        assert [code for code, _ in caller.mount()] == [114]
        assert caller.result() == [(0, "OK")]


def test_09_busy_is_16_and_no_negative_code_can_be_sent() -> None:
    cluster = ManualCluster()
    cluster.call().mount()
    assert cluster.call().mount() == [(16, "Another mount is in progress")]
    with pytest.raises(BadMessage):
        status(-16, "Another mount is in process")
    with pytest.raises(BadMessage):
        encode(Status(-16, "Another mount is in process"))


@pytest.mark.parametrize("mounted", [True, False])
def test_10_a_client_that_dies_before_its_mresult_keeps_nobody_out(mounted: bool) -> None:
    cluster = ManualCluster()
    caller = cluster.call()
    caller.mount()
    cluster.settle()
    if mounted:
        cluster.here.mounts["F"] = ["/mnt"]
    caller.close()
    following = cluster.call()
    following.mount()
    cluster.settle()
    assert following.codes == [114 if mounted else 0]


def test_11_connection_is_never_confused_with_one_that_had_its_descriptor(tmp_path: Path) -> None:
    cluster = ManualCluster()
    dead = cluster.call()
    dead.mount()
    cluster.settle()
    dead.close()
    heir = cluster.call()
    assert heir.result()[0][0] == EINVAL, "another's MRESULT"
    cluster.settle()
    assert dead.codes == [0], "nothing may be written to a closed connection"

    async def scenario(server: RecordServer, handler: Echo, name: str) -> None:
        places = []
        for count in (1, 2, 3):
            with client(name) as sock:
                await ask(sock, b"x")
                places.append(next(iter(server.connections.values()))._stream._sock.fileno())
            await eventually(lambda: len(handler.closed_connections) == count)  # noqa: B023 (awaited in this round)
        assert len(set(places)) < 3, "the test needs the kernel to reuse a descriptor"
        assert handler.opened_ids == [1, 2, 3]

    run(tmp_path, scenario)


def test_12_an_unmount_does_not_take_the_place_of_the_mounter() -> None:
    cluster = ManualCluster()
    mounter = cluster.call()
    mounter.mount()
    cluster.settle()
    assert cluster.call().unmount() == [BUSY]
    assert mounter.result() == [(0, "OK")]


def test_13_a_region_that_cannot_be_made_fails_its_mount_and_leaves_nothing() -> None:
    cluster = ManualCluster()
    cluster.here.refusals["MAKE_REGION", "", ""] = EIO
    caller = cluster.call()
    caller.mount()
    cluster.wait(303)
    assert caller.codes == [ETIMEDOUT]
    assert "make region" in caller.statuses[0][1]
    assert cluster.call().unmount()[0][0] == ENOENT
    cluster.here.refusals.clear()
    cluster.wait(60)
    assert cluster.left
    assert joined(cluster).usage() is Usage.USED


def test_14_making_a_region_succeeds_when_it_succeeds() -> None:
    cluster = ManualCluster()
    for _ in range(10):
        joined(cluster)
        cluster.mounted()
        cluster.settle()
        assert cluster.left


def test_15_a_failed_mount_is_answered_also_when_its_leave_fails() -> None:
    cluster = ManualCluster()
    caller = cluster.call()
    caller.mount()
    cluster.settle()
    cluster.here.refusals["UNLINK", "n1", ""] = EIO
    assert caller.result(19) == [(0, "OK")]
    cluster.wait(20)
    assert F in cluster.state.locals
    cluster.here.refusals.clear()
    cluster.wait(60)
    assert cluster.left


def test_16_failed_leave_after_an_unmount_completes_later_and_may_be_repeated() -> None:
    cluster = joined(ManualCluster())
    cluster.here.refusals["UNLINK", "n1", ""] = EIO
    cluster.mounted()
    for _ in range(3):
        assert cluster.call().unmount() == [(0, "OK")]
        cluster.wait(1)
    assert F in cluster.state.locals, "it should be kept until it is left"
    cluster.here.refusals.clear()
    cluster.wait(60)
    assert cluster.left


def test_17_a_long_uuid_is_refused_at_once() -> None:
    cluster = ManualCluster()
    for length in (33, 64, 200):
        answer = cluster.call().send(Mount("ocfs2", "A" * length, CLUSTER, "/dev/F", "ocfs2"))
        assert [code for code, _ in answer] == [ENAMETOOLONG]
    assert not cluster.state.locals


@pytest.mark.parametrize(
    "text", [b"", b"nonsense", b"mount ocfs2", b"STATUS 0 OK", b"DUMP ", b"MOUNT a b", b"\xff\xfe"]
)
def test_18_a_bad_record_is_answered_and_the_connection_goes_on(tmp_path: Path, text: bytes) -> None:
    async def scenario(_shop: ServedController, name: str) -> None:
        with client(name) as sock:
            answer = await ask(sock, text)
            assert answer.startswith(b"STATUS 22 ")
            assert len(answer) > len(b"STATUS 22 ")
            assert await listed(sock) == CLUSTERS

    serve(tmp_path, scenario)


def test_19_half_a_record_blocks_nobody(tmp_path: Path) -> None:
    async def scenario(server_side: ServedController, name: str) -> None:
        with client(name) as half, client(name) as other:
            record = encode(ListClusters())
            half.sendall(record[:100])
            assert await listed(other) == CLUSTERS
            server_side.engine.crash(1)
            server_side.settle()
            assert not server_side.state.engine.up, "the membership goes on too"
            half.sendall(record[100:])
            assert [(await read(half)).partition(b"\0")[0] for _ in range(3)] == CLUSTERS

    serve(tmp_path, scenario)


def test_20_a_full_socket_cuts_no_record(tmp_path: Path) -> None:
    asked = 400

    async def scenario(server_side: ServedController, name: str) -> None:
        with client(name) as sock:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2304)
            feed = asyncio.create_task(asyncio.get_running_loop().sock_sendall(sock, encode(ListClusters()) * asked))
            await eventually(
                lambda: any(c.waiting for c in server_side.clients.server.connections.values()), "it is full"
            )
            data = await read(sock, asked * 3 * RECORD)
            await feed
        records = [data[i : i + RECORD].partition(b"\0")[0] for i in range(0, len(data), RECORD)]
        assert records == CLUSTERS * asked

    serve(tmp_path, scenario)


def test_21_simultaneous_replies_are_separate_and_a_failed_link_makes_no_member() -> None:
    cluster = ManualCluster()
    f, g = cluster.call(), cluster.call()
    messages = [
        ev.ClientRequest(c.connection, Mount("ocfs2", uuid(fs), CLUSTER, f"/dev/{fs}", "ocfs2"), fs)
        for c, fs in ((f, "F"), (g, "G"))
    ]
    cluster.ocfs2(1, *messages)
    cluster.settle()
    assert (f.codes, g.codes) == ([0], [0])

    cluster = joined(ManualCluster(2))
    cluster.here.refusals["LINK", "n2", ""] = EIO
    second = cluster.client(2, "F")
    cluster.wait(10)
    assert cluster.nodes[2].clients[second].answered == [], "n1 has not linked it"
    cluster.here.refusals.clear()
    cluster.wait(60)
    assert second not in cluster.nodes[2].clients
    assert cluster.nodes[2].mounts["F"]

    long = [ConfiguredNode(i, f"node-with-a-rather-long-name-{i:035}", f"10.0.{i}.1") for i in range(1, 255)]
    cluster.ocfs2(1, Configured(tuple(long)))
    assert cluster.state.engine.name(254).endswith("254"), "more than 1024 bytes of names"


def test_22_connection_close_is_reported_once(tmp_path: Path) -> None:
    async def scenario(server_side: ServedController, name: str) -> None:
        with client(name) as first, client(name) as second:
            await listed(first)
            await listed(second)
            first.shutdown(socket.SHUT_RDWR)
        with client(name) as third:
            assert await listed(third) == CLUSTERS
        await eventually(lambda: not server_side.clients.server.connections)
        ends = [e.connection for e in server_side.events if isinstance(e, ev.ClientClosed)]
        assert sorted(ends) == [1, 2, 3]

    serve(tmp_path, scenario)


def test_24_nothing_is_logged_in_a_signal_handler_and_errors_have_their_own_errno(tmp_path: Path) -> None:
    code = (
        "import asyncio, os, signal, sys\n"
        "from libo2cb.daemon import signals\n"
        "async def main():\n"
        "    came = asyncio.Event()\n"
        "    def callback(name):\n"
        "        asyncio.current_task()\n"
        "        frame, names = sys._getframe(), []\n"
        "        while frame: names.append(frame.f_code.co_name); frame = frame.f_back\n"
        "        print(name, 'busy' in names, '_run_once' in names)\n"
        "        came.set()\n"
        "    def busy():\n"
        "        os.kill(os.getpid(), signal.SIGTERM)\n"
        "        sum(range(100000))\n"
        "    signals.watch(callback)\n"
        "    busy()\n"
        "    await came.wait()\n"
        "asyncio.run(main())\n"
    )
    done = subprocess.run([sys.executable, "-c", code], timeout=60, check=True, capture_output=True, text=True)
    assert done.stdout.split() == ["SIGTERM", "False", "True"], (
        "the callback should run from the loop, not within busy()"
    )

    async def listen(name: Path) -> None:
        RecordServer(Echo(), str(name)).listen()

    with pytest.raises(ListenError, match="No such file or directory"):
        asyncio.run(listen(tmp_path / "nowhere" / "s"))
    (tmp_path / "file").write_text("x")
    with pytest.raises(ListenError, match="is not a socket"):
        asyncio.run(listen(tmp_path / "file"))
    with pytest.raises(ServiceUnavailable) as refusal:
        ClientConnection(str(tmp_path / "nobody"), frozenset({os.geteuid()}))
    assert isinstance(refusal.value.__cause__, FileNotFoundError)


def test_25_a_clean_end_by_sigterm_is_exit_0() -> None:
    cluster = ManualCluster()
    cluster.ocfs2(1, ev.SignalReceived("SIGTERM"))
    assert [a.code for a in cluster.done if isinstance(a, do.Exit)] == [0]
    sim = run_transcript("signal SIGTERM", "wait 1")
    assert "o2cb: exit 0" in sim.lines


def test_26_readiness_is_truthful_and_waits_for_late_dependencies() -> None:
    cluster = ManualCluster(1, up=())
    cluster.here.power = True

    def readiness() -> bool:
        return next((a.ready for a in reversed(cluster.done) if isinstance(a, do.Ready)), False)

    cluster.start_ocfs2(1)
    cluster.wait(20)
    assert not readiness(), "neither engine nor o2cb_controld"
    cluster.engine.start_engine(1)
    cluster.wait(20)
    assert not readiness(), "no o2cb_controld"
    cluster.start_o2cb(1)
    cluster.wait(20)
    assert readiness()
    assert not [a for a in cluster.done if isinstance(a, do.Exit)]
    assert joined(cluster).usage() is Usage.USED


def test_27_the_loss_of_the_cluster_tears_nothing_down_under_a_live_mount() -> None:
    cluster = joined(ManualCluster())
    cluster.done.clear()
    before = cluster.here.kernel
    cluster.engine.crash(1)
    cluster.wait(100)
    assert not cluster.state.engine.up
    assert not cluster.local.running
    assert (cluster.here.kernel.regions, cluster.here.kernel.links) == (before.regions, before.links)
    assert not [a for a in cluster.done if isinstance(a, do.CallKernel | do.Exit | do.Reset)]


# o2cb_controld


def test_28_bytes_from_a_client_are_read_and_do_not_spin(tmp_path: Path) -> None:
    async def scenario(_server: RecordServer, handler: Echo, name: str) -> None:
        handler.answer = lambda _connection, _text: None
        with client(name) as sock:
            sock.sendall(b"x" * (3 * RECORD + 1))
            await eventually(lambda: len(handler.records) == 3)
            loop = asyncio.get_running_loop()
            selector = loop._selector  # type: ignore[attr-defined]
            select, wakes = selector.select, 0

            def counted(timeout: float | None = None) -> object:
                nonlocal wakes
                wakes += 1
                return select(timeout)

            selector.select = counted
            try:
                await asyncio.sleep(0.2)
            finally:
                selector.select = select
            assert wakes < 20, "a loop that did not read the pending byte would spin"

    run(tmp_path, scenario, descriptors=True)


def test_29_a_new_address_of_a_current_member_is_taken_over() -> None:
    cluster = run_transcript("reload n2=10.0.0.24", "wait 2")
    assert addresses(cluster) == {"n1": "10.0.0.1", "n2": "10.0.0.24"}
    cluster = run_transcript("restarts n2 10.0.0.25", "wait 2")
    assert addresses(cluster)["n2"] == "10.0.0.25"


@pytest.mark.parametrize(
    "node",
    [
        ConfiguredNode(2, "n2", "fe80::2"),
        ConfiguredNode(300, "n300", "10.0.0.3"),
        ConfiguredNode(255, "n255", "10.0.0.3"),
        ConfiguredNode(0, "n0", "10.0.0.3"),
    ],
)
def test_30_a_node_that_the_kernel_cannot_hold_is_named_and_left_out(node: ConfiguredNode) -> None:
    nodes = (ConfiguredNode(1, "n1", "10.0.0.1"), node)
    state, actions = o2cb.step(O2State("links", 7777), 0.0, EngineUp("prod", 1, nodes))
    state, more = o2cb.step(state, 0.0, o2ev.KernelRead(("prod",), ()))
    state, most = o2cb.step(state, 0.0, Members(Ring(4, 1), True, (1, node.number), (1, node.number), ()))
    assert [w.number for w in state.wanted] == [1]
    unfit = [dict(a.fields) for a in actions if isinstance(a, Log) and a.event is Event.NODE_UNFIT]
    assert [u["number"] for u in unfit] == [node.number]
    assert str(unfit[0]["cause"])
    locked = [a.number for a in (*actions, *more, *most) if isinstance(a, o2do.TryLock)]
    assert locked == [1], "no call should be tried for it"


def test_31_startup_removes_no_foreign_cluster_and_nothing_before_the_engine_answers() -> None:
    nodes = (ConfiguredNode(1, "n1", "10.0.0.1"),)
    state, _ = o2cb.step(O2State("links", 7777), 0.0, EngineUp("prod", 1, nodes))
    _, actions = o2cb.step(state, 0.0, o2ev.KernelRead(("another",), ()))
    assert [a.code for a in actions if isinstance(a, o2do.Exit)] == [1]
    assert not [a for a in actions if isinstance(a, o2do.RemoveCluster | o2do.RemoveNode | o2do.MakeCluster)]
    assert any("another" in str(dict(a.fields).get("cause")) for a in actions if isinstance(a, Log))

    cluster = run_transcript("o2cb killed")
    kernel = cluster.kernel
    cluster.engine_up = False
    cluster.command("o2cb starts")
    cluster.command("wait 60")
    assert cluster.kernel.nodes == kernel.nodes
    assert cluster.kernel.cluster == kernel.cluster


@pytest.mark.parametrize("ask_it", ["signal SIGTERM", "shutdown asked"])
@pytest.mark.parametrize("use", ["a region", "a mount", "the service lock"])
def test_32_o2cb_controld_refuses_to_exit_under_a_region(ask_it: str, use: str) -> None:
    cluster = run_transcript()
    match use:
        case "a region":
            cluster.kernel = cluster.kernel.create_region("F")
        case "a mount":
            cluster.command("mount F")
        case _:
            cluster.command("ocfs2 service")
    before = cluster.kernel.nodes
    cluster.command(ask_it)
    cluster.command("wait 30")
    assert cluster.state is not None, "it should keep running"
    assert cluster.kernel.nodes == before
    assert not [line for line in cluster.lines if line.startswith(("o2cb: rmdir", "o2cb: exit"))]
    output = "o2cb log: signal_refused: " if ask_it.startswith("signal") else "o2cb -> engine: no, "
    reasons = {"a region": "region F stands", "a mount": "F is mounted", "the service lock": "unmount it first"}
    assert any(line.startswith(output) and line.endswith(reasons[use]) for line in cluster.lines)
    assert not cluster.state.exit_requests, "the signal should not be remembered"


@pytest.mark.parametrize("hint", ["ocfs2 closes lock n2", "ocfs2 closes lock n2 silently"])
def test_33_a_removal_that_a_link_holds_back_is_made_when_the_link_is_gone(hint: str) -> None:
    cluster = run_transcript("ocfs2 asks lock n2", "ocfs2 reads", "ocfs2 links F/n2", "fail n2", "wait 30")
    assert "n2" in addresses(cluster)
    assert cluster.state is not None
    assert cluster.state.ready, "queued and named"
    assert any(line.startswith("o2cb log: change_queued: removal of n2 waits: ") for line in cluster.lines)
    for line in ("ocfs2 unlinks F/n2", hint, "wait 3"):
        cluster.command(line)
    assert "n2" not in addresses(cluster)


def test_33_a_removal_that_the_kernel_refuses_is_tried_again() -> None:
    cluster = run_transcript("pin n2", "fail n2", "wait 30")
    assert len([line for line in cluster.lines if line == "o2cb: rmdir n2: EBUSY"]) > 3
    cluster.command("unpin n2")
    cluster.command("wait 6")
    assert "n2" not in addresses(cluster)


def test_34_nothing_is_ready_or_granted_before_the_membership_is_known() -> None:
    nodes = (ConfiguredNode(1, "n1", "10.0.0.1"), ConfiguredNode(2, "n2", "10.0.0.2"))
    state, done = O2State("links", 7777), list[o2do.Action]()
    asked = o2ev.LockRequested(1, 1, NodeIdentity(1, "10.0.0.1", 7777, "n1"))
    for event in (EngineUp("prod", 1, nodes), o2ev.KernelRead(("prod",), ()), asked, o2ev.Tick()):
        state, actions = o2cb.step(state, 0.0, event)
        done += actions
    assert not state.ready
    assert not [a for a in done if isinstance(a, o2do.Ready | o2do.Grant | o2do.MakeNode)]
    answers = [a.message for a in done if isinstance(a, o2do.SendMessage)]
    assert [type(m) for m in answers] == [Queued]


def test_35_unavailable_engine_removes_and_recreates_nothing() -> None:
    cluster = run_transcript("engine down it cannot be asked", "wait 60")
    before = cluster.kernel.nodes
    assert {n.name for n in before} == {"n1", "n2"}
    cluster.command("engine up")
    cluster.command("wait 5")
    assert cluster.kernel.nodes == before
    assert not [line for line in cluster.lines if line.startswith(("o2cb: mkdir", "o2cb: rmdir"))]


def test_every_bug_is_tested_or_listed_as_not_applicable() -> None:
    tried = {int(match[1]) for name in globals() if (match := re.match(r"test_(\d\d)_", name))}
    assert not tried & set(NOT_APPLICABLE)
    assert tried | set(NOT_APPLICABLE) == set(range(1, 36))
    assert all(NOT_APPLICABLE.values())
