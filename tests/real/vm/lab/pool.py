"""Guests for tests: booted once, used by many scenarios, and ended with the tests.

    def test_something(lab: VmLab) -> None:
        guest = lab.guest()                       the first guest; booted by whoever asks first
        with guest.scenario("something"):
            lab.load(guest, Regions.LINKING)      ocfs2_nodemanager, ours or the stock one
            guest.run("mkdir /sys/kernel/config/cluster/c").check()

Guest n has the address 10.9.0.n on a private network of the guests, the shared disk /dev/vda, and this machine's files
below its own. Kernel state carries over from one scenario to the next, but processes do not. `load` starts with an
empty tree.
"""

import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from enum import Enum
from pathlib import Path
from typing import Final, Self

from tests.real.vm.lab import kernel, module, qemu, uml
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.guest import Cost, Guest, GuestDied
from tests.real.vm.lab.machine import Hardware, Kind
from tests.real.vm.lab.network import Multicast, Switch

MEMORY: Final = {"qemu": 768, "uml": 448}
"""Megabytes of a guest. Under QEMU a cluster of three sandbox nodes has to fit in."""
DISK_BYTES: Final = 256 << 20
"""Size of the shared disk; sparse."""

_UNLOAD: Final = """
set -e
umount -a -t ocfs2
cd /sys/kernel/config
for cluster in cluster/*/; do
  [ -d "$cluster" ] || continue
  find "$cluster" -type l -delete
  find "$cluster"heartbeat "$cluster"node -mindepth 1 -maxdepth 1 -type d -print0 | xargs -0 -r rmdir
  rmdir "$cluster"
done
for module in ocfs2_stack_user ocfs2_stack_o2cb ocfs2_dlmfs ocfs2_dlm ocfs2 ocfs2_stackglue ocfs2_nodemanager; do
  if [ -d /sys/module/$module ]; then rmmod $module; fi
done
"""


class Regions(Enum):
    """Which ocfs2_nodemanager a guest has."""

    STOCK = "Debian's: its regions refuse links"
    LINKING = "ours: its regions take links"


class VmLab:
    """Up to 254 guests on one network. Made by `up`.

    Attributes:
        home: a directory that is removed with the lab.
        kind: of its guests.
        why_qemu: why User-Mode Linux does not boot here, if that was asked for.
        suite: the release of Debian whose kernel they boot; "" for this machine's.
        network: between them.
        disk: the image of the disk that guests share.
    """

    def __init__(self, home: Path, kind: Kind, suite: str, *, switch: bool = False, why_qemu: str = "") -> None:
        self.home = home
        self.kind = kind
        self.why_qemu = why_qemu
        self.suite = suite
        self._guests: dict[int, Guest] = {}
        self._costs: list[Cost] = []
        self.network = Switch() if switch or kind == "uml" else Multicast()
        self.disk = home / "disk"

    @classmethod
    @contextmanager
    def up(cls, kind: Kind = "qemu", suite: str = "", *, switch: bool = False) -> Iterator[Self]:
        """A lab without guests; all of them are ended at the end. With `switch`, QEMU's too are on a `Switch`.

        Where User-Mode Linux does not boot, the guests run in QEMU instead.

        Raises:
            Unavailable: this machine cannot run guests.
        """
        why_qemu = ""
        if kind == "uml":
            try:
                uml.refuse(suite)
            except Unavailable as why:
                print(f"Using QEMU: {why}", file=sys.stderr)
                kind, switch, why_qemu = "qemu", True, str(why)
        if kind == "qemu":
            qemu.refuse()
        lab = cls(Path(tempfile.mkdtemp(prefix="vm")), kind, suite, switch=switch, why_qemu=why_qemu)
        # If this process is killed, its guests die with it, and the keeper cleans up when its input ends.
        keeper = subprocess.Popen(
            ("/bin/sh", "-c", 'read -r done || sleep 1; rm -rf "$1"', "keeper", str(lab.home)),
            stdin=subprocess.PIPE,
            start_new_session=True,
        )
        try:
            lab.empty_disk()
            yield lab
        finally:
            for number in list(lab._guests):
                lab.end(number)
            lab.network.close()
            keeper.communicate(b"done\n")

    @property
    def version(self) -> tuple[int, ...]:
        """Of its guests' kernel, such as (6, 12)."""
        return (uml if self.kind == "uml" else kernel).fetch(self.suite).version

    def empty_disk(self) -> None:
        """Make the shared disk new: mkfs.ocfs2 asks before it overwrites a volume, also with -F."""
        with self.disk.open("wb") as disk:
            disk.truncate(DISK_BYTES)

    def guest(self, number: int = 1) -> Guest:
        """A guest that is ready; booted when it does not run."""
        return self.guests(number)[0]

    def guests(self, *numbers: int) -> list[Guest]:
        """Guests that are ready; those that do not run are booted at the same time."""
        for number in numbers:
            guest = self._guests.get(number)
            if guest is not None and not guest.machine.lives():
                self.end(number)
            if number not in self._guests:
                self._boot(number)
        for number in numbers:
            try:
                self._guests[number].ready()
            except GuestDied:
                # Booting is not what is tested; under emulation on a busy host it has failed before.
                self.end(number)
                self._boot(number)
                self._guests[number].ready()
            # The guest's last test may have cut it off, or taken its address.
            self._guests[number].run(
                f"tc qdisc del dev eth0 root; ip link set eth0 up; ip addr replace {self.address(number)}/24 dev eth0"
            ).check()
        return [self._guests[number] for number in numbers]

    def _boot(self, number: int) -> None:
        self._guests[number] = Guest(self.hardware(number), self.home)

    def hardware(self, number: int) -> Hardware:
        """A guest's virtual hardware."""
        return Hardware(f"g{number}", number, MEMORY[self.kind], (self.disk,), self.network, self.suite, kind=self.kind)

    def end(self, number: int) -> None:
        """Cut a guest's power. The next request for it boots a new one."""
        guest = self._guests.pop(number)
        self._costs += guest.costs
        guest.close()

    @staticmethod
    def address(number: int) -> str:
        """A guest's address on the network."""
        return f"10.9.0.{number}"

    def load(self, guest: Guest, regions: Regions, *modules: str) -> None:
        """An ocfs2_nodemanager with an empty tree, then these modules.

        Raises:
            AssertionError: what an earlier scenario has left cannot be removed.
        """
        linux = kernel.fetch()
        guest.run(_UNLOAD).check()
        if regions is Regions.LINKING:
            needed = " ".join(str(path) for path in kernel.needs(linux, module.NAME))
            guest.run(f"for each in {needed}; do insmod $each; done; insmod {module.build(linux)}").check()
        for name in (module.NAME, *modules):
            guest.run(["modprobe", name]).check()

    def costs(self) -> list[Cost]:
        """The costs of all scenarios so far."""
        return [*self._costs, *(cost for guest in self._guests.values() for cost in guest.costs)]


__all__ = ["GuestDied", "Regions", "VmLab"]
