"""A cluster whose volumes are LUNs of an iSCSI target (lio.py), in User-Mode Linux guests."""

import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from tests.real.fence.storage import PYTHON_PACKAGES, storage_agents
from tests.real.vm.lab import cache
from tests.real.vm.lab.machine import Hardware
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.stock import Rig, StockCluster, stock
from tests.real.vm.scsi import lio
from tests.support.manual import typed

PACKAGES: Final = ("sg3-utils", "libsgutils2-1.46-2", *lio.PACKAGES)
MULTIPATH_PACKAGES: Final = (
    *("multipath-tools", "liburcu8", "libaio1", "libdevmapper1.02.1", "dmsetup"),
    *("udev", "libsystemd-shared", "sg3-utils-udev"),
)

_LINKS: Final = """
mkdir -p /dev/disk/by-id  # in place of udev
for disk in /sys/block/sd?; do
  ln -s ../../${disk##*/} /dev/disk/by-id/wwn-0x$(cut -d. -f2 $disk/device/wwid)
done
"""
_MULTIPATH: Final = """
printf '%s\\n' 'defaults {' 'find_multipaths no' '}' >>/etc/multipath.conf
mkdir -p /etc/multipath
modprobe -a dm_multipath dm_service_time
/lib/systemd/systemd-udevd --daemon
udevadm trigger --action=add --subsystem-match=block --sysname-match='sd*' --settle
setsid multipathd -d >/out/multipathd.output 2>&1 </dev/null &
"""


@dataclass(frozen=True, slots=True)
class Storage:
    """How the guests reach and fence their LUNs.

    Attributes:
        release: of Debian, whose fence agents they have for daemons before 0.4: 12 or 13. None for no agents.
        paths: to each LUN. With more than one they run multipathd.
        gateways: each path leads to a gateway that keeps reservations of its own.
        controllers: each path leads to a controller with an ALUA state of its own.
        disguised: the target does not show that it is LIO, like many NAS boxes. So its abort is trusted.
    """

    release: int | None = None
    paths: int = 1
    gateways: bool = False
    controllers: bool = False
    disguised: bool = False

    def device(self, volume: int) -> str:
        """A volume's stable name in the guests."""
        wwn = lio.wwn(volume, disguised=self.disguised)
        return f"/dev/disk/by-id/{'dm-uuid-mpath-3' if self.paths > 1 else 'wwn-0x'}{wwn}"

    @property
    def packages(self) -> tuple[str, ...]:
        """What the guests need."""
        return (*PACKAGES, *(PYTHON_PACKAGES if self.release else ()), *(MULTIPATH_PACKAGES if self.paths > 1 else ()))

    def connect(self, target: lio.Lio, number: int, luns: int) -> str:
        """The script with which a guest gets its agents and the stable names of its LUNs."""
        script = f"{target.login(number)}\n"
        if self.release:
            tree = shlex.quote(str(cache.compiled(storage_agents(self.release))))
            agents = "usr/share/fence/fencing.py usr/share/fence/__pycache__ usr/sbin/fence_scsi usr/sbin/fence_mpath"
            script += f"tar -C {tree} -c {agents} | tar -C / -xm --keep-directory-symlink\n"
        if self.paths == 1:
            return script + _LINKS
        if self.controllers:  # the default for LIO reads a block, which a path on standby refuses
            script += "printf '%s\\n' 'overrides {' 'path_checker tur' '}' >/etc/multipath.conf\n"
        return (
            script + _MULTIPATH + "".join(f"until [ -b {self.device(it)} ]; do sleep 0.5; done\n" for it in range(luns))
        )

    def rig(self, nodes: int, volumes: int, delay: float) -> Rig:
        """A rig without a fence device: `ocfs2_ctl fence setup scsi` adds it."""
        fencing = f'kind = "manual"\ndelay = {delay}\ntimeout = 300\nretry = 1'
        timeouts = "grace = 600\njoin_delay = 600\njoin = 280"
        why = "these tests stop daemons and cut paths, and a pcmk volume waits for the registration inside the kernel"
        return Rig(nodes, volumes, packages=self.packages, fencing=fencing, timeouts=timeouts, why_patient=why)


class ScsiCluster(StockCluster):
    """The cluster. Made by `cluster_on`."""

    covered: int | None = None
    """How many of the LUNs are set up for fencing; None for all."""

    def __init__(self, storage: Storage, lab: VmLab, rig: Rig) -> None:
        super().__init__(lab, rig)
        self.storage = storage
        self.disks = [replace(disk, device=storage.device(volume)) for volume, disk in enumerate(self.disks)]
        options = {name: getattr(storage, name) for name in ("gateways", "controllers", "disguised")}
        self.target = lio.Lio(lab, [disk.image for disk in self.disks], storage.paths, **options)

    def _hardware(self, number: int) -> Hardware:
        return self.target.attach(super()._hardware(number))

    def _prepare(self, number: int) -> None:
        super()._prepare(number)
        self.run(number, self.storage.connect(self.target, number, len(self.disks))).check()

    def configure(self, number: int) -> None:
        """Set a node up as its operator would."""
        super().configure(number)
        disks = " ".join(disk.device for disk in self.disks[: self.covered])
        _install, setup, _restart = typed("scsi")
        self.run(number, f"ours {setup.replace('/dev/sdb /dev/sdc', disks)} --yes").check()

    def close(self) -> None:
        """End the guests, and then the target."""
        super().close()
        self.target.close()


@contextmanager
def cluster_on(storage: Storage, nodes: int = 2, luns: int = 1, delay: float = 0) -> Iterator[ScsiCluster]:
    """A cluster that has formed. Nobody has unfenced it by hand."""
    with stock(storage.rig(nodes, luns, delay), partial(ScsiCluster, storage)) as cluster:
        assert isinstance(cluster, ScsiCluster)
        yield cluster
