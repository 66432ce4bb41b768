"""What a cluster of guests is made of.

By default it runs in User-Mode Linux, with the product's own time-outs. QEMU is slow, and a longer time-out can hide a
fault, so a test that wants either has to say why.
"""

import tomllib
from dataclasses import dataclass, field
from typing import Final

from libo2cb.config.model import Timeouts
from tests.real.corosync.cluster import Member, Transport
from tests.real.vm.lab.corosync import TOKEN
from tests.real.vm.lab.machine import Kind
from tests.real.vm.lab.parts import Disks, Init, Network, Part
from tests.real.vm.lab.uml import STABLE

PATIENT: Final = "grace = 600\njoin_delay = 600\njoin = 120"
"""Time-outs that a slow guest does not reach."""
EMULATION: Final = "without KVM, a daemon can take longer than the grace time to start"


@dataclass(frozen=True, slots=True)
class Rig:
    """The configuration of a cluster.

    Attributes:
        nodes: how many.
        volumes: how many, each on a disk of its own; with `blank` at most 22.
        blank: empty disks after those.
        megabytes: of each disk.
        label: the volumes' cluster stack: "pcmk" or "cman".
        slots: journals of each volume.
        kind: of the guests.
        suite: the release of Debian whose kernel the guests boot; "" for this machine's, "trixie" for 6.12, or NEWEST.
        kernel_options: further arguments for that kernel's command line.
        control: who drives fs/dlm: "ours", "dlm_controld", or "nobody".
        waives_modules: kernel.safe_writes is false. A guest has the modules only if its test loads them.
        parks: whether the service manager keeps descriptors.
        traced: whether our daemons run under strace, which slows them.
        packages: of Debian, whose files the guests have beside this machine's.
        networks: one for each link of corosync; a node's number is appended.
        dlm_network: likewise for dlm_addr; empty for none.
        first_id: the nodeid of n1; the others follow. Methods still take the N of nN.
        transport: of corosync; two links need knet.
        token: of corosync, in milliseconds.
        fencing: the lines of that table in controld.toml. The lab's own device may take long, because tests hold it.
        timeouts: the lines of that table in controld.toml.
        more: further tables of it.
        processors: of each guest; more than one need QEMU.
        storage: virtual disks, iSCSI (scsi/lab.py) or NVMe (nvme/lab.py).
        network: one switch, or two (two_switches.py).
        init: the lab's service manager, or systemd (site.py).
        why_qemu: required with that kind.
        why_patient: required if `timeouts` or `token` raises a time-out.
        why_no_wait: if given, two nodes have `wait_for_all: 0`, so that one has quorum although it starts alone.
    """

    nodes: int = 2
    volumes: int = 1
    blank: int = 0
    megabytes: int = 256
    label: str = "pcmk"
    slots: int = 4
    kind: Kind = "uml"
    suite: str = STABLE
    kernel_options: str = ""
    control: str = "ours"
    parks: bool = True
    traced: bool = False
    packages: tuple[str, ...] = ()
    networks: tuple[str, ...] = ("10.9.0.",)
    dlm_network: str = ""
    first_id: int = 1
    transport: Transport = "udpu"
    token: int = TOKEN
    fencing: str = 'kind = "command"\ncommand = ["/bin/sh", "/out/fence.sh"]\ntimeout = 600.0\nretry = 1.0'
    timeouts: str = ""
    more: str = ""
    processors: int = 1
    storage: Disks = field(default_factory=Disks)
    network: Network = field(default_factory=Network)
    init: Init = field(default_factory=Init)
    why_qemu: str = ""
    why_patient: str = ""
    why_no_wait: str = ""
    waives_modules: bool = True

    def __post_init__(self) -> None:
        usual, given = Timeouts().model_dump(exclude_none=True), tomllib.loads(self.timeouts)
        raised = [key for key in usual if given.get(key, 0) > usual[key]] + (["token"] if self.token > TOKEN else [])
        assert self.why_patient or not raised, f"say in why_patient why this test raises {', '.join(raised)}"
        assert self.why_qemu or self.kind != "qemu", "say why this test needs QEMU: emulated(why, ...)"

    @property
    def parts(self) -> tuple[Part, ...]:
        """In the order in which a boot needs them."""
        return self.network, self.storage, self.init

    @property
    def all_packages(self) -> tuple[str, ...]:
        """With those of the parts."""
        return tuple(dict.fromkeys((*self.packages, *(name for part in self.parts for name in part.packages))))

    def member(self, number: int) -> Member:
        """The nodelist entry of nN."""
        addresses = tuple(f"{network}{number}" for network in self.networks)
        dlm_address = f"{self.dlm_network}{number}" if self.dlm_network else ""
        return Member(self.first_id + number - 1, f"n{number}", addresses, dlm_address)


def emulated(why: str, **fields: object) -> Rig:
    """A rig for QEMU, by default with the kernel of this machine's Debian."""
    return Rig(
        **{"suite": "", "timeouts": PATIENT, "why_patient": EMULATION, **fields, "kind": "qemu", "why_qemu": why}
    )
