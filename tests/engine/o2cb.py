"""The O2CB engine on a plain directory. Each node has files in place of configfs, debugfs and its disks.

All of the engine runs, except that the pin is a plain file. Nothing writes heartbeats: a test sets the live maps.
"""

import asyncio
import os
import struct
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from unittest import mock

from libo2cb.config import parse
from libo2cb.engine.o2cb import follower, host, ports, roster
from libo2cb.engine.o2cb.follower import KEEPER, Follower
from libo2cb.engine.o2cb.host import Host
from libo2cb.engine.o2cb.ports import O2cbChannel, O2cbMembership, Session
from libo2cb.engine.port import Members
from tests.engine.recorder import EventRecorder

REGION = "A" * 32
CLUSTER = "sys/kernel/config/cluster/demo"
BLOCK = 4096


def put(directory: Path, **files: object) -> None:
    """Replace each file atomically, because a reader of kernel attributes never sees half a value."""
    directory.mkdir(parents=True, exist_ok=True)
    for name, content in files.items():
        (directory / ".new").write_text(f"{content}\n")
        (directory / ".new").rename(directory / name)


class Kernels:
    """The files of all nodes. Node N has the root directory `place/N`, and is O2CB's node N - 1."""

    def __init__(self, place: Path, size: int = 3) -> None:
        self.place = place
        self.volume = place / "volume"
        self.volume.mkdir()
        self.numbers = list(range(1, size + 1))
        self._generation = 0
        device = self.volume.stat().st_dev
        self.device = f"{os.major(device)}:{os.minor(device)}"
        for node in self.numbers:
            root = self.root(node)
            put(root / "proc/sys/kernel/random", boot_id=f"boot-{node}")
            put(root / CLUSTER, idle_timeout_ms=30_000)
            put(root / CLUSTER / "heartbeat", mode="local", dead_threshold=31)
            put(root / "sys/class/block/vda")
            put(root / "sys/dev/block")
            (root / "sys/dev/block" / self.device).symlink_to(root / "sys/class/block/vda")
            self.mount(node, "heartbeat=local")
        for node in self.numbers:
            self.configure(node, f"10.99.0.{node}")
        self.add_region(REGION, "vda")

    def root(self, node: int) -> Path:
        return self.place / str(node)

    def mount(self, node: int, option: str) -> None:
        put(self.root(node) / "proc/self", mountinfo=f"9 1 {self.device} / {self.volume} rw - ocfs2 /dev/vda {option}")

    def configure(self, node: int, address: str) -> None:
        for each in self.numbers:
            entry = self.root(each) / CLUSTER / "node" / f"n{node}"
            draft = entry if entry.exists() else self.place / "draft"
            put(draft, num=node - 1, ipv4_address=address, ipv4_port=7777, local=int(node == each))
            entry.parent.mkdir(exist_ok=True)
            draft.rename(entry)

    def add_region(self, name: str, device: str) -> None:
        """Add a region in which all nodes heartbeat."""
        (self.place / device).write_bytes(bytes(10 * BLOCK))
        for node in self.numbers:
            put(self.root(node) / "dev")
            (self.root(node) / "dev" / device).symlink_to(self.place / device)
            put(self.root(node) / CLUSTER / "heartbeat" / name, block_bytes=BLOCK, start_block=2, blocks=8, dev=device)
            self.new_generation(node, device)
        self.set_live(self.numbers, name)

    def new_generation(self, node: int, device: str = "vda") -> None:
        self._generation += 1
        with (self.place / device).open("r+b") as disk:
            disk.seek((node + 1) * BLOCK)
            disk.write(struct.pack("<QB3xIQI", 1, node - 1, 0, self._generation, 62_000))

    def set_live(self, live: list[int], region: str = REGION) -> None:
        for node in self.numbers:
            put(self.root(node) / "sys/kernel/debug/o2hb" / region, livenodes=" ".join(str(n - 1) for n in live))


class FileHost(Host):
    """A Host on those files."""

    def __init__(self, place: Path, node: int) -> None:
        text = f'engine = {{ kind = "o2cb", volume = "{place}/volume" }}\nkernel.driver = "dlm"'
        super().__init__(parse(text), place / str(node))
        self.pinned = place / str(node) / "pinned"

    def pin(self) -> None:
        self.pinned.touch()

    def unpin(self) -> None:
        self.pinned.unlink(missing_ok=True)


def session_of(place: Path, node: int) -> Session:
    machine = FileHost(place, node)
    return Session(Follower(machine, port=21064, grace=240.0), machine.close)


class O2cb:
    """An adapters.Engine. Each node has one session, with o2cb_controld's port on it."""

    def __init__(self, place: Path) -> None:
        self.kernels = Kernels(place)
        self.sessions = {node: session_of(place, node) for node in self.kernels.numbers}
        self.keepers: dict[int, O2cbMembership] = {}
        self._live = set(self.sessions)

    def membership(self, node: int, listener: str) -> O2cbMembership:
        return O2cbMembership(self.sessions[node], listener)

    def channel(self, node: int, listener: str) -> O2cbChannel:
        return O2cbChannel(self.sessions[node], listener)

    def member(self, node: int) -> list[str]:
        return [sys.executable, "-m", "tests.engine.member", "o2cb", str(self.kernels.place), str(node)]

    async def start_keeper(self, node: int) -> EventRecorder:
        recorder = EventRecorder()
        self.keepers[node] = self.membership(node, KEEPER)
        await self.keepers[node].start(recorder)
        return recorder

    async def do(self, node: int, what: str) -> None:
        """An engine is killed by ending its heartbeat, and stopped by ending o2cb_controld."""
        if what == "stop":
            await self.keepers.pop(node).close()
        elif what == "kill":
            self._live.remove(node)
        elif node not in self._live:
            self.kernels.new_generation(node)
            self._live.add(node)
        elif node not in self.keepers:
            await self.start_keeper(node)
        self.kernels.set_live(sorted(self._live))

    async def add(self, node: int, address: str) -> None:
        self.kernels.configure(node, address)

    readdress = add


@asynccontextmanager
async def o2cb() -> AsyncIterator[O2cb]:
    """Three nodes that have joined. All intervals are shortened."""
    with (
        tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as place,
        mock.patch.multiple(follower, LIVE_INTERVAL=0.02, SETUP_INTERVAL=0.1),
        mock.patch.multiple(ports, MAX_POLL_SECONDS=0.02, RETRY_SECONDS=0.05),
        mock.patch.multiple(host, READ_INTERVAL=0.02),
        mock.patch.multiple(roster, MIN_PAUSE_SECONDS=0.1),
    ):
        engine = O2cb(Path(place))
        try:
            for recorder in [await engine.start_keeper(node) for node in engine.sessions]:
                await recorder.until(lambda events: any(isinstance(e, Members) and len(e.members) == 3 for e in events))
            yield engine
        finally:
            await asyncio.gather(*(keeper.close() for keeper in engine.keepers.values()))
