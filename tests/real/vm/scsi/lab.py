"""A cluster whose volumes are LUNs of an iSCSI target (lio.py), in User-Mode Linux guests."""

import os
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from tests.real.fence.storage import PYTHON_PACKAGES, storage_agents
from tests.real.vm import cache, uml
from tests.real.vm.guest import Guest
from tests.real.vm.lab import VmLab
from tests.real.vm.machine import Hardware
from tests.real.vm.scsi import lio
from tests.real.vm.stock import Rig, StockCluster, stock
from tests.unit.test_real_cluster import typed

SECTOR: Final = 512
PACKAGES: Final = ("sg3-utils", "libsgutils2-1.46-2", *PYTHON_PACKAGES, *lio.PACKAGES)
MULTIPATH_PACKAGES: Final = (
    *("multipath-tools", "liburcu8", "libaio1", "libdevmapper1.02.1", "dmsetup"),
    *("udev", "libsystemd-shared", "sg3-utils-udev"),
)

_PROBE: Final = f"""
import mmap, os, sys, time
sector, disks = mmap.mmap(-1, {SECTOR}), [os.open(path, os.O_WRONLY | os.O_DIRECT) for path in sys.argv[2:]]
while True:
    sector[:] = os.urandom({SECTOR})
    for disk in disks:
        try:
            os.pwrite(disk, sector, int(sys.argv[1]))
        except OSError:
            pass
    time.sleep(0.5)
"""
_MULTIPATH: Final = """
printf '%s\\n' 'defaults {' 'find_multipaths no' '}' >/etc/multipath.conf
mkdir -p /etc/multipath
modprobe -a dm_multipath dm_service_time
/lib/systemd/systemd-udevd --daemon
udevadm trigger --action=add --subsystem-match=block --sysname-match='sd*' --settle
setsid multipathd -d >/out/multipathd.said 2>&1 </dev/null &
"""


@dataclass(frozen=True, slots=True)
class Storage:
    """How the guests reach and fence their LUNs.

    Attributes:
        release: of Debian, whose fence agents they have: 12 or 13.
        paths: to each LUN. With more than one they run multipathd and use fence_mpath.
    """

    release: int = 13
    paths: int = 1

    def device(self, volume: int) -> str:
        """A volume's stable name in the guests."""
        return f"/dev/disk/by-id/{'dm-uuid-mpath-3' if self.paths > 1 else 'wwn-0x'}{lio.wwn(volume)}"

    def rig(self, nodes: int, volumes: int, delay: float) -> Rig:
        """A rig without a fence device: `ocfs2_ctl fence setup scsi` adds it."""
        fencing = f'kind = "manual"\ndelay = {delay}\ntimeout = 300\nretry = 1'
        packages = (*PACKAGES, *(MULTIPATH_PACKAGES if self.paths > 1 else ()))
        timeouts = "grace = 600\njoin_delay = 600\njoin = 280"  # the first mount waits for the registration
        return Rig(nodes, volumes, kind="uml", suite=uml.STABLE, packages=packages, fencing=fencing, timeouts=timeouts)


class ScsiCluster(StockCluster):
    """The cluster. Behind its volume each LUN has a sector for each node, to see from the host who can write."""

    covered: int | None = None
    """How many of the LUNs are set up for fencing; None for all."""

    def __init__(self, storage: Storage, lab: VmLab, rig: Rig) -> None:
        self._agents = cache.compiled(storage_agents(storage.release))
        super().__init__(lab, rig)
        self.storage = storage
        self._dismissed: list[Guest] = []
        self.disks = [replace(disk, device=storage.device(volume)) for volume, disk in enumerate(self.disks)]
        for disk in self.disks:
            os.truncate(disk.image, (rig.megabytes + 1) << 20)
        self.target = lio.Lio(lab, [disk.image for disk in self.disks], storage.paths)

    def _hardware(self, number: int) -> Hardware:
        return self.target.attach(super()._hardware(number))

    def _prepare(self, number: int) -> None:
        super()._prepare(number)
        agents = "usr/share/fence usr/sbin/fence_scsi usr/sbin/fence_mpath"
        script = f"""
            {self.target.login(number)}
            tar -C {shlex.quote(str(self._agents))} -c {agents} | tar -C / -xm --keep-directory-symlink
        """
        if self.storage.paths > 1:
            script += _MULTIPATH + "".join(f"until [ -b {it.device} ]; do sleep 0.5; done\n" for it in self.disks)
        else:  # in place of udev
            script += """
                mkdir -p /dev/disk/by-id
                for disk in /sys/block/sd?; do
                  ln -s ../../${disk##*/} /dev/disk/by-id/wwn-0x$(cut -d. -f2 $disk/device/wwid)
                done
            """
        self.run(number, script).worked()

    def configure(self, number: int) -> None:
        """Set a node up as its operator would. On a busy host a command can take the agent's 20 s, so it gets more."""
        super().configure(number)
        disks = " ".join(disk.device for disk in self.disks[: self.covered])
        _install, setup, _restart = typed("scsi")
        self.run(number, f"ours {setup.replace('/dev/sdb /dev/sdc', disks)} --yes").worked()
        self.run(number, "sed -i 's/^options = {/& power_timeout = 200,/' /etc/ocfs2/controld.toml").worked()

    def begin_probe(self, number: int) -> None:
        """Have a node overwrite its sectors again and again. That needs no lock, so only the disk can stop it."""
        self._put(number, "/run/probe.py", _PROBE)
        disks = " ".join(disk.device for disk in self.disks)
        self.begin(number, f"python3 -IS /run/probe.py {self._sector(number)} {disks}", "probe")

    def probed(self, number: int) -> list[bytes]:
        """What the node has last written to its sector of each LUN."""
        found = []
        for disk in self.disks:
            with disk.image.open("rb") as image:
                found.append(os.pread(image.fileno(), SECTOR, self._sector(number)))
        return found

    def _sector(self, number: int) -> int:
        return (self.rig.megabytes << 20) + number * 4096

    def dismiss(self, number: int) -> None:
        """Do not judge the kernel of a fenced node that is off: after a failed journal write OCFS2 may panic."""
        self.lives.remove(self.guests[number])
        self._dismissed.append(self.guests[number])

    def close(self) -> None:
        """End the guests, and then the target."""
        self.lives += self._dismissed
        super().close()
        self.target.close()


@contextmanager
def cluster_on(storage: Storage, nodes: int = 2, luns: int = 1, delay: float = 0) -> Iterator[ScsiCluster]:
    """A cluster that has formed. Nobody has unfenced it by hand."""
    with stock(storage.rig(nodes, luns, delay), partial(ScsiCluster, storage)) as cluster:
        assert isinstance(cluster, ScsiCluster)
        yield cluster
