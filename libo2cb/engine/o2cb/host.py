"""O2CB in the running kernel: its configuration, its live nodes, the slots of its regions, and the heartbeat's pin."""

import mmap
import os
import struct
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from libo2cb.config import STATE_DIR, Config
from libo2cb.engine.o2cb.directory import VolumeDirectory
from libo2cb.engine.o2cb.requirements import O2cbSetup, Unusable
from libo2cb.engine.o2cb.witness import BEAT_SECONDS, Slot, Witness, observe
from libo2cb.engine.port import ConfiguredNode
from libo2cb.files import store
from libo2cb.kernel.disks import block
from libo2cb.kernel.dlm.calls import COMMS, LOCKSPACES_DIRECTORY
from libo2cb.kernel.mounts import mountinfo_lines
from libo2cb.kernel.o2cb.disk_heartbeat import DiskHeartbeat
from libo2cb.kernel.tasks.processes import Process
from libo2cb.programs import run_program
from libo2cb.wording import one_line

READ_INTERVAL: Final = 0.5
_NO_ADDRESS: Final = "0.0.0.0"  # noqa: S104 (o2cb's value for an unset address)
_SLOT: Final = struct.Struct("<Q8xQI")
"""The fields used of struct o2hb_disk_heartbeat_block: hb_seq, hb_generation, hb_dead_ms."""


class Region(NamedTuple):
    """Where a heartbeat region's slots are: `slots` blocks from `offset` on, in the file `device`."""

    device: Path
    offset: int
    block_bytes: int
    slots: int


def read_slots(region: Region) -> dict[int, Slot]:
    """Read the slots from the disk, by node number. The page cache would not show the writes of other nodes."""
    with mmap.mmap(-1, region.slots * region.block_bytes) as buffer:  # aligned, as O_DIRECT requires
        descriptor = os.open(region.device, os.O_RDONLY | os.O_DIRECT)
        try:
            size = os.preadv(descriptor, [buffer], region.offset)
        finally:
            os.close(descriptor)
        blocks = (_SLOT.unpack_from(buffer, index * region.block_bytes) for index in range(size // region.block_bytes))
        return {node: Slot(stamp, generation, ms / 1000) for node, (stamp, generation, ms) in enumerate(blocks, 1)}


class _Reader:
    """Watches a region in a thread of its own, because one disk can hang while the others work."""

    def __init__(self, region: Region, local: int) -> None:
        self.region = region
        self.local = local
        self.witness = Witness()
        self.stop = threading.Event()
        try:
            threading.Thread(target=self._run, name="heartbeat region", daemon=True).start()
        except RuntimeError as error:
            raise Unusable("no thread can be started to read the heartbeat: raise this service's limit") from error

    def _run(self) -> None:
        while not self.stop.is_set():
            began = time.monotonic()
            with suppress(OSError):  # silence counts only up to the last successful read
                slots = read_slots(self.region)
                self.witness = observe(self.witness, self.local, slots, began, time.monotonic())
            self.stop.wait(READ_INTERVAL)


def _text(attribute: Path) -> str:
    return os.fsdecode(attribute.read_bytes()).strip()


class Host:
    """The real node on which a Follower runs. It implements follower.Machine.

    Args:
        root: the directory that contains sys, proc, dev and var.
    """

    def __init__(self, config: Config, root: Path = Path("/")) -> None:
        self._root = root
        self._volume = config.engine.volume or Path()
        self._pin = config.sockets.run / "pin"
        self._last_log = root / STATE_DIR.relative_to("/") / "control-log"
        self._heartbeat = DiskHeartbeat(root / "sys/kernel/debug")
        self._device: int | None = None
        self._regions: dict[str, Region] = {}
        self._readers: dict[str, _Reader] = {}
        self._entries: dict[int, Path] = {}
        self._local = 0
        self.boot = _text(root / "proc/sys/kernel/random/boot_id")
        process = Process.current()
        self.pid, self.started = process.pid, process.started

    def now(self) -> float:
        """Return the monotonic time."""
        return time.monotonic()

    def new_id(self) -> str:
        """Return a random word."""
        return os.urandom(8).hex()

    def is_running(self, pid: int, started: int) -> bool:
        """Whether the process with this pid and start time still runs."""
        return Process(pid, started).alive()

    # The control volume.

    def open(self) -> VolumeDirectory:
        """Open the log's directory, which must be on a volume of the O2CB cluster.

        On a local filesystem each node would have a cluster of its own.
        """
        try:
            directory = VolumeDirectory(self._volume)
        except (FileNotFoundError, NotADirectoryError):
            raise self._not_mounted() from None
        try:
            self._require_cluster_volume(directory.device)
        except (Unusable, OSError):
            directory.close()
            raise
        self._device, self._regions = directory.device, {}
        return directory

    def _require_cluster_volume(self, device: int) -> None:
        lines = mountinfo_lines((self._root / "proc/self/mountinfo").read_bytes(), ("ocfs2",))
        options = {option for line in lines if line.mount.device.device == device for option in line.options}
        if options.isdisjoint({b"heartbeat=local", b"heartbeat=global"}):
            raise self._not_mounted()

    def _not_mounted(self) -> Unusable:
        return Unusable(
            f"no OCFS2 volume of the O2CB cluster is mounted on {self._volume} (engine.volume): mount the control"
            " volume, which must not be on a shared logical volume"
        )

    def last_log(self) -> str | None:
        """Return the id of the log that this node last joined. A damaged file counts as the id of another log."""
        try:
            return _text(self._last_log)
        except FileNotFoundError:
            return None
        except OSError:
            return ""

    def remember_log(self, log_id: str) -> None:
        """Store the id of the log that this node joins, so that it outlasts a power loss."""
        try:
            store(self._last_log, f"{log_id}\n")
        except OSError as error:
            raise Unusable(
                f"{self._last_log} cannot be written ({error.strerror}), and this node must record its control volume"
                " there before it joins: make that filesystem writable, or free some space on it"
            ) from error

    # O2CB.

    def setup(self) -> O2cbSetup:
        """Read O2CB's configuration from configfs, and note which heartbeat regions guard the control volume."""
        if self._device is None:
            self.open().close()
        volume = (self._root / "sys/dev/block" / block.number_text(self._device or 0)).resolve()
        cluster = next((self._root / "sys/kernel/config/cluster").glob("*"), None)
        entries = self._entries = self._node_entries(cluster)
        local = next((number for number, node in entries.items() if _text(node / "local") == "1"), None)
        if cluster is None or local is None:
            raise Unusable("O2CB is not online, or configfs is not mounted: systemctl start o2cb")
        regions = dict(self._guarding_regions(cluster / "heartbeat", volume.name, max(entries)))
        if not regions:
            raise Unusable(f"no heartbeat region guards {self._volume}: mount it again with mount.ocfs2")
        self._regions, self._local = regions, local
        devices = sorted({volume.name, *(_text(cluster / "heartbeat" / name / "dev") for name in regions)})
        return O2cbSetup(
            cluster.name,
            local,
            tuple(ConfiguredNode(n, node.name, _text(node / "ipv4_address")) for n, node in sorted(entries.items())),
            frozenset(int(_text(node / "ipv4_port")) for node in entries.values()),
            int(_text(cluster / "heartbeat/dead_threshold")) * BEAT_SECONDS,
            int(_text(cluster / "idle_timeout_ms")) / 1000,
            tuple(f"/dev/{name}" for name in devices if self._on_shared_lvm(self._root / "sys/class/block" / name)),
        )

    def _node_entries(self, cluster: Path | None) -> dict[int, Path]:
        """Return the nodes' directories in configfs, by node number.

        A node that is being added shows number 0 until the end, and must not displace the real node 0.
        """
        known = set(self._entries.values())
        nodes = sorted(cluster.glob("node/*") if cluster else (), key=known.__contains__)
        return {int(_text(node / "num")) + 1: node for node in nodes if _text(node / "ipv4_address") != _NO_ADDRESS}

    def _guarding_regions(self, heartbeat: Path, volume: str, last_node: int) -> Iterator[tuple[str, Region]]:
        is_global = _text(heartbeat / "mode") == "global"
        # A region that is starting can block readers of its attributes, so those of other volumes are read only once.
        known = [] if is_global else [heartbeat / name / "dev" for name in self._regions]
        for attribute in known or heartbeat.glob("*/dev"):
            region = attribute.parent
            with suppress(FileNotFoundError):  # the region of another volume, which has just been unmounted
                device = _text(attribute)
                if device == volume or (device and is_global):
                    size, start, blocks = (int(_text(region / key)) for key in ("block_bytes", "start_block", "blocks"))
                    file = self._root / "dev" / device.replace("!", "/")
                    yield region.name, Region(file, start * size, size, min(blocks, last_node))

    def _on_shared_lvm(self, device: Path) -> bool:
        """Whether a device is on a shared logical volume.

        A volume group is shared if it has a lockspace. Asking LVM would need that lockspace to be running.
        """
        if group := block.volume_group(device):
            return (self._root / LOCKSPACES_DIRECTORY / f"lvm_{group}").exists()
        return any(self._on_shared_lvm(lower) for lower in device.glob("slaves/*"))

    def live(self) -> frozenset[int]:
        """Return the nodes that o2hb considers alive in any region, and make sure that the slots are being read."""
        self._watch(self._regions)
        live: set[int] = set()
        for name in self._regions:
            numbers = self._heartbeat.live(name)
            if numbers is None:
                raise Unusable(f"/sys/kernel/debug/o2hb/{name} cannot be read: mount debugfs, and run this as root")
            live.update(number + 1 for number in numbers)
        return frozenset(live)

    def _watch(self, regions: Mapping[str, Region]) -> None:
        for name, reader in self._readers.items():
            if name in regions and reader.local == self._local:
                reader.region = regions[name]
            else:
                reader.stop.set()
        kept = {name: reader for name, reader in self._readers.items() if not reader.stop.is_set()}
        self._readers = {name: kept.get(name) or _Reader(region, self._local) for name, region in regions.items()}

    def witnesses(self) -> dict[str, Witness]:
        """Return what this process has seen in each heartbeat region."""
        return {name: reader.witness for name, reader in self._readers.items()}

    def close(self) -> None:
        """Stop reading the regions."""
        self._watch({})

    # The pin.

    def pin(self) -> None:
        """Keep the heartbeat from being stopped, by joining an o2dlm domain that has a region's name.

        That pins the region, or with global heartbeat all of them.

        A directory in dlmfs needs no process. The mount is our own, because the o2cb service unmounts /dlm.
        """
        if not self._pin.is_mount():
            self._pin.mkdir(exist_ok=True)
            _run("mount", "-t", "ocfs2_dlmfs", "ocfs2_dlmfs", str(self._pin))
        (self._pin / min(self._regions)).mkdir(exist_ok=True)

    def unpin(self) -> None:
        """Leave the domain that pins the heartbeat, and let the o2cb service unload its modules."""
        if self._pin.is_mount():
            for domain in self._pin.iterdir():
                domain.rmdir()
            _run("umount", str(self._pin))

    def dlm_in_use(self) -> bool:
        """Whether a lockspace exists, or the local node's entry without which none can be created."""
        local_entry = self._root.joinpath("sys", *COMMS, str(self._local))
        return any((self._root / LOCKSPACES_DIRECTORY).glob("*")) or local_entry.exists()


def _run(*command: str) -> None:
    done = run_program(command)
    if done.code:
        output = one_line(done.stderr)
        raise Unusable(f"`{' '.join(command)}` failed ({output}): is the kernel module ocfs2_dlmfs installed?")
