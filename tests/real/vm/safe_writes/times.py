"""Runs in a guest: the scenes of test_times.py."""

import fcntl
import mmap
import os
import time
from typing import Final

from tests.real.vm.images.changes import aligned, shell
from tests.real.vm.images.durability import CLUSTER, FILE, POINT, prepare
from tests.real.vm.safe_writes.stage import Stage, opened, until

_CHOSEN: Final = 1000


def _store_times() -> None:
    """Any writer's close does what the module otherwise does after a while."""
    with opened():
        pass


class Scenes(Stage):
    """Each public method is one. The file's time is 0 at first."""

    def _stored_time(self) -> float:
        with self._after_power_loss(self._disk.stable | self._disk.cache):
            return FILE.stat().st_mtime

    def closed(self, how: str) -> bool:
        """Whether the time has changed on the disk after an overwrite, however it has asked for direct I/O."""
        with self._mounted(self._empty):
            prepare("written")
            if how == "fcntl":
                with opened() as file:
                    fcntl.fcntl(file, fcntl.F_SETFL, os.O_DIRECT)
                    os.pwrite(file, aligned(), CLUSTER)
            else:
                shell(f"{self._writer} {FILE} {CLUSTER} text {how} none </dev/null")
        return self._stored_time() > 0

    def chosen(self) -> bool:
        """Whether a time stays that the writer sets before it closes the file, as `cp -p` does."""
        with self._mounted(self._empty):
            prepare("written")
            with opened(os.O_DIRECT) as file:
                for _ in range(2):
                    os.pwrite(file, aligned(), CLUSTER)
                    os.utime(file, (_CHOSEN, _CHOSEN))
        return self._stored_time() == _CHOSEN

    def read(self) -> bool:
        """Whether the time stays if the file is only read."""
        with self._mounted(self._empty):
            prepare("written")
            with opened(os.O_DIRECT) as file:
                os.preadv(file, [aligned()], CLUSTER)
        return self._stored_time() == 0

    def flush_beside_a_large_writer(self) -> int:
        """How many requests a flush takes just after the time was stored, while another file has unwritten data."""
        with self._mounted(self._empty):
            prepare("written")
            with opened(os.O_DIRECT) as file, opened(os.O_CREAT, POINT / "large") as large:
                os.fdatasync(file)  # on GFS2, the first one of a file has to commit
                os.pwrite(large, bytes(64 * CLUSTER), 0)
                os.pwrite(file, aligned(), CLUSTER)
                _store_times()
                before = self._disk.requests
                os.fdatasync(file)
                return self._disk.requests - before

    def other_change(self, how: str) -> bool:
        """Whether a flush still commits a new cluster if the time is stored in between."""
        data = b"n" * CLUSTER
        with self._mounted(self._empty):
            prepare("hole")
            with opened(os.O_DIRECT) as direct, opened() as file:
                os.fdatasync(file)
                if how == "mmap":
                    with mmap.mmap(file, 0) as memory:
                        memory[CLUSTER : 2 * CLUSTER] = data
                else:
                    os.pwrite(direct if how == "direct" else file, aligned(data), CLUSTER)
                os.pwrite(direct, aligned(), 0)
                _store_times()
                os.fdatasync(file)
                blocks = dict(self._disk.stable)
        with self._after_power_loss(blocks):
            return FILE.read_bytes()[CLUSTER : 2 * CLUSTER] == data

    def frozen(self) -> bool:
        """The file is closed while its volume is frozen. Whether it gets a time after the thaw."""
        with self._mounted(self._empty):
            prepare("written")
            with opened(os.O_DIRECT) as file:
                os.pwrite(file, aligned(), CLUSTER)
                _store_times()
                os.pwrite(file, aligned(), CLUSTER)
                shell(f"fsfreeze --freeze {POINT}")
                frozen = time.time()
            shell(f"fsfreeze --unfreeze {POINT}")
            until(lambda: FILE.stat().st_mtime > frozen)
            _store_times()  # waits for the module's worker, which keeps the volume busy
        return self._stored_time() > frozen


if __name__ == "__main__":
    Scenes.play()
