"""Storage whose volumes are LUNs of an iSCSI target (lio.py, or tgt.py)."""

import re
import shlex
from collections.abc import Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from tests.real.fence.storage import PYTHON_PACKAGES, storage_agents
from tests.real.vm.lab import cache
from tests.real.vm.lab.machine import Hardware
from tests.real.vm.lab.parts import Disks
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.stock import Rig, StockCluster, stock
from tests.real.vm.scsi import lio, tgt
from tests.real.vm.scsi.lio_setup import TARGET
from tests.support.manual import DOCS, typed

PACKAGES: Final = (
    "sg3-utils",
    "libsgutils2-1.46-2",
    "libiscsi7",
    "librdmacm1",
    "libibverbs1",
    "libnl-3-200",
    "libnl-route-3-200",
    *lio.PACKAGES,
)
MULTIPATH_PACKAGES: Final = (
    *("multipath-tools", "kpartx", "liburcu8", "libaio1", "libdevmapper1.02.1", "dmsetup"),
    *("udev", "libsystemd-shared", "sg3-utils-udev"),
)

_LINKS: Final = """
mkdir -p /dev/disk/by-id  # in place of udev
for disk in /sys/block/sd?; do
  ln -s ../../${disk##*/} /dev/disk/by-id/wwn-0x$(cut -d. -f2 $disk/device/wwid)
done
"""
_SHORTER_PAGES: Final = r"""
for page in /sys/block/sd?/device/vpd_pg83; do
  at=4  # the first four designators stay: udev and multipathd read them
  for _ in 1 2 3 4; do at=$((at + 4 + $(od -An -tu1 -j$((at + 3)) -N1 $page))); done
  copy=$(mktemp -p /run)
  { printf "\\0\\203\\0\\$(printf %o $((at - 4)))"; head -c $at $page | tail -c +5; } >$copy
  mount --bind $copy $page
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


def of_storage_page(name: str) -> str:
    """A block of docs/storage.md or docs/install.md, with the address and the name of the lab's target."""
    pages = (DOCS / "storage.md").read_text() + (DOCS / "install.md").read_text()
    block = re.search(rf"(?s)```text {name}\n(.*?) *```", pages)[1]
    return block.replace("ADDRESS", lio.PORTAL).replace("TARGET", TARGET)


@dataclass(frozen=True)
class Storage(Disks):
    """How the guests reach and fence their LUNs.

    Attributes:
        release: of Debian, whose fence agents they have for daemons before 0.4: 12 or 13. None for no agents.
        paths: to each LUN. With more than one they run multipathd.
        gateways: each path leads to a gateway that keeps reservations of its own.
        controllers: each path leads to a controller with an ALUA state of its own.
        disguised: LIO has a vendor and identifiers of its own, as on many NAS boxes.
        unrecognised: the guests do not see the layout of its identification page either. So its abort is trusted.
        tgt: the target is tgt, and not LIO.
        backstore: further options of `lio.Lio`. By default it reports a write cache, but loses nothing.
        covered: how many of the LUNs `ocfs2_ctl fence setup scsi` gets whenever a node is configured.
        setup_options: of that command.
    """

    release: int | None = None
    paths: int = 1
    gateways: bool = False
    controllers: bool = False
    disguised: bool = False
    unrecognised: bool = False
    tgt: bool = False
    covered: int = 0
    setup_options: str = ""
    backstore: tuple[str, ...] = ()

    needs_switch = True

    def device(self, volume: int) -> str:
        """A volume's stable name in the guests."""
        wwn = tgt.wwn(volume) if self.tgt else lio.wwn(volume, disguised=self.disguised or self.unrecognised)
        return f"/dev/disk/by-id/{'dm-uuid-mpath-3' if self.paths > 1 else 'wwn-0x'}{wwn}"

    @property
    def packages(self) -> tuple[str, ...]:
        """What the guests need."""
        return (*PACKAGES, *(PYTHON_PACKAGES if self.release else ()), *(MULTIPATH_PACKAGES if self.paths > 1 else ()))

    def serve(self, lab: VmLab, images: Sequence[Path]) -> lio.Lio:
        target, disguised = tgt.Tgt if self.tgt else lio.Lio, self.disguised or self.unrecognised
        options = {"gateways": self.gateways, "controllers": self.controllers, "disguised": disguised}
        return target(lab, images, self.paths, **options, **dict.fromkeys(self.backstore, True))

    def equip(self, cluster: StockCluster, hardware: Hardware) -> Hardware:
        assert hardware.cards == 1, "the paths take the cards after the first"
        return cluster.target.attach(hardware)

    def prepare(self, cluster: StockCluster, number: int) -> None:
        cluster.run(number, self.connect(cluster.target, number, len(cluster.disks))).check()

    def configure(self, cluster: StockCluster, number: int) -> None:
        """Set a node up as its operator would."""
        if disks := " ".join(disk.device for disk in cluster.disks[: self.covered]):
            _install, setup, _restart = typed("scsi")
            command = f"ours {setup.replace('/dev/sdb /dev/sdc', disks)} --yes {self.setup_options}"
            cluster.run(number, tgt.accepted(command) if self.tgt else command).check()

    def connect(self, target: lio.Lio, number: int, luns: int) -> str:
        """The script with which a guest gets its agents and the stable names of its LUNs."""
        script = f"{target.login(number)}\n{_SHORTER_PAGES if self.unrecognised else ''}"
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
        """A rig whose LUNs are its fence device: all of them, unless `covered` says otherwise."""
        fencing = f'kind = "manual"\ndelay = {delay}\ntimeout = 300\nretry = 1'
        timeouts = "grace = 600\njoin_delay = 600\njoin = 280"
        why = "these tests stop daemons and cut paths, and a pcmk volume waits for the registration inside the kernel"
        storage = replace(self, covered=self.covered or volumes)
        return Rig(nodes, volumes, storage=storage, fencing=fencing, timeouts=timeouts, why_patient=why)


def cluster_on(
    storage: Storage, nodes: int = 2, luns: int = 1, delay: float = 0
) -> AbstractContextManager[StockCluster]:
    """A cluster that has formed. Nobody has unfenced it by hand."""
    return stock(storage.rig(nodes, luns, delay))
