"""Guests of User-Mode Linux with a modelled disk (disk.c), network and clock (clock.c).

A result depends on what waits for what, and not on the host's load. It says nothing of the processor's share.
"""

import ctypes
import mmap
import os
import shutil
import signal
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final
from unittest.mock import patch

from tests.real.vm.lab import cache, safe_writes, uml
from tests.real.vm.lab.machine import Hardware
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.stock import Rig, StockCluster, stock

DISK: Final = "/dev/lun"
DISK_BYTES: Final = 500 << 30
DELAY: Final = "netem delay 50us limit 100000"
"""Of a packet, in each direction."""
LIBRARY: Final = ("-shared", "-fPIC", "-Wl,-z,now", "-Wno-maybe-uninitialized")
_HERE: Final = Path(__file__).parent
_MEMORY_MEGABYTES: Final = 2560
_REAL, _MODELLED, _HELD = range(3)
_MARGIN: Final = 5_000_000
"""Nanoseconds by which the clock goes ahead at a switch, so that no guest sees it go back."""
_SPIN: Final = 100_000_000
"""A kernel that has computed for so many nanoseconds without reading the clock waits for a request in a loop."""


class _Clock(ctypes.Structure):
    """The beginning of `all` in clock.c."""

    _fields_ = (("mode", ctypes.c_long), ("now", ctypes.c_long), ("offset", ctypes.c_long))


class ModelledCluster(StockCluster):
    """Made by `modelled`. Its clock is the real one, except within `timing`."""

    def __init__(self, lab: VmLab, rig: Rig, folder: Path) -> None:
        self._clock_file, self.image = folder / "clock", folder / "lun"
        self._clock_file.write_bytes(bytes(mmap.PAGESIZE))
        with self._clock_file.open("r+b") as file:
            self._clock = _Clock.from_buffer(mmap.mmap(file.fileno(), 0))
        self.image.touch()
        os.truncate(self.image, DISK_BYTES)
        super().__init__(lab, rig)

    def _hardware(self, number: int) -> Hardware:
        options = f"CLOCK={self._clock_file} GUEST={number - 1}"
        return replace(super()._hardware(number), memory=_MEMORY_MEGABYTES, kernel_options=options)

    def enter(self, *numbers: int) -> None:
        for number in numbers:
            self.run(number, f"insmod {_disk_module(self.rig.suite)} image={self.image}; modprobe sch_netem").check()
        if self.rig.nodes > 1:
            super().enter(*numbers)
            self.each(lambda number: self.run(number, f"tc qdisc replace dev eth0 root {DELAY}").check(), numbers)

    @contextmanager
    def timing(self) -> Iterator[None]:
        """Run the guests on the modelled clock."""
        clock, ended = self._clock, threading.Event()
        clock.now = time.monotonic_ns() + clock.offset + _MARGIN
        clock.mode = _MODELLED
        watcher = threading.Thread(target=self._end_spins, args=(ended,))
        watcher.start()
        try:
            yield
        finally:
            ended.set()
            watcher.join()
            clock.mode = _HELD
            time.sleep(0.1)
            clock.offset = clock.now - time.monotonic_ns() + _MARGIN
            clock.mode = _REAL

    def _end_spins(self, ended: threading.Event) -> None:
        """GFS2 can spin until a request ends, and then never becomes idle. It gets the disk's latency, and a tick."""
        kernels = [guest.machine._descendants()[1] for guest in self.guests.values()]
        last_seen, used_then = None, []
        while not ended.wait(0.02):
            used = [int(Path(f"/proc/{kernel.pid}/schedstat").read_text().split()[0]) for kernel in kernels]
            if self._clock.now != last_seen:
                last_seen, used_then = self._clock.now, used
            for kernel, now, then in zip(kernels, used, used_then, strict=True):
                if now - then > _SPIN:
                    self._clock.now += 500_000
                    kernel.send_signal(signal.SIGALRM)


def _disk_module(suite: str) -> Path:
    root, source = safe_writes._uml_headers(suite), _HERE / "disk.c"

    def make(new: Path) -> None:
        with tempfile.TemporaryDirectory(dir=root / "tmp") as work:
            shutil.copy(source, work)
            Path(work, "Kbuild").write_text("obj-m := disk.o\n")
            arguments = (*safe_writes._uml_arguments(suite), "KBUILD_MODPOST_WARN=1", f"M=/tmp/{Path(work).name}")
            safe_writes._make(root, *arguments, "modules")
            shutil.copy(Path(work, "disk.ko"), new)

    return cache.entry(f"modelled-disk-{cache.digest([root.name, source.read_bytes()])}", make) / "disk.ko"


@contextmanager
def modelled(suite: str, nodes: int, packages: tuple[str, ...]) -> Iterator[ModelledCluster]:
    """One node has no daemons. Two have corosync and ours."""
    step = 10 if nodes == 1 else 1000  # corosync has loops that read the clock
    library, usual = cache.program(_HERE / "clock.c", *LIBRARY, f"-DSTEP={step}"), uml._preload
    rig = Rig(nodes, 0, 0, suite=suite, control="ours" if nodes > 1 else "nobody", packages=packages)
    with (
        patch.object(uml, "_preload", lambda kernel: f"{library}:{usual(kernel)}".rstrip(":")),
        tempfile.TemporaryDirectory(dir="/dev/shm") as folder,
        stock(rig, lambda lab, rig: ModelledCluster(lab, rig, Path(folder))) as cluster,
    ):
        yield cluster
