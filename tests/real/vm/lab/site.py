"""Nodes with the real systemd and udev, by default on LUNs of an iSCSI target.

    with site(nodes=2) as cluster:        corosync has formed and the daemons run; fencing and fstab are not set up
        cluster.run(1, "ocfs2_ctl status")
        cluster.reboot(1)
        cluster.power_off(2)
        cluster.power_on(2)

A boot takes a fraction of one in system.py. In return, the product is installed from the checkout and not from its
package, the network and iSCSI are up before systemd starts, and only the files in KEPT outlast a boot. The
module ocfs2_safe_writes is waived, as by `setup volume --without-safe-writes`.
"""

import shlex
import sys
from contextlib import AbstractContextManager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from tests.real.vm.lab import cache, uml
from tests.real.vm.lab.guest import Guest, GuestDied
from tests.real.vm.lab.machine import Hardware
from tests.real.vm.lab.parts import Disks, Init
from tests.real.vm.lab.stock import Rig, StockCluster, stock
from tests.real.vm.scsi.lab import Storage
from tests.support.stock_guests import PACKAGES

KEPT: Final = (
    "etc/{fstab,crypttab,corosync,default,dlm,lvm,multipath,ocfs2,rc?.d,systemd/system}"
    " var/lib/{corosync,ocfs2-controld}"
)
INSTALL: Final = "systemctl enable --now o2cb_controld ocfs2_controld"
"""What is left of the package's installation: every machine has its files."""
_EVERY_BOOT: Final = f"""
    set -e
    # Nothing that the host runs at its own boot is started here.
    rm -rf /.dockerenv /etc/systemd/system /etc/rc?.d /etc/rc.local /lib/systemd/system/*.target.wants
    mkdir -p /etc/systemd/system /etc/rc{{0..6}}.d /etc/dlm /etc/multipath /var/lib/ocfs2-controld
    cd /lib/systemd/system; mkdir {{sysinit,multi-user}}.target.wants
    ln -s ../systemd-{{journald,udevd,udev-trigger}}.service sysinit.target.wants
    ln -s ../remote-fs.target multi-user.target.wants
    ln -s /dev/null /etc/systemd/system/iscsid.service  # the lab runs one
    : >/etc/fstab; : >/etc/crypttab; hostname >/etc/hostname
    {shlex.quote(sys.executable)} -m libo2cb.system / >/dev/null
    grep -q safe_writes /etc/ocfs2/controld.toml || sed -i '/^driver/a safe_writes = false' /etc/ocfs2/controld.toml
    echo 'global {{ use_lvmlockd = 1 }} activation {{ monitoring = 0 }}' >/etc/lvm/lvm.conf
    mkdir -p ../journald.conf.d systemd-udev-trigger.service.d
    printf '[Journal]\\nStorage=volatile\\nReadKMsg=no\\n' >../journald.conf.d/lab.conf
    printf '[Service]\\nExecStart=\\nExecStart=udevadm trigger --action=add -s block -s misc\\n' \\
      >systemd-udev-trigger.service.d/lab.conf
"""
_START: Final = """
    set -e; rm /dev/misc; mkdir -p /run/lvm /run/lock/lvm
    kill -USR1 1; until [ -S /run/systemd/private ]; do sleep 0.2; done
"""


def ask_systemd(guest: Guest, target: str) -> None:
    """Begin a shutdown. `target` is "poweroff" or "reboot"."""
    with suppress(GuestDied):
        guest.run(f"systemctl --no-block start {target}.target --job-mode=replace-irreversibly")


class Systemd(Init):
    """The real systemd and udev. They start what is enabled, which on a new machine is nothing."""

    @property
    def packages(self) -> tuple[str, ...]:
        return (*PACKAGES, "dmsetup", *cache.lacking("systemd", "udev"))

    def cluster_type(self) -> type[StockCluster]:
        return Site

    def equip(self, _cluster: StockCluster, hardware: Hardware) -> Hardware:
        return replace(hardware, memory=768, systemd=True)

    def prepare(self, cluster: StockCluster, number: int) -> None:
        self.restore_files(cluster, number)
        cluster.run(number, _START).check()

    def restore_files(self, cluster: StockCluster, number: int) -> None:
        """Those of a new machine with the product, and over them what `Site.save` has kept."""
        cluster.run(number, _EVERY_BOOT).check()
        if (kept := cluster.lab.home / f"n{number}.tar").exists():
            (cluster.guests[number].out / "kept.tar").write_bytes(kept.read_bytes())
            cluster.run(number, "tar -C / -xf /out/kept.tar").check()


class Site(StockCluster):
    """A cluster with `Systemd`, and what its operator can do."""

    def form(self) -> None:
        """Up to step 3 of docs/install.md."""
        super().form()
        self.each(self.preload, self.on)
        self.each(self.write_corosync_conf, self.on)
        self.each(lambda it: self.run(it, f"systemctl enable --now corosync && {INSTALL}").check(), self.on)
        self.each(lambda it: self.wait(it, "ocfs2_ctl status --strict"), self.on)

    def keep(self, place: Path | None = None) -> Path:
        """With the journals of the nodes that are on."""
        with suppress(AssertionError):
            self.each(lambda it: self.run(it, "journalctl >/out/journal"), self.on)
        return super().keep(place)

    def enter(self, *numbers: int) -> None:
        """Only wait for systemd."""
        self.each(lambda number: self.wait(number, "systemctl is-active basic.target"), numbers)

    def write_corosync_conf(self, number: int) -> None:
        """Give a node the file for the present `members`."""
        self._configure(number)

    def preload(self, number: int) -> None:
        """For this boot, run `ocfs2_ctl` from a process that has imported it. That saves seconds each time."""
        self._manager(number)
        script = r"""printf '#!/bin/sh\nexec ours ocfs2_ctl "$@"' | install /dev/fd/0 /usr/local/sbin/ocfs2_ctl"""
        self.run(number, script).check()

    def save(self, number: int) -> None:
        """Make its next boot find the files as they are now. The mounts' notes would make a shutdown a crash."""
        self.run(number, f"cd /; tar --exclude=panic-mounts.json -cf /out/kept.tar {KEPT}").check()
        (self.lab.home / f"n{number}.tar").write_bytes((self.guests[number].out / "kept.tar").read_bytes())

    def discard(self, number: int) -> None:
        """Make its next boot that of a new machine."""
        (self.lab.home / f"n{number}.tar").unlink(missing_ok=True)

    def shut_down(self, *numbers: int) -> None:
        """Have systemd power them off."""
        for number in numbers:
            self.save(number)
            ask_systemd(self.guests[number], "poweroff")
            self.until(f"n{number} is off", lambda number=number: number not in self.on)

    def reboot(self, *numbers: int) -> None:
        """Their services are still starting when this returns."""
        self.shut_down(*numbers)
        self.power_on(*numbers)


def site(
    nodes: int = 2, luns: int = 1, suite: str = uml.FASTEST, megabytes: int = 100, storage: Disks | None = None
) -> AbstractContextManager[Site]:
    """A cluster as after step 3 of docs/install.md, with blank LUNs and the default time-outs.

    Raises:
        Unavailable: this machine cannot run it.
    """
    parts = {"storage": storage or Storage(), "init": Systemd()}
    return stock(Rig(nodes, 0, luns, megabytes, suite=suite, control="nobody", transport="knet", **parts))
