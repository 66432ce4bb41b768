"""Machines with systemd, whose files outlast a boot as far as they have reached their own disk.

    with machines(2, luns=1) as (n1, n2):     as after step 3 of docs/install.md; the LUNs have the manual's names
        n2.crash()
        n2.boot()

They offer what a `System` does, in a fraction of its time. The product is installed from the checkout.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import Final

from tests.real.vm.lab import cache, uml
from tests.real.vm.lab.guest import SECONDS, Done
from tests.real.vm.lab.machine import Hardware
from tests.real.vm.lab.pair import EQUIPMENT
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.site import INSTALL, Site, Systemd, ask_systemd
from tests.real.vm.lab.stock import Rig, StockCluster, stock
from tests.real.vm.lab.system import PATIENCE, repeated
from tests.real.vm.scsi.lab import Storage
from tests.support.manual import corosync_key, snippets, typed

_FIRST_BOOT: Final = """
    set -e; cd /lib/systemd/system
    rm -f /etc/sysctl.conf /etc/sysctl.d/*  # those of the host
    ln -s ../systemd-{sysctl,modules-load}.service sysinit.target.wants
    mkdir -p ../system.conf.d; printf '[Manager]\\nShowStatus=yes\\nStatusUnitFormat=name\\n' >../system.conf.d/lab.conf
"""
_INSTALLED: Final = "/etc/installed"
_COLOURS: Final = re.compile(r"\x1b\[[0-9;]*[mK]|\r")


class OwnDisk(Systemd):
    """Systemd, and an ext4 disk that takes all changes to /etc and /var."""

    def equip(self, cluster: StockCluster, hardware: Hardware) -> Hardware:
        disk = cluster.lab.home / f"{hardware.name}.root"
        if not disk.exists():
            cache.run("mkfs.ext4", "-q", str(disk), "1G")
        return replace(super().equip(cluster, hardware), memory=1024, own_disk=disk)

    def restore_files(self, cluster: StockCluster, number: int) -> None:
        if cluster.run(number, f"test -e {_INSTALLED}").code:
            self.install(cluster, number)
            cluster.run(number, f"touch {_INSTALLED}").check()

    def install(self, cluster: StockCluster, number: int) -> None:
        """Make a new machine, before its systemd starts for the first time."""
        super().restore_files(cluster, number)
        cluster.run(number, _FIRST_BOOT).check()


def _corosync_conf(numbers: Iterable[int]) -> str:
    """The manual's, with these nodes."""
    (text,) = snippets("text corosync.conf")
    nodes = [f"node {{\nnodeid: {it}\nname: n{it}\nring0_addr: {VmLab.address(it)}\n}}\n" for it in numbers]
    text = re.sub(r"(?s)(?<=nodelist \{\n).*?(?=\n\})", "".join(nodes), text)
    return text if len(nodes) == 2 else text.replace("two_node: 1", "")


def install_as_in_the_manual(cluster: StockCluster) -> None:
    """Steps 2 and 3 of docs/install.md, on all nodes."""

    def set_up_corosync(key: bytes, number: int) -> None:
        out = cluster.guests[number].out
        (out / "authkey").touch(0o600)
        (out / "authkey").write_bytes(key)
        (out / "corosync.conf").write_text(_corosync_conf(cluster.members))
        _install, *commands = typed("corosync")
        cluster.run(number, "; ".join(("set -e; cd /out; systemctl enable corosync", *commands))).check()

    cluster.each(partial(set_up_corosync, corosync_key()), cluster.members)
    cluster.each(lambda number: cluster.run(number, INSTALL).check(), cluster.members)


class Node:
    """One machine of a cluster, with the methods of `System`."""

    def __init__(self, cluster: StockCluster, number: int) -> None:
        self.name = f"n{number}"
        self._cluster, self._number = cluster, number

    @property
    def console(self) -> str:
        """The output of its latest boot."""
        return _COLOURS.sub("", self._cluster.guests[self._number].machine.serial.read_text(errors="replace"))

    def run(self, command: str, seconds: float = SECONDS) -> Done:
        return self._cluster.run(self._number, command, seconds)

    def until(self, command: str) -> str:
        """Repeat a command until it exits with 0, and return its output."""
        return self.run(repeated(command, PATIENCE), PATIENCE + 10).check().strip()

    def boot(self) -> None:
        self._cluster.power_on(self._number)

    def crash(self) -> None:
        self._cluster.power_off(self._number)

    def wait_until_off(self) -> None:
        self._cluster.until(f"{self.name} is off", lambda: self._number not in self._cluster.on)

    def forget_console(self) -> None:
        """Exclude its latest boot from the checks of the kernel's log."""
        self._cluster.lives.remove(life := self._cluster.guests[self._number])
        life.close()

    def reboot(self) -> str:
        """Have systemd reboot it, and return the console's output until it was off."""
        before = len(self.console)
        ask_systemd(self._cluster.guests[self._number], "reboot")
        self.wait_until_off()
        output = self.console[before:]
        assert "reboot: Restarting system" in output, f"{self.name} was reset"
        self.boot()
        return output


class _Installed(Site):
    def form(self) -> None:
        self.power_on(*self.members)
        rule = 'KERNEL=="sd?", KERNELS=="*:0:0:{0}", SYMLINK+="disk/by-id/wwn-0x500{0}"\n'
        links = "".join(map(rule.format, range(len(self.disks))))
        for number in self.members:
            for path, text in {**EQUIPMENT, "/etc/udev/rules.d/70-shared.rules": links}.items():
                self._put(number, path, text)
            self.run(number, "udevadm control --reload && udevadm trigger --settle --subsystem-match=block").check()
        install_as_in_the_manual(self)


@contextmanager
def machines(count: int, luns: int, packages: Sequence[str] = ()) -> Iterator[list[Node]]:
    """On blank LUNs of an iSCSI target, with the default time-outs and the service `writer` of pair.py."""
    parts = {"storage": Storage(), "init": OwnDisk()}
    rig = Rig(count, 0, luns, 128, suite=uml.FASTEST, control="nobody", packages=tuple(packages), **parts)
    with stock(rig, _Installed) as cluster:
        yield [Node(cluster, number) for number in cluster.members]
