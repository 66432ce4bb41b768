"""Storage whose volumes are namespaces of an NVMe target (target.py), for QEMU guests."""

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final

from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.lab.guest import Guest
from tests.real.vm.lab.machine import Hardware
from tests.real.vm.lab.parts import Disks
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import Rig, StockCluster, stock
from tests.real.vm.nvme import target
from tests.support.manual import typed

_SPARE_SECTOR: Final = 5
"""OCFS2 does not use it."""


class Nvme(Disks):
    """Only the first namespace has reservations."""

    packages = target.PACKAGES

    def device(self, volume: int) -> str:
        return target.device(volume)

    def serve(self, lab: VmLab, images: Sequence[Path]) -> target.Target:
        assert lab.kind == "qemu", "User-Mode Linux has no NVMe"
        return target.Target(lab, images, range(1, len(images)))

    def equip(self, _cluster: StockCluster, hardware: Hardware) -> Hardware:
        return replace(hardware, disks=())

    def prepare(self, cluster: StockCluster, number: int) -> None:
        cluster.target.serve()  # only now, so that it boots at the same time as the first nodes
        cluster.run(number, cluster.target.connect(number)).check()


class NvmeCluster(StockCluster):
    """Two nodes on `Nvme` that fence by its reservations, and the steps that their tests share."""

    def __init__(self, lab: VmLab, rig: Rig) -> None:
        super().__init__(lab, rig)
        self._configuration = ""
        self._fenced: list[Guest] = []

    def configure(self, number: int) -> None:
        """Set a node up as its operator would. Guests keep no files, so later boots get the result."""
        if self._configuration:
            self._put(number, "/etc/ocfs2/controld.toml", self._configuration)
            return
        super().configure(number)
        _install, setup, _check = typed("nvme")
        # With the slow keep-alive of these guests, the setup rightly refuses any other answer.
        self.run(number, f"ours {setup.replace('/dev/nvme1n1', self.disks[0].device)} --yes --cache-survives").check()
        self._configuration = self.run(number, "cat /etc/ocfs2/controld.toml").check()

    def status(self, number: int) -> str:
        """What status prints, on one line."""
        return " ".join(self.run(number, "ours ocfs2_ctl status").out.split())

    def fence_while_it_writes(self, victim: int) -> None:
        """Cut a node off whose daemons are stopped, so that it neither fences back nor resets. It is off afterwards."""
        survivor, disk = 3 - victim, self.disks[0]

        def sector() -> bytes:
            with disk.image.open("rb") as image:
                return os.pread(image.fileno(), 512, 512 * _SPARE_SECTOR)

        write = f"dd if=/dev/urandom of={disk.device} seek={_SPARE_SECTOR} count=1 oflag=direct status=none"
        before, fences = sector(), len(self.lines(survivor, OCFS2, "life_fenced"))
        errors = self.begin(victim, f"sh -c 'while :; do {write}; sleep 0.5; done'", "sector")
        self.until("the sector is written", lambda: sector() != before)
        self.run(victim, "pkill -STOP _controld").check()
        self.cut([survivor], [victim])
        self.until("the fence", lambda: len(self.lines(survivor, OCFS2, "life_fenced")) > fences)
        at_the_fence, refused = sector(), errors.read_text().count("Invalid exchange")

        def is_refused() -> bool:  # OCFS2 panics if its journal is refused first
            return victim not in self.on or errors.read_text().count("Invalid exchange") > refused

        self.until("a later write is refused", is_refused)
        assert sector() == at_the_fence
        self.lose(victim)

    def lose(self, number: int) -> None:
        """End a node that has lost the disk, and the partition."""
        self.power_off(number)
        self._fenced.append(self.guests[number])
        self.heal()

    def check_kernel_log(self) -> None:
        """Leave out the nodes that have lost the disk under a mount: OCFS2 panics then."""
        everybody, self.lives = self.lives, [life for life in self.lives if life not in self._fenced]
        try:
            super().check_kernel_log()
        finally:
            self.lives = everybody


@contextmanager
def cluster_on_nvme(volumes: int = 1, blank: int = 0, megabytes: int = 256) -> Iterator[NvmeCluster]:
    """A cluster that has formed."""
    fencing = 'kind = "manual"\ntimeout = 300\nretry = 1'
    timeouts = "grace = 600\njoin_delay = 600\njoin = 280"
    rig = emulated(
        "NVMe",
        volumes=volumes,
        blank=blank,
        megabytes=megabytes,
        storage=Nvme(),
        fencing=fencing,
        timeouts=timeouts,
    )
    with stock(rig, NvmeCluster) as cluster:
        assert isinstance(cluster, NvmeCluster)
        yield cluster
