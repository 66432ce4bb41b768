"""The cluster of lab.py on whole Debians with our package. After the setup, systemd starts and stops everything.

corosync is not installed. Each node's journal is copied to the host as it is written.
"""

import re
import shutil
import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from tests.package.chroot import built, fresh
from tests.real.vm.lab import cache, debian
from tests.real.vm.lab.corosync import O2CB, OCFS2
from tests.real.vm.lab.guest import GuestDied
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.stock import USE_TSC, Rig
from tests.real.vm.lab.system import System
from tests.real.vm.o2cb.lab import CONTROL, GFS2_OPTIONS, O2cbCluster
from tests.support.manual import typed, without_the_module

PACKAGES: Final = (
    *(name for name in debian.PACKAGES if name not in {"corosync", "dlm-controld"}),
    *("libcfg7", "libcmap4", "libcpg4", "libquorum5", "libvotequorum8", "lvm2-lockd", "gfs2-utils"),
    *("python3-prometheus-client", "python3-psutil"),
)
ON_LVM: Final = "_netdev,nofail,x-systemd.device-timeout=0,x-systemd.requires=ocfs2-lvm@vg.service"
_FSTAB: Final = f"/dev/vg/web /mnt/1 gfs2 {GFS2_OPTIONS},{ON_LVM} 0 0\n/dev/vg/vm /mnt/2 ocfs2 {ON_LVM} 0 0\n"


def installed(packages: tuple[str, ...]) -> Path:
    """What the manual's first command adds to a machine; it takes an emulated one minutes, so it runs in a chroot.

    Beside a running O2CB that command enables nothing.
    """
    package, command = built(debian.SUITE), without_the_module(typed("o2cb")[0].partition("#")[0].strip())

    def make(new: Path) -> None:
        with fresh(debian.SUITE, packages) as chroot:
            shutil.copy(package, chroot.files)
            chroot.run(f"{command} -y; rm /usr/sbin/policy-rc.d").check()
            for name in ("etc", "usr", "var"):
                shutil.copytree(chroot.changes / name, new / name, symlinks=True)
        for file in (new / "etc/hosts", new / "etc/resolv.conf", *new.glob("etc/systemd/system/*.wants/*_controld.*")):
            file.unlink()
        shutil.rmtree(new / "var/cache", ignore_errors=True)

    return cache.entry(f"programs-o2cb-{cache.digest([str(package), command, *packages])}", make)


class SystemdCluster(O2cbCluster):
    tools = ""
    networks = ("10.0.0.",)
    step_seconds = 300
    block_bytes = 1024
    """As the manual's mkfs.ocfs2 chooses for a small disk. Longer records do not fit into their inode then."""

    def __init__(self, heartbeat: str, lab: VmLab, rig: Rig) -> None:
        self._package = installed(PACKAGES)
        self._systems = {number: System(lab, number, packages=PACKAGES) for number in range(1, rig.nodes + 1)}
        self._set_up: set[int] = set()
        super().__init__(heartbeat, lab, rig)
        self.disks = [replace(disk, device=f"/dev/vd{letter}") for disk, letter in zip(self.disks, "bcd", strict=True)]

    def has_logged(self, node: int, event: str, life: str) -> bool:
        journal = (self.guests[node].out / "journal.output").read_text(errors="replace")
        return bool(re.search(rf"{OCFS2}.* {event} .*\blife={life}", journal))

    def show_status(self) -> None:
        super().show_status()
        for node in self.on:
            with suppress(GuestDied):
                self.do(node, "systemctl list-jobs; systemctl --failed", check=False)

    # Boot and shutdown.

    def _new_life(self, number: int) -> None:
        share = ("-virtfs", f"local,path={self.lab.home},mount_tag=lab,security_model=none")
        first = () if number in self._set_up else (self._o2cb_files(), self._package)
        guest = self._systems[number].switch_on(replace(self._hardware(number), devices=share), *first)
        self.guests[number] = guest
        self.lives.append(guest)

    def _prepare(self, number: int) -> None:
        script = f"""
            set -e
            {USE_TSC}
            echo 0 >/proc/sys/kernel/hung_task_timeout_secs
            modprobe -a 9pnet_virtio 9p; mkdir -p /run/lab
            mount -t 9p -o trans=virtio,version=9p2000.L,cache=none lab /run/lab
            until [ -w /etc ]; do sleep 0.5; done
            ln -sfn /run/lab/{self.guests[number].out.relative_to(self.lab.home)} /out
            cat /proc/sys/kernel/random/boot_id
        """
        self._lives[number] = self.run(number, script).check().split()[-1]
        self.log(f"n{number} has booted")

    def enter(self, *numbers: int) -> None:
        self.each(self._enter, numbers)

    def _enter(self, node: int) -> None:
        self._wait(node, "systemctl --quiet is-active systemd-journal-flush")
        self.begin(node, "journalctl --boot --follow --no-tail --output short-monotonic", "journal")
        if node not in self._set_up:
            self._wait(node, "systemctl --quiet is-active multi-user.target")
            self.do(node, f"ocfs2_ctl setup o2cb --yes --mount-point {CONTROL} {self.disks[0].device}")
            self._set_up.add(node)

    def _wait(self, node: int, condition: str) -> None:
        self.run(node, f"until {condition}; do sleep 2; done").check()
        self.log(f"n{node}: {condition}")

    def shut_down(self, node: int) -> None:
        """Have systemd reboot it. It stays off until it is booted."""
        machine, began = self.guests[node].machine, time.monotonic()
        self.guests[node].messages()
        before = len(machine.serial.read_text(errors="replace"))
        self.do(node, "systemctl --no-block reboot")
        self.until(f"n{node} has shut down", lambda: not machine.lives())
        console = machine.serial.read_text(errors="replace")[before:]
        assert "reboot: Restarting system" in console, f"n{node} was reset:\n{console}"
        assert not re.search(r"Failed (unmounting|to stop) (?!run-lab)", console), console
        self.log(f"n{node} has shut down in {time.monotonic() - began:.0f} s")

    # The daemons. systemd starts them again by itself.

    def stop_daemons(self, node: int, signal: str) -> None:
        self.do(node, f"systemctl kill --signal {signal} {O2CB} {OCFS2}")

    def start_daemons(self, node: int) -> None:
        self._wait(node, f"systemctl --quiet is-active {O2CB} && systemctl --quiet is-active {OCFS2}")

    def replace_daemons(self) -> None:
        self.each(lambda node: self.do(node, "ocfs2_ctl replace"), self.on)
        self.each(self.start_daemons, self.on)

    # The volumes.

    def _start_lvmlockd(self, node: int) -> None:
        """The setup has already started it."""

    def _activate(self, node: int) -> None:
        """The mounts require the unit that activates the volumes."""

    def _mount(self, numbers: Iterable[int]) -> None:
        fstab = f"grep -q /dev/vg/ /etc/fstab || {{ printf '{_FSTAB}' >>/etc/fstab; systemctl daemon-reload; sync; }}"
        self.each(lambda node: self.do(node, f"{fstab}; systemctl start /mnt/1 /mnt/2"), numbers)

    def restore_volumes(self, *numbers: int) -> None:
        self.each(lambda node: self._wait(node, "[ $(grep -c ' /mnt/[12] ' /proc/mounts) = 2 ]"), numbers)
