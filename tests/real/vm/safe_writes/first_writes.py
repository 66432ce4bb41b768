"""Runs in a guest: the scenes of test_first_writes.py. The disk's free blocks hold the text of a deleted file."""

import fcntl
import mmap
import os
import select
import struct
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

from tests.real.vm.images.changes import aligned, detach_loop_device, shell
from tests.real.vm.images.durability import CLUSTER, FILE, POINT, PUNCH_HOLE, prepare
from tests.real.vm.images.volatile_disk import BLOCK, SLOW
from tests.real.vm.safe_writes.stage import Stage, opened, outcome, until

_SECRET: Final = b"deleted " * (BLOCK // 8)
_DATA: Final = b"new data" * (BLOCK // 8)
_AT: Final = CLUSTER + 2 * BLOCK
_FIBMAP: Final = 1
_PATIENCE: Final = 60
_LARGEST_REQUEST: Final = Path("/sys/block/nbd0/queue/max_sectors_kb")
_RESERVE: Final = f"""import ctypes, os, sys
start, size, file = ctypes.c_long(int(sys.argv[1])), ctypes.c_long({CLUSTER}), os.open("{FILE}", os.O_RDWR)
sys.exit(any(ctypes.CDLL(None).fallocate(file, int(mode), start, size) for mode in sys.argv[2:]))"""
_DEFRAGMENT: Final = f"""from tests.real.vm.images.changes import defragment
with open("{FILE}", "r+b") as file:
    defragment(file.fileno())"""


class Scenes(Stage):
    """Each public method is one."""

    @contextmanager
    def _after_a_deletion(self, place: str) -> Iterator[None]:
        """The blocks after the file's first cluster, which it gets next, have the text."""
        with self._mounted(self._empty):
            prepare(place)
            with opened() as file:
                [first] = struct.unpack("i", fcntl.ioctl(file, _FIBMAP, struct.pack("i", 0)))
            for number in range(first, first + 64 * CLUSTER // BLOCK):
                self._disk.stable.setdefault(number, _SECRET)
            yield

    def _start(self, running: ExitStack, at: int, text: bytes, how: str, promise: str = "none") -> subprocess.Popen:
        command = (self._writer, FILE, str(at), text, how, promise)
        return running.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))

    def _start_slow_write(self, running: ExitStack) -> subprocess.Popen:
        self._disk.held.clear()
        self._disk.holds = True
        writer = self._start(running, _AT, SLOW, "aio-direct", "fdatasync")
        self._disk.held.wait()
        return writer

    def _start_while_they_arrive(self, running: ExitStack, clusters: range, how: str) -> list[subprocess.Popen]:
        """Start a slow write into each cluster, once the disk has the one before."""
        writers = []
        for number in clusters:
            self._disk.held.clear()
            writers.append(self._start(running, number * CLUSTER, SLOW, how))
            if not self._disk.held.wait(_PATIENCE):
                break
        return writers

    def _reserve(self, running: ExitStack, start: int, *modes: int) -> None:
        """Call fallocate for one cluster. A slow write is let go if that waits for it."""
        command = (sys.executable, "-ISc", _RESERVE, str(start), *map(str, modes))
        process = running.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
        self._release_when_idle(process)
        assert process.wait() == 0

    def _stored(self, blocks: dict[int, bytes] | None = None) -> bytes:
        """The file after a power loss at these blocks, or else after its unmount."""
        with self._after_power_loss(blocks or self._disk.stable | self._disk.cache):
            return FILE.read_bytes()

    def together(self, how: str, place: str, count: int) -> int:
        """How many first writes into different clusters the disk has at once."""
        disk = self._disk
        with self._mounted(self._empty), ExitStack() as running:
            with opened() as file:
                if place == "preallocated":
                    os.posix_fallocate(file, 0, count * CLUSTER)
                os.ftruncate(file, count * CLUSTER)
            disk.holds, disk.most_slow_writes = True, 0
            writers = self._start_while_they_arrive(running, range(count), how)
            disk.holds = False
            assert all(writer.stdout.readline() for writer in writers), "a write has failed"
        return disk.most_slow_writes

    def together_beyond_the_end(self, count: int) -> list[int]:
        """The same for writes that extend the file, and how many of them are acknowledged before the disk has them."""
        disk = self._disk
        with self._mounted(self._empty), ExitStack() as running:
            prepare("past-end")
            disk.holds, disk.most_slow_writes = True, 0
            writers = self._start_while_they_arrive(running, range(1, count + 1), "aio-direct")
            early = len(select.select([writer.stdout for writer in writers], [], [], 0)[0])
            disk.holds = False
            assert all(writer.stdout.readline() for writer in writers), "a write has failed"
        return [disk.most_slow_writes, early]

    def refusal_beyond_the_end(self) -> list[bool]:
        """Whether a refused write that extends the file succeeds, and a read and such a write by the next program."""
        with self._mounted(self._empty), ExitStack() as running:
            prepare("past-end")
            self._disk.refused = b"refused"
            results = [bool(self._start(running, CLUSTER, b"refused", "aio-direct").stdout.readline())]
            self._disk.refused = None
            with opened(os.O_DIRECT) as file:
                results.append(outcome(os.preadv, file, [aligned()], 0) == "ok")
            results.append(bool(self._start(running, 2 * CLUSTER, b"next", "aio-direct", "fsync").stdout.readline()))
        return results

    def together_as_qcow2(self, count: int) -> int:
        """The same, where each cluster is first punched out and preallocated at the end of the file, as QEMU does."""
        disk = self._disk
        with self._mounted(self._empty), ExitStack() as running:
            disk.holds, disk.most_slow_writes = True, 0
            for number in range(count):
                self._reserve(running, number * CLUSTER, PUNCH_HOLE, 0)
                disk.held.clear()
                self._start(running, number * CLUSTER, SLOW, "aio-direct")
                disk.held.wait()
            disk.holds = False
        return disk.most_slow_writes

    def reservation(self, mode: int, start: int, place: str) -> bool:
        """Whether fallocate of one cluster waits for a write into the second, which is the last and not full."""
        with self._after_a_deletion(place), ExitStack() as running:
            with opened(os.O_DIRECT) as file:
                os.ftruncate(file, 4 * CLUSTER)
                os.pwrite(file, aligned(_DATA), 3 * CLUSTER)  # before any first write, it always waits
            os.truncate(FILE, 2 * CLUSTER - BLOCK)
            first = self._start_slow_write(running)
            self._reserve(running, start, mode)
            has_waited, self._disk.holds = not self._disk.holds, False
            assert first.stdout.readline(), "the write has failed"
        return has_waited

    def read_beside_a_discard(self) -> list[bool]:
        """Whether a direct read waits for a slow write elsewhere: alone, and behind a discard that waits for it."""
        read = ("dd", f"if={FILE}", "of=/dev/null", "iflag=direct", f"bs={BLOCK}", "count=1", "status=none")
        discard = (sys.executable, "-ISc", _RESERVE, str(CLUSTER), str(PUNCH_HOLE))
        with self._after_a_deletion("written"), ExitStack() as running:

            def read_waits() -> bool:
                reader = running.enter_context(subprocess.Popen(read, stdout=subprocess.PIPE))
                self._release_when_idle(reader)
                assert reader.wait() == 0
                return not self._disk.holds

            first = self._start_slow_write(running)
            alone = read_waits()
            discarder = running.enter_context(subprocess.Popen(discard))
            until(lambda: ") D " in Path(f"/proc/{discarder.pid}/stat").read_text())
            behind = read_waits()
            self._disk.holds = False
            assert discarder.wait() == 0
            assert first.stdout.readline(), "the write has failed"
        return [alone, behind]

    def cost(self) -> list[int]:
        """How many blocks the disk gets for a write of one block into a hole, and in the writeback after it."""
        with self._mounted(self._empty):
            prepare("hole")
            before = self._disk.written_blocks
            with opened(os.O_DIRECT) as file:
                os.pwrite(file, aligned(_DATA), _AT)
                at_once = self._disk.written_blocks - before
                os.posix_fadvise(file, 0, 0, os.POSIX_FADV_DONTNEED)  # writes dirty pages
            return [at_once, self._disk.written_blocks - before - at_once]

    def beside(self, how: str, promise: str) -> dict[str, bool]:
        """A second write goes into the cluster of a first write that is still on its way."""
        at = _AT + 4 * BLOCK
        with self._after_a_deletion("hole"), ExitStack() as running:
            first = self._start_slow_write(running)
            promised = self._at_acknowledgement(self._start(running, at, b"second", how, promise))
            self._disk.holds = False
            assert first.stdout.readline(), "the first write has failed"
        content = self._stored()
        return {
            "both are stored": content[_AT:].startswith(SLOW) and content[at:].startswith(b"second"),
            "shows a deleted file": _SECRET[:8] in content,
            # A page fault cannot be made to wait for the first write.
            "is durable at once": how == "mmap" or self._stored(promised)[at:].startswith(b"second"),
        }

    def extension(self) -> bool:
        """Whether a deleted file shows if the file grows while a first write into its last cluster is on its way."""
        with self._after_a_deletion("hole"), ExitStack() as running:
            os.truncate(FILE, _AT + 2 * BLOCK)
            first = self._start_slow_write(running)
            self._at_acknowledgement(self._start(running, 3 * CLUSTER, b"second", "buffered"))
            self._disk.holds = False
            assert first.stdout.readline(), "the first write has failed"
        return _SECRET[:8] in self._stored()

    def defragmentation(self) -> bool:
        """Whether a first write is stored although the defragmenter starts while it is on its way."""
        with self._after_a_deletion("hole"), ExitStack() as running:
            first = self._start_slow_write(running)
            mover = running.enter_context(subprocess.Popen((sys.executable, "-c", _DEFRAGMENT), stdout=subprocess.PIPE))
            self._release_when_idle(mover)
            self._disk.holds = False
            assert mover.wait() == 0
            assert first.stdout.readline(), "the first write has failed"
        return self._stored()[_AT:].startswith(SLOW)

    def refusal(self, place: str, part: str) -> dict[str, object]:
        """For a moment the disk refuses the data of a first write, or only the zeroes around it."""
        disk, usual = self._disk, _LARGEST_REQUEST.read_text()
        with self._after_a_deletion(place), opened(os.O_DIRECT) as file:
            _LARGEST_REQUEST.write_text(str(BLOCK >> 10))
            disk.refused = _DATA if part == "data" else bytes(BLOCK)
            results: dict[str, object] = {"write": outcome(os.pwrite, file, aligned(_DATA), _AT)}
            outcome(os.preadv, file, [mmap.mmap(-1, CLUSTER)], CLUSTER)  # first writes what the page cache has
            disk.refused = None
            _LARGEST_REQUEST.write_text(usual)
            os.sync()
            afterwards = disk.stable | disk.cache
            results["repeated"] = [outcome(os.pwrite, file, aligned(_DATA), _AT), outcome(os.fdatasync, file)]
            repeated = dict(disk.stable)
        results["shows a deleted file"] = _SECRET[:8] in self._stored(afterwards)
        results["is stored then"] = self._stored(repeated)[CLUSTER:].strip(b"\0") == _DATA
        return results

    def full_volume(self, clusters: int) -> list[object]:
        """A direct loop device fills the volume with writes of that size. How it ends, and the flushed bytes lost."""
        data, flushed = aligned(b"x" * clusters * CLUSTER), 0
        with self._mounted(self._empty):
            os.truncate(FILE, 1024 * CLUSTER)
            with (POINT / "filler").open("wb") as filler:
                with suppress(OSError):
                    for place in range(0, 1 << 30, 16 * CLUSTER):
                        os.posix_fallocate(filler.fileno(), place, 16 * CLUSTER)
                filler.truncate(place - 38 * CLUSTER)
            shell(f"sync; sync; losetup --direct-io=on /dev/loop0 {FILE}")
            with opened(os.O_DIRECT | os.O_SYNC, Path("/dev/loop0")) as device:
                while (end := outcome(os.pwrite, device, data, flushed)) == "ok":
                    flushed += len(data)
            detach_loop_device()
            assert flushed, "the volume was full from the start"
            return [end, flushed - FILE.read_bytes()[:flushed].count(b"x")]


if __name__ == "__main__":
    Scenes.play()
