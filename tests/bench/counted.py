"""Guests whose time is counted in instructions, so that emulation does not show in a measurement.

Emulation takes some 25 ns for an instruction, but does not stretch the kernel's sleeps, which makes a Python daemon
look far slower than it is. Here an instruction takes 1 ns, and the network and the disks take no time. counted.c keeps
the clocks of all guests together. This is a model of a slow processor, and no substitute for hardware.

The host's load still shows where two guests compute at once, as in ping_pong: measure those rows on an idle host.
"""

import mmap
from dataclasses import replace
from pathlib import Path

from tests.real.vm.lab import cache
from tests.real.vm.lab.machine import Hardware
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.stock import Rig, StockCluster

_GUEST_BYTES = 64
"""The size of `struct guest` in counted.c."""


def library(name: str, *options: str) -> Path:
    """Build a C file of this directory for LD_PRELOAD. Guests see it under the same path."""
    source = Path(__file__).with_name(f"{name}.c")

    def build(directory: Path) -> None:
        cache.run("gcc", "-O2", "-Wall", "-shared", "-fPIC", *options, "-o", str(directory / "lib.so"), str(source))

    return cache.entry(f"{name}-{cache.digest((source.read_bytes(), *options))}", build) / "lib.so"


class CountedCluster(StockCluster):
    """For `stock(rig, CountedCluster)`."""

    def __init__(self, lab: VmLab, rig: Rig) -> None:
        self._library = library("counted")
        self._clock = lab.home / "clock"
        self._clock.write_bytes(bytes(mmap.PAGESIZE))
        super().__init__(lab, rig)

    def _hardware(self, number: int) -> Hardware:
        environ = (f"LD_PRELOAD={self._library}", f"COUNTED_CLOCK={self._clock}", f"COUNTED_GUEST={number - 1}")
        counting = ("-icount", "shift=0,sleep=on")
        return replace(super()._hardware(number), devices=counting, environ=environ, without_kvm=True)

    def _corosync(self, number: int) -> None:
        # corosync spins at real-time priority while its log thread writes. On Linux 6.12 a write to the host's files
        # needs a kernel thread, which then waits for a second: minutes, if they are counted. So the log is relayed.
        self.run(number, "mkdir /run/log; : >/run/log/corosync.log; ln -sfn /run/log /var/log/corosync").check()
        self.run(number, "setsid tail -n +1 -f /run/log/corosync.log >/out/log/corosync.log 2>&1 </dev/null &").check()
        super()._corosync(number)

    def power_off(self, number: int) -> None:
        """Kill a guest, and let the shared clock continue without it."""
        super().power_off(number)
        with self._clock.open("r+b") as clock:
            clock.seek((number - 1) * _GUEST_BYTES)
            clock.write(bytes(_GUEST_BYTES))
