"""The rows of the benchmark. This runs in a guest, with only the standard library, and prints each result as JSON.

    work.py QEMU-IMG DISK SETTINGS PART...

Images are written by `qemu-img bench`, which has the block layer of a running guest, with Proxmox VE's aio=io_uring.
"""

import json
import mmap
import os
import shlex
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple

POINT, SERVED = "/mnt/vm", "/mnt/served"
LOGICAL_VOLUMES: Final = ("image", "large")
MIB: Final = 1 << 20
OVERLAY: Final = "extended_l2=on,cluster_size=128k"
"""As Proxmox VE makes one for a volume chain."""
_NEW_MIB, _WRITTEN_MIB = 1024, 256
_SAMPLES_TOGETHER: Final = 6
_MEETING: Final = ("10.9.0.1", 9000)


class Settings(NamedTuple):
    """What a guest's disk gets on a storage."""

    raw_cache: str = "none"
    qcow2_cache: str = "none"
    preallocation: str = "metadata"
    is_lv: bool = False


class Result(NamedTuple):
    """The rate of a row, and what reaches the disk for each of its requests."""

    row: str
    rate: float
    requests: float
    kib: float
    flushes: float


class Bench:
    """The storage as this node sees it."""

    def __init__(self, qemu_img: str, disk: str, settings: Settings) -> None:
        self.qemu_img, self.settings = shlex.split(qemu_img), settings
        self._statistics = Path("/sys/block", Path(disk).name, "stat")

    def path(self, name: str) -> Path:
        if self.settings.is_lv:
            return Path("/dev/mapper", name)
        folder = Path(POINT, socket.gethostname())
        folder.mkdir(exist_ok=True)
        return folder / name

    def _counters(self) -> tuple[float, ...]:
        """The kernel counts a flush among the writes too."""
        numbers = [int(word) for word in self._statistics.read_text().split()]
        return time.monotonic(), numbers[0] + numbers[4] - numbers[15], (numbers[2] + numbers[6]) / 2, numbers[15]

    @contextmanager
    def measuring(self, row: str, count: int) -> Iterator[None]:
        before = self._counters()
        yield
        seconds, *costs = (new - old for old, new in zip(before, self._counters(), strict=True))
        print(json.dumps(Result(row, count / seconds, *(cost / count for cost in costs))), flush=True)


def forget(path: Path) -> None:
    """Leave nothing of a file dirty or cached, also on the NFS server."""
    for each in (path, Path(str(path).replace(POINT, SERVED))):
        if each.exists():
            with each.open("rb") as file:
                os.fsync(file.fileno())
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


class Image:
    """A new disk of a guest. On a logical volume, every disk is raw."""

    def __init__(self, bench: Bench, form: str, mib: int = _NEW_MIB, name: str = "image") -> None:
        settings = bench.settings
        self.bench, self.mib, self.path = bench, mib, bench.path(name)
        self.form = "raw" if settings.is_lv else form
        self.cache = settings.raw_cache if self.form == "raw" else settings.qcow2_cache
        if settings.is_lv:
            return
        self.path.unlink(missing_ok=True)
        preallocation = "off" if form == "raw" else settings.preallocation
        self.qemu_img(f"create -q -f {form} -o preallocation={preallocation} {self.path} {mib}M")
        os.sync()

    def qemu_img(self, words: str) -> None:
        subprocess.run([*self.bench.qemu_img, *words.split()], check=True, stdout=subprocess.DEVNULL)

    def start(self, count: int, depth: int, how: str, size: int = 4096) -> subprocess.Popen[str]:
        """Begin requests, and return once the image is open. `how` has the words read, ordered and flush=N."""
        # A step of the golden section scatters them evenly, and comes to no place twice.
        step = size if "ordered" in how else (int(self.mib * MIB // size * 0.618034) | 1) * size
        words = f"bench -f {self.form} -t {self.cache} -i io_uring -c {count} -d {depth} -s {size} -S {step}".split()
        if "read" not in how:
            words += ["-w", "--pattern=85"]
        words += [word.replace("flush", "--flush-interval") for word in how.split() if word.startswith("flush=")]
        process = subprocess.Popen([*self.bench.qemu_img, *words, self.path], stdout=subprocess.PIPE, text=True)
        assert process.stdout.readline(), f"qemu-img has failed: {words}"
        return process

    def measure(self, row: str, count: int, depth: int, how: str = "", size: int = 4096) -> None:
        """The flush at the end counts."""
        forget(self.path)
        with self.start(count, depth, how, size) as process, self.bench.measuring(row, count):
            process.stdout.read()
        assert not process.returncode, row

    def fill(self) -> "Image":
        with self.start(self.mib, 4, "ordered", MIB) as process:
            process.stdout.read()
        assert not process.returncode
        # qemu-img bench begins again before the last place.
        self.qemu_img(f"bench -w --pattern=85 -f {self.form} -t {self.cache} -c 1 -s 1M -o {self.mib - 1}M {self.path}")
        forget(self.path)
        return self


def new(bench: Bench) -> None:
    Image(bench, "raw").measure("New raw: writes, depth 1", 200, 1)
    Image(bench, "raw").measure("New raw: writes, depth 32", 1024, 32)
    Image(bench, "raw").measure("New raw: 1 MiB in order, depth 4", _WRITTEN_MIB, 4, "ordered", MIB)
    Image(bench, "qcow2").measure("New qcow2: writes, depth 1", 200, 1)
    Image(bench, "qcow2").measure("New qcow2: writes, depth 32", 1024, 32)
    Image(bench, "qcow2").measure("New qcow2: commits", 160, 1, "ordered flush=1")


def written(bench: Bench) -> None:
    image = Image(bench, "qcow2", _WRITTEN_MIB).fill()
    image.measure("Written: writes, depth 1", 200, 1)
    image.measure("Written: writes, depth 32", 2048, 32)
    image.measure("Written: reads, depth 1", 200, 1, "read")
    image.measure("Written: reads, depth 32", 2048, 32, "read")
    image.measure("Written: commits", 100, 1, "ordered flush=1")
    image.measure("Written: commits, depth 32", 2048, 32, "flush=32")


def beside(bench: Bench) -> None:
    """One guest commits into a written image, while another fills a new one."""
    image, large = Image(bench, "qcow2", 16).fill(), Image(bench, "qcow2", name="large")
    with large.start(1 << 20, 4, "ordered", MIB) as writer:
        time.sleep(0.1)
        with image.start(100, 1, "ordered flush=1") as process, bench.measuring("Commits beside a large writer", 100):
            process.stdout.read()
        assert (process.wait(), writer.poll()) == (0, None)
        writer.kill()
    if not bench.settings.is_lv:
        large.path.unlink()


def snapshots(bench: Bench) -> None:
    """A logical volume has no snapshot here, so its rate is that of plain writes."""
    image = Image(bench, "qcow2", _WRITTEN_MIB).fill()
    for depth, count in ((1, 100), (32, 384)):
        if not bench.settings.is_lv:
            image.qemu_img(f"snapshot -c s{depth} {image.path}")
        image.measure(f"After a snapshot: writes, depth {depth}", count, depth)
    base = image.path.with_suffix(".base")
    if not bench.settings.is_lv:
        image.path.rename(base)
    for depth, count in ((1, 200), (32, 1024)):
        if not bench.settings.is_lv:
            image.qemu_img(f"create -q -f qcow2 -o {OVERLAY} -F qcow2 -b {base} {image.path}")
            forget(base)
        image.measure(f"In an overlay: writes, depth {depth}", count, depth)
    base.unlink(missing_ok=True)


def files(bench: Bench) -> None:
    """A program on the host, which writes through the page cache."""
    path, block = bench.path("large"), mmap.mmap(-1, 4096)
    block.write(b"U" * len(block))
    for row, sync in (("A program's appends with fsync", os.fsync), ("Its overwrites with fdatasync", os.fdatasync)):
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT)
        with bench.measuring(row, 100):
            for _ in range(100):
                os.write(descriptor, block)
                sync(descriptor)
        os.close(descriptor)


def together(bench: Bench) -> None:
    """Both nodes run this, and fill an image each at the same time."""
    with _meet() as peer:
        for form in ("raw", "qcow2"):
            for _ in range(_SAMPLES_TOGETHER):
                image = Image(bench, form)
                peer.sendall(b"x")
                assert peer.recv(1), "the other node has ended"
                image.measure(f"Both nodes: new {form}, commits at depth 32", 512, 32, "flush=32")


def _meet() -> socket.socket:
    if socket.gethostname() == "n1":
        with socket.create_server(_MEETING) as server:
            return server.accept()[0]
    while True:
        try:
            return socket.create_connection(_MEETING)
        except ConnectionRefusedError:
            time.sleep(0.1)


PARTS: Final = {part.__name__: part for part in (written, beside, new, snapshots, files, together)}

if __name__ == "__main__":
    chosen = Bench(sys.argv[1], sys.argv[2], Settings(*json.loads(sys.argv[3])))
    for part_name in sys.argv[4:]:
        PARTS[part_name](chosen)
