"""The parts of ocfs2_controld's runtime, each against its real counterpart."""

import asyncio
import errno
import os
import shutil
import socket
import subprocess
import sys
import threading
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

import pytest

from libo2cb.daemon.stream import Violation
from libo2cb.errors import KernelRefusal
from libo2cb.kernel.disks.superblock import (
    INCOMPAT_CLUSTER_INFO,
    INCOMPAT_LOCAL_MOUNT,
    INCOMPAT_USERSPACE_STACK,
    SIGNATURE,
    read_superblock,
)
from libo2cb.kernel.mounts import Busy, DeviceId, Mount, identify
from libo2cb.kernel.o2cb.nodes import o2cb_add_node, o2cb_create_cluster
from libo2cb.kernel.tasks.processes import Process
from libo2cb.kernel.tree import TreeKernel
from libo2cb.sandbox import power
from libo2cb.sandbox.kernel.home import boot, set_fault
from libo2cb.sandbox.kernel.mounts import SandboxMounts
from libo2cb.sandbox.kernel.tree import SandboxFs
from libo2cb.threads import MAX_IDLE, in_thread
from ocfs2_controld.core import events as ev
from ocfs2_controld.core.actions import CallKernel
from ocfs2_controld.core.events import Call, KernelDone, ProcessEnded
from ocfs2_controld.drivers.links.kernel import RegionCalls
from ocfs2_controld.drivers.links.process_watch import ProcessWatch
from ocfs2_controld.runtime import client_server as clients_module
from ocfs2_controld.runtime import mount_table
from ocfs2_controld.runtime.client_server import MAX_WAITING, ClientServer
from ocfs2_controld.runtime.mount_table import (
    KernelVolumes,
    MountMonitor,
    ResolvedDevice,
    SandboxVolumes,
    resolve_device,
)
from ocfs2_controld.runtime.ordering_client import OrderingClient
from protocol import client, lists, ordering
from protocol.framing import RECORD, Decoder
from protocol.frozen import EMPTY, FrozenMap
from protocol.identity import NodeIdentity
from tests.support.lock_granter import DEADLINE, US, Granter

F, G = "F" * 32, "A" * 32
VOLUME = Path(power.__file__).with_name("volume.img")


@pytest.fixture
def executor(tmp_path: Path) -> RegionCalls:
    """A kernel with two complete nodes and one that has no attributes."""
    boot(tmp_path)
    kernel = TreeKernel(SandboxFs(tmp_path))
    o2cb_create_cluster(kernel, "demo")
    for number in (1, 2):
        identity = NodeIdentity(number, f"10.0.0.1{number}", 7777, f"node {number}")
        o2cb_add_node(kernel, "demo", identity, number == 1)
    kernel.make_node("demo", "bare")
    return RegionCalls(kernel)


def codes(done: list[KernelDone]) -> list[int]:
    return [d.errno for d in done]


LINKED = (CallKernel(Call.MAKE_REGION, F), CallKernel(Call.LINK, F, 1), CallKernel(Call.LINK, F, 2))
UNLINKED = (CallKernel(Call.UNLINK, F, 1), CallKernel(Call.UNLINK, F, 2), CallKernel(Call.REMOVE_REGION, F))


def test_kernel_calls_are_made_in_order_and_read_back(executor: RegionCalls) -> None:
    assert codes(executor.carry_out("demo", LINKED)) == [0, 0, 0]
    assert executor.kernel.links("demo", F) == ["node 1", "node 2"]
    executor.carry_out("demo", [CallKernel(Call.MAKE_REGION, G)])
    assert executor.found().regions == FrozenMap({F: (1, 2), G: ()})
    assert codes(executor.carry_out("demo", UNLINKED)) == [0, 0, 0]
    assert executor.kernel.regions("demo") == [G]


def test_repeated_kernel_calls_succeed(executor: RegionCalls) -> None:
    executor.carry_out("demo", LINKED)
    assert codes(executor.carry_out("demo", LINKED)) == [0, 0, 0]
    executor.carry_out("demo", UNLINKED)
    assert codes(executor.carry_out("demo", UNLINKED)) == [0, 0, 0]


def test_a_number_without_a_complete_node_is_refused(executor: RegionCalls) -> None:
    executor.carry_out("demo", LINKED)
    (done,) = executor.carry_out("demo", [CallKernel(Call.LINK, F, 3)])
    assert done.errno == errno.ENOENT
    assert "no complete node" in done.why
    assert (done.call, done.fs, done.number) == (Call.LINK, F, 3)


def test_node_number_is_looked_up_again_after_its_directory_changed(executor: RegionCalls) -> None:
    assert codes(executor.carry_out("demo", LINKED)) == [0, 0, 0]
    executor.carry_out("demo", UNLINKED)
    for name in ("node 1", "node 2"):
        executor.kernel.remove_node("demo", name)
    # Number 2 is the directory that number 1 was, and number 1 is a new one.
    o2cb_add_node(executor.kernel, "demo", NodeIdentity(2, "10.0.0.12", 7777, "node 1"))
    o2cb_add_node(executor.kernel, "demo", NodeIdentity(1, "10.0.0.11", 7777, "another"))
    assert codes(executor.carry_out("demo", LINKED[:2])) == [0, 0]
    assert executor.kernel.links("demo", F) == ["another"]
    assert codes(executor.carry_out("demo", LINKED[2:])) == [0]
    assert executor.kernel.links("demo", F) == ["another", "node 1"]


def test_refused_call_is_reported_and_the_next_one_is_made(executor: RegionCalls, tmp_path: Path) -> None:
    set_fault(tmp_path, "symlink", "*/node 1", errno.EPERM)
    done = executor.carry_out("demo", LINKED)
    assert codes(done) == [0, errno.EPERM, 0]
    assert "EPERM" in done[1].why
    (full,) = executor.carry_out("demo", [CallKernel(Call.REMOVE_REGION, F)])
    assert full.errno == errno.ENOTEMPTY


def test_link_with_another_name_is_not_reported_as_removed(executor: RegionCalls, tmp_path: Path) -> None:
    executor.carry_out("demo", LINKED[:1])
    SandboxFs(tmp_path).symlink("demo/node/node 1", f"demo/heartbeat/{F}/alias")
    assert executor.found().regions[F] == (1,)
    (done,) = executor.carry_out("demo", [CallKernel(Call.UNLINK, F, 1)])
    assert done.errno == errno.ENOENT
    assert "manually" in done.why


def test_unreadable_tree_is_an_error_and_not_empty(executor: RegionCalls, tmp_path: Path) -> None:
    executor.carry_out("demo", LINKED)
    set_fault(tmp_path, "listdir", "demo/heartbeat*", errno.EIO)
    with pytest.raises(KernelRefusal):
        executor.found()


# Devices.


@pytest.fixture
def volume(tmp_path: Path) -> Path:
    return Path(shutil.copy(VOLUME, tmp_path / "my disk.img"))


def test_device_path_is_resolved_or_refused_with_the_reason(volume: Path, tmp_path: Path) -> None:
    found = resolve_device(str(volume))
    assert found == ResolvedDevice(str(identify(str(volume))), None, "demo")
    missing = resolve_device(str(tmp_path / "none"))
    assert missing.device is None
    assert missing.problem is not None
    assert missing.problem[0] == errno.ENOENT
    assert missing.problem[1] == f'Failed to stat device "{tmp_path}/none": No such file or directory'
    no_device = resolve_device(str(tmp_path)).problem
    assert no_device is not None
    assert "neither a block device nor an image file" in no_device[1]


def test_a_volume_without_a_readable_superblock_is_no_error(tmp_path: Path) -> None:
    image = tmp_path / "empty.img"
    image.write_bytes(bytes(100))
    assert resolve_device(str(image)) == ResolvedDevice(str(identify(str(image))))


def test_the_sandbox_table_answers_by_uuid_also_without_a_path(tmp_path: Path, volume: Path) -> None:
    table = SandboxMounts(tmp_path / "mounts")
    volumes = SandboxVolumes(table)
    uuid = read_superblock(volume).uuid
    table.enter(str(volume), "/mnt/a", uuid.lower())
    table.enter(str(volume), "/mnt/b", uuid)
    assert volumes.mounts() == FrozenMap({uuid: ("/mnt/a", "/mnt/b")})
    busy = volumes.busy(uuid, "", "")
    assert not busy.free
    assert "/mnt/a" in busy.why
    table.leave("/mnt/a")
    table.leave("/mnt/b", hold=True)
    held = volumes.busy(uuid, "", "")
    assert not held.free
    assert f"pid {os.getpid()}" in held.why
    assert volumes.busy(F, "", "").free
    table.release(str(volume))
    assert volumes.busy(uuid, "", "").free


def test_mount_that_goes_during_startup_is_reported_as_gone(tmp_path: Path, volume: Path) -> None:
    table, uuid = SandboxMounts(tmp_path / "mounts"), read_superblock(volume).uuid
    table.enter(str(volume), "/mnt/a", uuid)

    async def scenario() -> None:
        mounted = MountMonitor(SandboxVolumes(table), partial(in_thread, name="mounts"), lambda _: None, sources=False)
        assert await mounted.read() == ev.MountsRead(FrozenMap({uuid: ("/mnt/a",)}))
        table.leave("/mnt/a")  # before the watch starts, and before the controller has the first table
        assert await mounted.changes_before([]) == [ev.MountsRead(EMPTY)]
        assert await mounted.changes_before([]) == []

    asyncio.run(scenario())


class Table:
    """A mount table like the kernel's, with mounts set by the test."""

    def __init__(self, *mounts: Mount, busy: Busy = Busy.FREE) -> None:
        self.found = list(mounts)
        self.answer = busy
        self.answers: dict[str, Busy] = {}

    def mounts(self) -> list[Mount]:
        return self.found

    def watch(self, loop: asyncio.AbstractEventLoop, callback: Callable[[], None]) -> None:
        """Nothing changes by itself."""

    def has_changed(self) -> bool:
        return False

    def close(self) -> None:
        """There is nothing to close."""

    def busy(self, path: str, device: DeviceId | None = None) -> Busy:
        assert device == identify(path)
        return self.answers.get(path, self.answer)


def test_mounted_devices_are_identified_by_their_superblocks(volume: Path, tmp_path: Path) -> None:
    empty = tmp_path / "empty.img"
    empty.write_bytes(bytes(100))
    device = identify(str(volume))
    mounts = [Mount(device, point, "ocfs2", str(volume)) for point in ("/a", "/b")]
    table = Table(*mounts, Mount(identify(str(empty)), "/c", "ocfs2", str(empty)))
    volumes = KernelVolumes(table)
    uuid = read_superblock(volume).uuid
    assert volumes.mounts() == FrozenMap({uuid: ("/a", "/b")})
    # The superblock is read once, and cached while the device is mounted.
    volume.write_bytes(bytes(100))
    assert volumes.mounts() == FrozenMap({uuid: ("/a", "/b")})
    table.found.clear()
    volumes.mounts()
    table.found.extend(mounts)
    assert volumes.mounts() == FrozenMap()


def test_local_volume_needs_no_group_and_is_not_reported(volume: Path, tmp_path: Path) -> None:
    local = tmp_path / "local.img"
    local.write_bytes(made_local(volume.read_bytes()))
    assert read_superblock(local).local
    found = [Mount(identify(str(path)), f"/{path.stem}", "ocfs2", str(path)) for path in (volume, local)]
    uuid = read_superblock(volume).uuid
    mine = FrozenMap({uuid: (f"/{volume.stem}",)})
    assert KernelVolumes(Table(*found)).mounts() == mine
    table = SandboxMounts(tmp_path / "mounts")
    for mount in found:
        table.enter(mount.source, mount.mount_point, read_superblock(mount.source).uuid)
    volumes = SandboxVolumes(table)
    assert volumes.mounts() == mine
    table.leave("/local")
    local.write_bytes(volume.read_bytes())
    assert volumes.mounts() == mine
    table.enter(str(local), "/local", uuid)
    assert volumes.mounts() == FrozenMap({uuid: (f"/{volume.stem}", "/local")}), "the device now holds another volume"


def made_local(image: bytes) -> bytes:
    """The image as tunefs.ocfs2 -M local leaves it: its incompatible features say so."""
    at = image.index(SIGNATURE) + 0xE0
    features = int.from_bytes(image[at : at + 4], "little")
    features = features & ~(INCOMPAT_USERSPACE_STACK | INCOMPAT_CLUSTER_INFO) | INCOMPAT_LOCAL_MOUNT
    return image[:at] + features.to_bytes(4, "little") + image[at + 4 :]


def test_unresponsive_device_delays_no_other(volume: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mount_table, "LOOKUP_SECONDS", 0.05)
    fifo = tmp_path / "dead.img"
    fifo.write_bytes(VOLUME.read_bytes())
    go = threading.Event()

    def slow(path: str) -> object:
        if path == str(fifo):
            go.wait(DEADLINE)
        return read_superblock(path)

    monkeypatch.setattr(mount_table, "read_superblock", slow)
    other = Mount(identify(str(volume)), "/a", "ocfs2", str(volume))
    volumes = KernelVolumes(Table(Mount(identify(str(fifo)), "/dead", "ocfs2", str(fifo)), other))
    uuid = read_superblock(volume).uuid

    async def scenario() -> None:
        changed = asyncio.Event()
        volumes.watch(asyncio.get_running_loop(), changed.set)
        assert await in_thread(volumes.mounts) == FrozenMap({uuid: ("/a",)})
        assert not changed.is_set()
        go.set()
        await asyncio.wait_for(changed.wait(), DEADLINE)
        assert await in_thread(volumes.mounts) == FrozenMap({uuid: ("/dead", "/a")})
        volumes.close()

    asyncio.run(scenario())


@pytest.mark.parametrize("answer", list(Busy))
def test_only_a_device_that_is_known_to_be_free_is_free(volume: Path, answer: Busy) -> None:
    volumes = KernelVolumes(Table(busy=answer))
    found = volumes.busy(F, str(volume), str(identify(str(volume))))
    assert found.free is (answer is Busy.FREE)
    assert bool(found.why) is not found.free
    assert not volumes.busy(F, "", "").free
    assert not volumes.busy(F, str(volume), "block device 8:16").free
    assert not volumes.busy(F, f"{volume}.gone", "").free


def test_device_with_an_unknown_path_is_found_by_its_superblock(volume: Path, tmp_path: Path) -> None:
    fs = read_superblock(volume).uuid.upper()
    other = tmp_path / "other.img"
    other.write_bytes(bytes(100))
    here = [str(other), str(volume), str(tmp_path / "gone.img")]
    table = Table()
    volumes = KernelVolumes(table, lambda: here)
    assert volumes.busy(fs, "", "").free
    assert "no device here has its UUID" in volumes.busy(F, "", "").why
    table.answer = Busy.BUSY
    assert "in use" in volumes.busy(fs, "", "").why
    table.answer = Busy.UNKNOWN
    assert not volumes.busy(fs, "", "").free
    table.answer = Busy.FREE
    twin = tmp_path / "twin.img"
    twin.write_bytes(volume.read_bytes())
    here.append(str(twin))
    table.answers[str(twin)] = Busy.BUSY
    assert not volumes.busy(fs, "", "").free, "either may be the one that was mounted"


def test_block_devices_exclude_those_with_holders(tmp_path: Path) -> None:
    partitions = tmp_path / "partitions"
    partitions.write_text("major minor  #blocks  name\n\n 254 0 10 vda\n   8 0 10 sda\n 253 0 10 dm-0\n")
    for name, holder in (("vda", None), ("sda", "dm-0"), ("dm-0", None)):
        (tmp_path / name / "holders").mkdir(parents=True)
        if holder:
            (tmp_path / name / "holders" / holder).mkdir()
    assert mount_table.block_devices(partitions, tmp_path) == ["/dev/vda", "/dev/dm-0"]
    assert all(path.startswith("/dev/") for path in mount_table.block_devices())


# Processes.


def test_process_exit_is_reported_once_even_if_it_came_before_the_watch() -> None:
    async def scenario() -> None:
        ended: asyncio.Queue[ProcessEnded] = asyncio.Queue()
        watch = ProcessWatch(ended.put_nowait)
        child = await asyncio.create_subprocess_exec("sleep", "1000")
        process = Process.of(child.pid)
        assert process is not None
        watch.watch(process.pid, float(process.started))
        watch.watch(process.pid, float(process.started))
        watch.watch(os.getpid(), float(Process.current().started))
        child.kill()
        gone = ProcessEnded(process.pid, float(process.started))
        assert await asyncio.wait_for(ended.get(), DEADLINE) == gone
        await child.wait()
        watch.watch(process.pid, float(process.started))
        assert await asyncio.wait_for(ended.get(), DEADLINE) == gone
        # A pid that has been reused counts as an exited process.
        watch.watch(os.getpid(), 1.0)
        assert await asyncio.wait_for(ended.get(), DEADLINE) == ProcessEnded(os.getpid(), 1.0)
        watch.close()
        assert ended.empty()

    asyncio.run(scenario())


# Locks.


def test_a_lock_is_kept_closed_or_dropped_with_its_descriptor(tmp_path: Path) -> None:
    async def scenario() -> None:
        received: asyncio.Queue[ev.Event] = asyncio.Queue()
        notes: list[object] = []
        granter = Granter(tmp_path)
        neighbour = OrderingClient(granter.server.name, US, received.put_nowait, notes.append)

        async def following() -> ev.Event:
            return await asyncio.wait_for(received.get(), DEADLINE)

        neighbour.start()
        down = await following()
        assert isinstance(down, ev.OrderingDown)
        granter.server.listen()
        assert await following() == ev.OrderingUp()
        to = await asyncio.wait_for(granter.connected.get(), DEADLINE)
        key = (3, "10.0.0.13", 7777)

        granter.send(to, ordering.Locked(1), 3)
        assert await following() == ev.OrderingReceived(ordering.Locked(1), descriptor=True)
        neighbour.next_descriptor()
        neighbour.keep(key)
        neighbour.drop()  # there is no other
        assert not granter.is_free(3)
        granter.send(to, ordering.Locked(2), 4)
        assert await following() == ev.OrderingReceived(ordering.Locked(2), descriptor=True)
        neighbour.next_descriptor()
        neighbour.drop()
        assert granter.is_free(4)
        granter.send(to, ordering.Waiting(5, "a change is queued"), 5)
        assert await following() == ev.OrderingReceived(ordering.Waiting(5, "a change is queued"), descriptor=False)
        assert granter.is_free(5)
        granter.send(to, ordering.Locked(3))
        assert await following() == ev.OrderingReceived(ordering.Locked(3), descriptor=False)
        neighbour.close_lock(key)
        assert granter.is_free(3)
        to.send(b"NONSENSE".ljust(RECORD, b"\0"))
        granter.send(to, ordering.Queued(4, "later"))
        assert await following() == ev.OrderingReceived(ordering.Queued(4, "later"), descriptor=False)
        assert len(notes) == 2  # LOCKED without its lock, and nonsense

        granter.send(to, ordering.Locked(5), 3)
        await following()
        neighbour.next_descriptor()
        neighbour.keep(key)
        to.close()
        gone = await following()
        assert isinstance(gone, ev.OrderingDown)
        # A lock is a descriptor, so it outlives the connection, and ends with us.
        assert not granter.is_free(3)
        neighbour.close()
        assert granter.is_free(3)
        granter.server.close()
        await asyncio.sleep(0)

    asyncio.run(scenario())


# Clients.


class ClientSocket:
    """The client socket, and the events that the controller would get."""

    def __init__(
        self,
        name: Path,
        trusted: frozenset[int] = US,
        refusal: Callable[[], tuple[int, str] | None] = lambda: None,
    ) -> None:
        self.posted: asyncio.Queue[ev.Event] = asyncio.Queue()
        self.notes: list[object] = []
        self.name = str(name)
        self.clients = ClientServer(
            self.name,
            trusted=trusted,
            max_per_uid=1000,
            post=self.posted.put_nowait,
            answer=lambda asked: lists.items([f"the answer to {asked.word}"]),
            write_log=self.notes.append,
            refusal=refusal,
        )

    async def following(self) -> ev.Event:
        event = await asyncio.wait_for(self.posted.get(), DEADLINE)
        self.clients.resume_after([event])
        return event

    async def connect(self) -> tuple[socket.socket, int]:
        sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        sock.setblocking(False)
        sock.connect(self.name)
        opened = await self.following()
        assert isinstance(opened, ev.ClientOpened)
        return sock, opened.connection


async def send(sock: socket.socket, *messages: client.ClientMessage) -> None:
    for message in messages:
        await asyncio.get_running_loop().sock_sendall(sock, client.encode(message))


async def answers(sock: socket.socket, count: int) -> list[client.ClientMessage]:
    decoder = Decoder()
    found: list[client.ClientMessage] = []
    while len(found) < count:
        data = await asyncio.wait_for(asyncio.get_running_loop().sock_recv(sock, RECORD), DEADLINE)
        assert data
        found += [client.parse(text) for text in decoder.feed(data)]
    return found


def with_client_socket(
    path: Path, scenario: Callable[[ClientSocket], Awaitable[None]], trusted: frozenset[int] = US
) -> None:
    async def whole() -> None:
        sockets = ClientSocket(path / "clients", trusted)
        sockets.clients.server.listen()
        try:
            await scenario(sockets)
        finally:
            await sockets.clients.finish()

    asyncio.run(whole())


def mount(device: Path) -> client.Mount:
    return client.Mount("ocfs2", F, "demo", str(device), "ocfs2")


def test_mount_is_passed_on_with_its_device_and_later_requests_stay_in_order(tmp_path: Path, volume: Path) -> None:
    async def scenario(sockets: ClientSocket) -> None:
        sock, number = await sockets.connect()
        unmount = client.Unmount("ocfs2", F, "ocfs2")
        await send(sock, mount(volume), unmount, mount(tmp_path / "none"), client.ListClusters())
        device = str(identify(str(volume)))
        assert await sockets.following() == ev.ClientRequest(number, mount(volume), device, None, "demo")
        assert await sockets.following() == ev.ClientRequest(number, unmount)
        failed = await sockets.following()
        assert isinstance(failed, ev.ClientRequest)
        assert failed.problem is not None
        assert failed.device is None
        assert client.Item("the answer to LISTCLUSTERS") in await answers(sock, 3)
        sock.close()
        assert await sockets.following() == ev.ClientClosed(number)

    with_client_socket(tmp_path, scenario)


def test_mounts_carry_the_kernels_refusal_while_it_cannot_serve_them(tmp_path: Path, volume: Path) -> None:
    refusals: list[tuple[int, str] | None] = [(errno.EPERM, "this kernel takes no links"), None]

    async def scenario() -> None:
        sockets = ClientSocket(tmp_path / "clients", refusal=lambda: refusals.pop(0))
        sockets.clients.server.listen()
        sock, number = await sockets.connect()
        try:
            await send(sock, mount(volume), mount(volume))
            refusal = (errno.EPERM, "this kernel takes no links")
            assert await sockets.following() == ev.ClientRequest(number, mount(volume), None, refusal)
            device = str(identify(str(volume)))
            assert await sockets.following() == ev.ClientRequest(number, mount(volume), device, None, "demo")
        finally:
            sock.close()
            await sockets.clients.finish()

    asyncio.run(scenario())


def test_unresponsive_device_blocks_only_its_own_client(
    tmp_path: Path, volume: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    go = threading.Event()

    def slow(path: str) -> ResolvedDevice:
        if path == "/dev/dead":
            go.wait(DEADLINE)
        return resolve_device(path)

    monkeypatch.setattr(clients_module, "resolve_device", slow)

    async def scenario(sockets: ClientSocket) -> None:
        slow_sock, slow_number = await sockets.connect()
        dead_sock, dead_number = await sockets.connect()
        await send(slow_sock, mount(Path("/dev/dead")), client.ListClusters())
        await send(dead_sock, mount(Path("/dev/dead")))
        sock, number = await sockets.connect()
        await send(sock, mount(volume))
        output = await sockets.following()
        assert isinstance(output, ev.ClientRequest)
        assert output.connection == number
        dead_sock.close()
        assert await sockets.following() == ev.ClientClosed(dead_number)
        go.set()
        output = await sockets.following()
        assert isinstance(output, ev.ClientRequest)
        assert (output.connection, output.message.word) == (slow_number, "MOUNT")
        assert client.Item("the answer to LISTCLUSTERS") in await answers(slow_sock, 3)
        assert sockets.posted.empty()  # nothing more is reported for the client that left
        for each in (sock, slow_sock):
            each.close()

    with_client_socket(tmp_path, scenario)


def test_untrusted_client_causes_no_device_lookup(
    tmp_path: Path, volume: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(clients_module, "resolve_device", lambda _path: pytest.fail("looked"))

    async def scenario(sockets: ClientSocket) -> None:
        sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        sock.connect(sockets.name)
        opened = await sockets.following()
        assert isinstance(opened, ev.ClientOpened)
        assert not opened.peer.trusted
        assert (opened.peer.pid, opened.peer.uid) == (os.getpid(), os.geteuid())
        assert opened.peer.started == float(Process.current().started)
        sock.setblocking(False)
        await send(sock, mount(volume))
        assert await sockets.following() == ev.ClientRequest(opened.connection, mount(volume))
        sock.close()

    with_client_socket(tmp_path, scenario, trusted=frozenset({os.geteuid() + 1}))


def test_reports_are_answered_at_once_but_after_earlier_replies(tmp_path: Path) -> None:
    async def scenario(sockets: ClientSocket) -> None:
        sock, number = await sockets.connect()
        await send(sock, client.Report())
        found = await answers(sock, 3)
        assert found[1] == client.Item("the answer to REPORT")
        assert sockets.posted.empty()
        unmount = client.Unmount("ocfs2", F, "ocfs2")
        await send(sock, unmount, client.Report(), client.ListClusters())
        output = await asyncio.wait_for(sockets.posted.get(), DEADLINE)
        assert output == ev.ClientRequest(number, unmount)
        sockets.clients.status(number, 0, "the answer to UNMOUNT")
        sockets.clients.resume_after([output])
        found = await answers(sock, 7)
        assert found[0] == client.Status(0, "the answer to UNMOUNT")
        assert [found[2], found[5]] == [client.Item("the answer to REPORT"), client.Item("the answer to LISTCLUSTERS")]
        sock.close()

    with_client_socket(tmp_path, scenario)


def test_lists_are_answered_while_the_controller_waits_for_the_kernel(tmp_path: Path) -> None:
    async def scenario(sockets: ClientSocket) -> None:
        busy, number = await sockets.connect()
        sock, _ = await sockets.connect()
        unmount = client.Unmount("ocfs2", F, "ocfs2")
        await send(busy, unmount)  # the controller takes it only below
        asked = (client.ListFs("ocfs2", "demo"), client.ListMounts("ocfs2", F), client.ListClusters())
        await send(sock, *asked)
        texts = [m.text for m in await answers(sock, 9) if isinstance(m, client.Item)]
        assert texts == [f"the answer to {each.word}" for each in asked]
        assert await sockets.following() == ev.ClientRequest(number, unmount)
        assert sockets.posted.empty()
        for each in (busy, sock):
            each.close()

    with_client_socket(tmp_path, scenario)


def test_client_flooding_a_busy_controller_is_refused_and_closed(tmp_path: Path) -> None:
    async def scenario(sockets: ClientSocket) -> None:
        sock, number = await sockets.connect()
        other, other_number = await sockets.connect()
        unmount = client.Unmount("ocfs2", F, "ocfs2")
        await send(sock, *[unmount] * (MAX_WAITING + 1))
        (refused,) = await answers(sock, 1)
        assert isinstance(refused, client.Status)
        assert refused.code == errno.EBUSY
        assert [len(sockets.notes), sockets.posted.qsize()] == [1, MAX_WAITING + 1]  # and the end of the connection
        assert sockets.clients.server.violations == {Violation.TOO_MANY_REQUESTS: 1}
        await send(other, unmount)
        seen = [await sockets.following() for _ in range(MAX_WAITING + 2)]
        assert ev.ClientClosed(number) in seen
        assert seen[-1] == ev.ClientRequest(other_number, unmount)
        for each in (sock, other):
            each.close()

    with_client_socket(tmp_path, scenario)


def test_garbage_is_reported_as_a_bad_request(tmp_path: Path) -> None:
    async def scenario(sockets: ClientSocket) -> None:
        sock, number = await sockets.connect()
        await asyncio.get_running_loop().sock_sendall(sock, b"\xff\xfe nonsense".ljust(RECORD, b"\0"))
        garbled = await sockets.following()
        assert isinstance(garbled, ev.BadClientRequest)
        assert (garbled.connection, garbled.code) == (number, errno.EINVAL)
        sock.close()

    with_client_socket(tmp_path, scenario)


def test_last_replies_are_delivered_before_the_close(tmp_path: Path) -> None:
    async def whole() -> None:
        sockets = ClientSocket(tmp_path / "clients")
        sockets.clients.server.listen()
        sock, number = await sockets.connect()
        for _ in range(4000):
            sockets.clients.status(number, 0, "OK")
        ending = asyncio.create_task(sockets.clients.finish())
        assert len(await answers(sock, 4000)) == 4000
        await asyncio.wait_for(ending, DEADLINE)
        assert await asyncio.get_running_loop().sock_recv(sock, 1) == b""
        sock.close()

    asyncio.run(whole())


# Threads.


def test_a_thread_gives_its_result_or_its_error() -> None:
    async def scenario() -> None:
        assert await in_thread(lambda: 7) == 7
        with pytest.raises(ZeroDivisionError):
            await in_thread(lambda: 1 // 0)

    asyncio.run(scenario())


def test_threads_are_reused_and_few_stay_idle() -> None:
    async def scenario() -> None:
        used = [await in_thread(threading.get_native_id) for _ in range(100)]
        assert len(set(used)) < 50
        go, before = threading.Event(), threading.active_count()
        together = [in_thread(go.wait) for _ in range(20)]
        assert await in_thread(lambda: 7) == 7, "hung calls must not delay others"
        assert threading.active_count() > before
        go.set()
        assert all(await asyncio.gather(*together))
        async with asyncio.timeout(DEADLINE):
            while threading.active_count() > before + MAX_IDLE:  # noqa: ASYNC110 (a thread's end cannot be awaited)
                await asyncio.sleep(0.01)

    asyncio.run(scenario())


def test_hung_call_does_not_prevent_exit() -> None:
    program = (
        "import asyncio, threading\n"
        "from libo2cb.threads import in_thread\n"
        "async def scenario():\n"
        "    in_thread(threading.Event().wait)\n"
        "asyncio.run(scenario())\n"
    )
    assert subprocess.run((sys.executable, "-c", program), timeout=DEADLINE, check=False).returncode == 0
