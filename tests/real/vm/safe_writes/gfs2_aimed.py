"""Runs in a guest: the scenes of test_gfs2_aimed.py. The disk's free blocks hold the text of a deleted file."""

import mmap
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Final

from tests.real.vm.images.changes import aligned, eager_writeback
from tests.real.vm.images.durability import CLUSTER, POINT, prepare, syncfs
from tests.real.vm.images.volatile_disk import BLOCK
from tests.real.vm.safe_writes.stage import Stage, opened

SECRET: Final = b"deleted " * (BLOCK // 8)
_SECRET_BLOCKS: Final = 8192
_UPLOADS, _UPLOAD_BYTES = 30, 8 * CLUSTER
_UPLOAD, _LOG = POINT / "upload", POINT / "log"
_COMMITTER: Final = f"""import os, time
log = os.open("{_LOG}", os.O_WRONLY | os.O_APPEND)
while os.read(0, 1):
    os.write(log, b"line")
    time.sleep(0.0003)
    os.fsync(log)
    os.write(1, b"!")"""


def _commit() -> None:
    """As any other program's fsync does."""
    with opened(os.O_CREAT | os.O_APPEND, _LOG) as log:
        os.write(log, b"line\n")
        os.fsync(log)


class Scenes(Stage):
    """Each public method is one."""

    @contextmanager
    def _after_a_deletion(self) -> Iterator[None]:
        with self._mounted(self._empty):
            (POINT / "secret").write_bytes(SECRET * _SECRET_BLOCKS)
            os.sync()
            (POINT / "secret").unlink()
        with self._mounted(self._blocks()):
            _commit()
            yield

    def _blocks(self) -> dict[int, bytes]:
        """What a power loss would leave, on a disk without a volatile cache."""
        return self._disk.stable | self._disk.cache

    def _leaked(self, blocks: dict[int, bytes]) -> int:
        """How many blocks of the deleted file the others show."""
        with self._after_power_loss(blocks):
            return sum(path.read_bytes().count(SECRET) for path in POINT.iterdir())

    def mapping(self) -> int:
        """A program fills a sparse file through a mapping."""
        with self._after_a_deletion(), opened(os.O_CREAT, _UPLOAD) as file:
            os.ftruncate(file, CLUSTER)
            os.fsync(file)
            with mmap.mmap(file, 0) as memory:
                memory[:] = b"u" * CLUSTER
                _commit()
                blocks = self._blocks()
        return self._leaked(blocks)

    def upload_in_flight(self, cause: str) -> int:
        """The kernel has begun to write an upload, in the background or for `sync`, when another program commits."""
        disk = self._disk
        with self._after_a_deletion(), ExitStack() as running:
            _UPLOAD.touch()
            os.sync()  # the writeback of a changed directory would commit
            disk.held.clear()
            disk.holds = True
            with opened(0, _UPLOAD) as upload:
                os.write(upload, disk.slow.ljust(BLOCK) * 16)
            if cause == "sync":
                running.enter_context(subprocess.Popen(("sync", "--file-system", POINT)))
            else:
                running.enter_context(eager_writeback())
            disk.held.wait()
            command = (self._writer, _LOG, str(CLUSTER), "line", "buffered", "fsync")
            committer = running.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
            self._release_when_idle(committer)
            blocks, disk.holds = self._blocks(), False
        return self._leaked(blocks)

    def uploads_beside_commits(self, how: str) -> int:
        """Another program commits in the midst of each upload, as it would on a second processor.

        Each is one write: an append, or into a hole.
        """
        command, data = ("chrt", "--fifo", "1", sys.executable, "-ISc", _COMMITTER), b"u" * _UPLOAD_BYTES
        with self._after_a_deletion():
            with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as committer:
                for number in range(_UPLOADS):
                    (POINT / f"other{number}").write_bytes(b"o" * CLUSTER)  # the commit has to wait for this
                    with opened(os.O_CREAT, POINT / f"upload{number}") as upload:
                        if how == "hole":
                            os.ftruncate(upload, _UPLOAD_BYTES)
                        committer.stdin.write(b"!")
                        os.write(upload, data)
                    committer.stdout.read(1)
            _commit()
            blocks = self._blocks()
        return self._leaked(blocks)

    def beside_a_large_writer(self, flags: int) -> int:
        """How many requests the disk gets for an overwrite with fdatasync, while another file has unwritten data."""
        with self._mounted(self._empty):
            prepare("written")
            with opened(flags) as file, opened(os.O_CREAT, _UPLOAD) as large:
                for _ in range(2):  # the first fdatasync of a file has to commit
                    os.pwrite(large, bytes(64 * CLUSTER), 0)
                    before = self._disk.requests
                    os.pwrite(file, aligned(), CLUSTER)
                    os.fdatasync(file)
                requests = self._disk.requests - before
                syncfs(file)
        return requests


if __name__ == "__main__":
    Scenes.play()
