"""o2cb_controld's runtime on a sandbox tree, with real locks and a real socket. Only the engine is scripted."""

import asyncio
import contextlib
import errno
import fcntl
import os
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from libo2cb.engine.port import Configured, Members, ShutdownAsked
from libo2cb.kernel.locks import Descriptor
from libo2cb.kernel.tree import TreeKernel
from libo2cb.sandbox.kernel.tree import SandboxFs
from o2cb_controld.actions import SendMessage, Unlock
from o2cb_controld.runtime.daemon import SendRecords, batch_messages
from o2cb_controld.runtime.queries import MAX_WAITING
from protocol import client, ordering
from protocol.framing import encode
from protocol.identity import Life, NodeIdentity, Ring
from tests.support.o2cb_daemon import N2, NODES, PATIENCE, Lab, Peer, play
from tests.support.waiting import eventually

N1 = NodeIdentity(1, "10.0.0.1", 7777, "n1")
FS = "F" * 32


def test_lock_pins_the_node_until_its_descriptor_is_closed(tmp_path: Path) -> None:
    async def scenario(lab: Lab, peer: Peer) -> None:
        got = await peer.locked(1)
        assert got.descriptor is not None
        assert lab.locks.exclusive(2) is None
        lab.engine.sink(Members(Ring(8, 1), True, (1,), (), (2,)))
        message, _ = await peer.receive()
        assert isinstance(message, ordering.Waiting)
        report = await peer.report()
        assert [(n.name, n.tree) for n in report.nodes] == [("n1", "ok"), ("n2", "unwanted")]
        assert str(os.getpid()) in report.nodes[1].holders[0]
        assert report.ready
        got.descriptor.close()
        await peer.send(ordering.Unlocked(2))
        await eventually(lambda: lab.names() == ["n1"])

    assert play(tmp_path, scenario) == 0


@pytest.mark.parametrize("program", ["/bin/true", "/bin/true --off", "/nowhere/fence"])
def test_unusable_fence_command_is_reported_before_it_is_needed(tmp_path: Path, program: str) -> None:
    async def scenario(lab: Lab, peer: Peer) -> None:
        for _ in range(2):
            reported = [note for note in (await peer.report()).notes if "fencing.command" in note]
            assert len(reported) == (program != "/bin/true")
            lab.engine.sink(Configured(NODES))

    assert play(tmp_path, scenario, fencing=program) == 0


def test_link_without_a_lock_pins_the_node_and_is_polled(tmp_path: Path) -> None:
    async def scenario(lab: Lab, peer: Peer) -> None:
        lab.kernel.create_region("prod", FS)
        lab.kernel.link("prod", FS, "n2")
        lab.engine.sink(Members(Ring(8, 1), True, (1,), (), (2,)))
        lab.engine.sink(ShutdownAsked(5))
        await eventually(lambda: lab.engine.answers == [(5, False)])
        report = await peer.report()
        assert report.nodes[1].links == (FS,)
        assert report.nodes[1].queue is not None
        assert FS in (report.staying or "")
        lab.kernel.unlink("prod", FS, "n2")
        lab.kernel.remove_region("prod", FS)
        await eventually(lambda: lab.names() == ["n1"])

    assert play(tmp_path, scenario) == 0


@contextlib.contextmanager
def hung(lab: Lab) -> Iterator[None]:
    """Make every change to the kernel block."""
    fd = os.open(lab.home / "kernel" / "lock", os.O_RDWR)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX)
        yield
    finally:
        os.close(fd)


def test_hung_kernel_call_blocks_only_other_kernel_changes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("o2cb_controld.runtime.queries.HUNG_CALL_SECONDS", 0.0)

    async def scenario(lab: Lab, peer: Peer) -> None:
        peer.drop(await peer.locked(1))
        with hung(lab):
            lab.engine.sink(Members(Ring(8, 1), True, (1,), (), (2,)))
            while not (waits := [w for w in (await peer.report()).waits if w.what == "rmdir of node n2"]):  # noqa: ASYNC110 (polls the status)
                await asyncio.sleep(0.005)
            assert "has not returned" in waits[0].why
            # n2 is wanted again while its rmdir hangs, so its lock is not granted yet.
            lab.engine.sink(Members(Ring(12, 1), True, (1, 2), (2,), ()))
            await peer.send(ordering.Lock(2, N2))
            message, _ = await peer.receive()
            assert isinstance(message, ordering.Queued)
            assert [n.tree for n in (await peer.report()).nodes] == ["ok", "ok"]
        while not isinstance((received := await peer.receive())[0], ordering.Locked):
            assert isinstance(received[0], ordering.Queued)
        assert received[1].descriptor is not None
        assert [n.identity for n in lab.kernel.nodes("prod")][1] == N2
        received[1].descriptor.close()

    assert play(tmp_path, scenario) == 0


def test_lock_is_taken_inline_but_never_ahead_of_queued_kernel_calls(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(lab: Lab, peer: Peer) -> None:
        takers: list[threading.Thread] = []
        take = lab.locks.exclusive

        def taken(number: int) -> Descriptor | None:
            takers.append(threading.current_thread())
            return take(number)

        await eventually(lambda: lab.daemon._worker.idle)
        with hung(lab):
            monkeypatch.setattr(lab.locks, "exclusive", taken)
            lab.engine.sink(Members(Ring(8, 1), True, (1,), (), (2,)))
            await eventually(lambda: takers)
            monkeypatch.undo()
            assert takers == [threading.main_thread()], "the lock should be taken without the worker thread"
            await eventually(lambda: (lab.daemon._worker.in_progress or ("", 0.0))[0] == "rmdir of node n2")
            await peer.send(ordering.Lock(1, N1))
            await peer.report()
            free = lab.locks.exclusive(1)
            assert free is not None, "the grant should wait behind the rmdir"
            free.close()
        while not isinstance((received := await peer.receive())[0], ordering.Locked):
            pass
        peer.drop(received[1])

    assert play(tmp_path, scenario) == 0


def test_replaced_daemon_does_not_wait_for_a_hung_call_and_keeps_its_lock(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("o2cb_controld.runtime.daemon.LAST_CALL_SECONDS", 0.05)
    lab = Lab(tmp_path, frozenset({os.geteuid()}))

    async def scenario() -> None:
        running = asyncio.create_task(lab.daemon.run())
        await eventually(lambda: lab.names() == ["n1", "n2"])
        peer = Peer(lab.path)
        peer.drop(await peer.locked(1))
        with hung(lab):
            lab.engine.sink(Members(Ring(8, 1), True, (1,), (), (2,)))
            await eventually(lambda: (lab.daemon._worker.in_progress or ("", 0.0))[0] == "rmdir of node n2")
            await peer.send(client.Replace())
            assert await asyncio.wait_for(running, PATIENCE) == 0
            assert lab.locks.exclusive(2) is None
        await eventually(lambda: lab.names() == ["n1"])
        lab.daemon._ports.kernel.close()
        peer.close()

    asyncio.run(scenario())
    lab.logger.close()
    os.close(lab.null)


@pytest.mark.parametrize("record", [b"LOCK", b"LOCK 1 2 x", b"HELLO", b"\xff" * 30, b"", b"LOCKED 1", b"STATUS 0 OK"])
def test_invalid_request_is_answered_with_einval(tmp_path: Path, record: bytes) -> None:
    async def scenario(_: Lab, peer: Peer) -> None:
        await asyncio.get_running_loop().sock_sendall(peer.sock, encode(record))
        message, _got = await peer.receive()
        assert isinstance(message, client.Status)
        assert message.code == 22

    assert play(tmp_path, scenario) == 0


def test_untrusted_user_can_only_read_the_report(tmp_path: Path) -> None:
    async def scenario(_: Lab, peer: Peer) -> None:
        for word in (ordering.Lock(1, N2), ordering.Unlocked(2), ordering.Cancel(1), client.Replace()):
            await peer.send(word)
            message, got = await peer.receive()
            assert isinstance(message, client.Status)
            assert message.code == 1
            assert got.descriptor is None
        assert (await peer.report()).cluster == "prod"
        await peer.send(client.Dump())
        assert (await peer.receive())[0].code == errno.EPERM

    assert play(tmp_path, scenario, trusted=False) == -1


def test_report_flood_is_refused_and_delays_no_other_client(tmp_path: Path) -> None:
    async def scenario(lab: Lab, peer: Peer) -> None:
        table = lab.home / "mounts" / "mounts"
        table.parent.mkdir(exist_ok=True)
        os.mkfifo(table)  # the first read blocks until it is written, while the other requests arrive
        greedy, crowd = Peer(lab.path), Peer(lab.path)
        for _ in range(MAX_WAITING + 1):
            await greedy.send(client.Report())
        refused, _got = await greedy.receive()
        assert isinstance(refused, client.Status)
        assert refused.code == errno.EBUSY
        for _ in range(MAX_WAITING):
            await crowd.send(client.Report())
        assert (await peer.report()).violations == {"too_many_requests": 1}
        assert lab.daemon._queries._queued, "connections should take turns"
        os.close(os.open(table, os.O_WRONLY))
        for each in (greedy, crowd):
            each.close()

    assert play(tmp_path, scenario) == 0


def test_replace_leaves_nodes_and_links_in_the_kernel(tmp_path: Path) -> None:
    async def scenario(lab: Lab, _: Peer) -> None:
        lab.kernel.create_region("prod", FS)
        lab.kernel.link("prod", FS, "n2")

    assert play(tmp_path, scenario) == 0
    kernel = TreeKernel(SandboxFs(tmp_path))
    assert [n.name for n in kernel.nodes("prod")] == ["n1", "n2"]
    assert kernel.linked("prod", "n2") == [FS]


def test_consecutive_messages_for_one_connection_are_sent_together() -> None:
    first, second = (ordering.Forgotten(Life(2, "boot"), name) for name in "FG")
    actions = [SendMessage(1, first), SendMessage(1, second), SendMessage(2, first), Unlock(2), SendMessage(2, second)]
    assert list(batch_messages(actions)) == [
        SendRecords(1, ordering.encode(first) + ordering.encode(second)),
        SendRecords(2, ordering.encode(first)),
        Unlock(2),
        SendRecords(2, ordering.encode(second)),
    ]
