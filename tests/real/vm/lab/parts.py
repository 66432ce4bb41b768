"""The storage, the network and the service manager of a `Rig`. Each kind adds its own steps to a node's boot.

This module has the plainest kinds. The others are scsi/lab.py, nvme/lab.py, two_switches.py and site.py.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from tests.real.vm.lab.machine import Hardware
from tests.real.vm.lab.pool import VmLab

if TYPE_CHECKING:
    from tests.real.vm.lab.stock import StockCluster


@dataclass(frozen=True)
class Part:
    """What all three have in common. It has no state: that is the cluster's."""

    @property
    def packages(self) -> tuple[str, ...]:
        """What the guests need for it."""
        return ()

    @property
    def needs_switch(self) -> bool:
        """Whether the guests have further network cards, or are moved between the sides of a network."""
        return False

    def equip(self, _cluster: "StockCluster", hardware: Hardware) -> Hardware:
        """A node's hardware with this part."""
        return hardware

    def prepare(self, cluster: "StockCluster", number: int) -> None:
        """Runs when a node has booted, before corosync."""

    def configure(self, cluster: "StockCluster", number: int) -> None:
        """Runs when the lab has written a node's controld.toml."""


@dataclass(frozen=True)
class Disks(Part):
    """Virtual disks that all guests share."""

    def device(self, volume: int) -> str:
        """A volume's stable name in the guests."""
        return f"/dev/vd{chr(ord('a') + volume)}"

    def serve(self, _lab: VmLab, _images: Sequence[Path]) -> Any:
        """Start the target that exports these images, if there is one. The cluster closes it."""
        return None


@dataclass(frozen=True)
class Network(Part):
    """One switch, which carries all of corosync's links."""

    cards = 1
    dlm_protocol = "tcp"
    """What dlm_controld uses on it."""
    totem = ()
    """Further lines of that section of corosync.conf."""


@dataclass(frozen=True)
class Init(Part):
    """The lab's own service manager (manager.py), which starts a daemon in a fraction of systemd's time."""

    def cluster_type(self) -> "type[StockCluster] | None":
        """The class with the commands that an operator has on such a machine, if there are more than usual."""
        return None
