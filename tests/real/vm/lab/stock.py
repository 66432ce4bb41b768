"""A cluster on Debian's stock kernel: corosync, both daemons with the driver dlm, and shared OCFS2 volumes.

    with stock(Rig(nodes=3)) as cluster:          n1, n2, n3 have formed, and their daemons are ready
        cluster.mount_all()                       volume 0 is /dev/vda, and is mounted on /mnt/0
        cluster.run(1, "date >/mnt/0/x").check()
        cluster.power_off(3)
        cluster.replayed(3)
        cluster.power_on(3)                       a new boot; from the thread that made the cluster
        cluster.umount_all()
        cluster.fsck()

In a guest `mount` and `ocfs2_hb_ctl` are Debian's; ours are `ours mount.ocfs2` and so on (manager.py). A fault logged
by any kernel fails the scenario. After a failure, or with OCFS2_LAB_KEEP=1, the logs of all boots are kept, and their
path is printed.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Final
from uuid import uuid4

from tests.real.corosync.cluster import Settings, configuration
from tests.real.vm.lab import cache, warm
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.corosync import FENCE, NAME, O2CB, OCFS2, Cluster, Driver, SharedDisk
from tests.real.vm.lab.guest import Done, Guest, GuestDied, KernelComplained, complaints
from tests.real.vm.lab.machine import Hardware, copy_into_root
from tests.real.vm.lab.pool import Regions, VmLab
from tests.real.vm.lab.rig import EMULATION, PATIENT, Rig

DLM: Final = Driver("dlm", Regions.STOCK, ("dlm", "ocfs2", "ocfs2_stack_user"), (O2CB, OCFS2))
THEIRS: Final = ("dlm-controld", "libdlm3", "libdlmcontrol3")
"""The packages of Debian's dlm_controld and dlm_tool."""
NEWEST: Final = "trixie-backports"
"""The suite with the newest kernel."""
_CLOCK: Final = "/sys/devices/system/clocksource/clocksource0/current_clocksource"
USE_TSC: Final = f"if dmesg | grep -q 'Refined TSC'; then echo tsc >{_CLOCK}; fi"
"""The TSC is read without a system call. It can be trusted where a second measurement has agreed."""
_HUNG_TASKS: Final = "/proc/sys/kernel/hung_task_timeout_secs"
_NOWHERE: Final = "02:00:00:00:00:00"
_THEIR_FENCE: Final = """#!/bin/sh
# dlm_controld names the node on the agent's input.
while read -r line; do case $line in node=*) export OCFS2_FENCE_NODE=n${line#node=}; esac; done
. /out/fence.sh
"""


class StockCluster(Cluster):
    """The cluster. Made by `stock`.

    Attributes:
        rig: its configuration. A change applies to what is started after it.
        disks: the volumes, then the blank disks.
        target: what exports them; None for virtual disks.
        lives: all guests so far, including dead ones.
    """

    def __init__(self, lab: VmLab, rig: Rig) -> None:
        super().__init__(lab, DLM, ExitStack(), "")
        if lab.why_qemu:
            slower = {"timeouts": rig.timeouts or PATIENT, "why_patient": rig.why_patient or EMULATION}
            rig = replace(rig, kind="qemu", why_qemu=lab.why_qemu, **slower)
        self.rig = rig
        self.lives: list[Guest] = []
        self._saved: Path | None = None
        self.members = {number: rig.member(number) for number in range(1, rig.nodes + 1)}
        self.disks = [
            SharedDisk(lab.home / f"disk{it}", rig.storage.device(it), f"/mnt/{it}", uuid4().hex.upper())
            for it in range(rig.volumes + rig.blank)
        ]
        for index, disk in enumerate(self.disks):
            disk.image.touch()
            os.truncate(disk.image, self._megabytes(index) << 20)
        for volume in range(rig.volumes):
            self.format(volume, rig.label, rig.slots)
        self.target = rig.storage.serve(lab, [disk.image for disk in self.disks])
        self._device.start()

    def _megabytes(self, _disk: int) -> int:
        return self.rig.megabytes

    # Power.

    def form(self) -> None:
        """Boot a new cluster."""
        self.power_on(*self.members)

    def power_on(self, *numbers: int) -> None:
        """Boot nodes, and wait until all that are on have formed and are ready."""
        self.boot(*numbers)
        self.enter(*numbers)

    def boot(self, *numbers: int) -> None:
        """Boot nodes as far as they get without corosync."""
        for number in numbers:
            assert number not in self.on, f"n{number} is on"
            self._new_life(number)
        for number in numbers:
            try:
                self.guests[number].ready()
            except GuestDied:
                # Booting is not what is tested; under emulation on a busy host it has failed before.
                self.lives.remove(self.guests[number])
                self.guests[number].close()
                self._saved = None  # a saved guest has been damaged before, and then every copy of it panics
                self._new_life(number)
                self.guests[number].ready()
        self.each(self._prepare, numbers)

    def enter(self, *numbers: int) -> None:
        """Start corosync and the daemons on nodes that have booted."""
        self.each(self._corosync, numbers)
        self.formed()
        self.each(self._start, numbers)

    def formed(self, *numbers: int) -> None:
        """Wait until these nodes, or all that are on, see each other and nobody else."""
        on = sorted(numbers) or self.on
        ids = [self.members[number].number for number in on]
        self.until(f"{on} see each other", lambda: all(self.ring(number) == ids for number in on))

    def _hardware(self, number: int) -> Hardware:
        images = [disk.image for disk in self.disks]
        hardware = replace(self.lab.hardware(number), name=f"n{number}", disks=images, processors=self.rig.processors)
        packages = self.rig.all_packages
        tree = cache.layer(*packages) if packages and self.rig.kind == "uml" else None
        hardware = replace(hardware, suite=self.rig.suite, kernel_options=self.rig.kernel_options, tree=tree)
        for part in self.rig.parts:
            hardware = part.equip(self, hardware)
        return hardware

    def _new_life(self, number: int) -> None:
        hardware = self._hardware(number)
        # A copy has the first guest's cards, and the lab can give only one of them a new address.
        can_copy = self.rig.kind == "qemu" and hardware.cards == 1 and not hardware.systemd
        if not self.guests and self.rig.control == "ours" and can_copy:
            try:
                self._saved = warm.save(hardware, DLM.modules, self.lab.home)
            except AssertionError as why:
                print(f"Each guest boots by itself: {why}", file=sys.stderr)
        self._lives[number] = "booting"
        self.guests[number] = Guest(replace(hardware, saved=self._saved), self.lab.home)
        self.lives.append(self.guests[number])

    def _prepare(self, number: int) -> None:
        self._prepare_machine(number)
        for part in self.rig.parts:
            part.prepare(self, number)

    def _prepare_machine(self, number: int) -> None:
        guest, rig = self.guests[number], self.rig
        for name in ("fence", "log"):
            (guest.out / name).mkdir()
        (guest.out / "fence.sh").write_text(FENCE)
        addresses = [f"{it}/64 nodad" if ":" in it else f"{it}/24" for it in self.members[number].all_addresses]
        script = f"""
            set -e
            modprobe -a {" ".join(DLM.modules)}
            [ ! -e {_HUNG_TASKS} ] || echo 0 >{_HUNG_TASKS}
            {USE_TSC}
            {f"date -s @{time.time()}" if rig.kind == "qemu" else ""}  # User-Mode Linux has the host's time
            ip link set eth0 address 52:54:00:09:00:{number:02x} up
            {"; ".join(f"ip address add dev eth0 {address}" for address in addresses)}
            rm -rf /var/log/corosync /etc/ocfs2/cluster.conf
            mkdir -p /etc/corosync/uidgid.d /etc/ocfs2 /var/lib/corosync {" ".join(it.point for it in self.disks)}
            ln -s /out/log /var/log/corosync
            ln -s /proc/self/fd /dev/fd
            ln -s . /dev/misc  # in place of udev's links, those of later lockspaces too
            install {shlex.quote(str(Path(__file__).with_name("ours.sh")))} /usr/local/bin/ours
            cat /proc/sys/kernel/random/boot_id
        """
        self._lives[number] = self.run(number, script).check().split()[-1]
        if rig.all_packages and guest.machine.hardware.tree is None:
            self.install(number, *rig.all_packages)
        if rig.control == "ours" or self._saved is not None:  # a copy polls until its manager is started
            self._manager(number)

    def install(self, number: int, *packages: str) -> None:
        """Give a guest the files of Debian's packages. None of their scripts is run."""
        tree = cache.compiled(cache.unpacked(*packages))
        self.run(number, copy_into_root(tree)).check()

    def _corosync(self, number: int) -> None:
        self._configure(number)
        self.begin(number, "corosync -f", "corosync")

    def _configure(self, number: int) -> None:
        self._put(number, "/etc/corosync/corosync.conf", configuration(self.members.values(), self._settings()))

    def _settings(self) -> Settings:
        # The 50 ms in which a node has to answer a join are too few for a guest that waits for a processor.
        family = "ipv6" if ":" in self.rig.networks[0] else "ipv4"
        totem = ["join: 300", f"ip_version: {family}", *self.rig.network.totem]
        if self.rig.kind == "uml":  # an idle token goes round 30 times before it rests, and system calls are slow
            totem.append("seqno_unchanged_const: 2")
        more = {"totem": tuple(totem), "why_no_wait": self.rig.why_no_wait}
        return Settings(NAME, self.rig.transport, self.rig.token, len(self.members) == 2, **more)

    def _manager(self, number: int) -> None:
        ready = self.guests[number].out / "manager.ready"
        if not ready.exists():
            if self.guests[number].machine.hardware.saved is None:
                self.begin(number, f"{shlex.quote(sys.executable)} -m tests.real.vm.lab.manager", "manager")
            ready.with_suffix(".output").touch()  # that of a saved guest waits for this
            self.until(f"n{number} has a service manager", ready.exists)
            if not self.rig.parks:
                self.run(number, "ours park no").check()

    def _put(self, number: int, path: str, text: str) -> None:
        self.run(number, f"printf %s {shlex.quote(text)} >{path}").check()

    # Daemons.

    def _start(self, number: int) -> None:
        if self.rig.control == "ours":
            self._manager(number)
            self.configure(number)
            for daemon in DLM.daemons:
                self.start(number, daemon)
        elif self.rig.control == "dlm_controld":
            self.install(number, *THEIRS)
            self._put(number, "/run/fence", _THEIR_FENCE)
            script = """
                chmod +x /run/fence; mkdir -p /etc/dlm /run/dlm_controld; ln -sfn /out/log /var/log/dlm_controld
                printf 'enable_startup_fencing=0\\npost_join_delay=0\\nfence_all /run/fence\\n' >/etc/dlm/dlm.conf
                # The kernel keeps our port, and dlm_controld sets none.
                cd /sys/kernel/config/dlm; mkdir -p cluster; echo 21064 >cluster/tcp_port
            """
            self.run(number, script).check()
            self.begin(number, f"dlm_controld --foreground --protocol {self.rig.network.dlm_protocol}", "dlm_controld")
            self.run(number, f"until dlm_tool status 2>&1 | grep -q '^node {number} M'; do sleep 0.5; done").check()

    def configure(self, number: int) -> None:
        """Write a node's controld.toml as the rig has it now."""
        waiver = "safe_writes = false\n" if self.rig.waives_modules else ""
        text = (
            f'[cluster]\nname = "{NAME}"\n[engine]\nkind = "corosync"\n[kernel]\ndriver = "dlm"\n'
            f'{waiver}[log]\nformat = "json"\n'
            f"[fencing]\n{self.rig.fencing}\n"
            f"[timeouts]\n{self.rig.timeouts}\n{self.rig.more}\n"
        )
        self._put(number, "/etc/ocfs2/controld.toml", text)
        for part in self.rig.parts:
            part.configure(self, number)

    def start(self, number: int, daemon: str, *strace: str, anew: bool = False, wait: bool = True) -> None:
        """Start one of our daemons.

        Args:
            number: on this node.
            daemon: which.
            strace: further options, with which it runs under strace.
            anew: from its files, in a new interpreter, and never traced.
            wait: until it is ready.
        """
        out = self.guests[number].out

        def ends() -> int:
            return (out / "manager.output").read_text().count(f"{daemon} has ended")

        before, traced = ends(), ["traced", *strace] if (self.rig.traced or strace) and not anew else []
        self.guests[number].run(["ours", "replace" if anew else "start", daemon, *traced]).check()
        if wait:
            self.until(f"{daemon} of n{number} is ready", lambda: self.ready(number, daemon) or ends() > before)
            assert ends() == before, f"{daemon} of n{number} has ended: {(out / f'{daemon}.jsonl').read_text()[-2000:]}"

    def ready(self, number: int, daemon: str) -> bool:
        """Whether it has reported readiness to its service manager, and has not exited."""
        return (self.guests[number].out / f"{daemon}.ready").exists()

    def stop(self, number: int, daemon: str, signal: str = "KILL") -> None:
        """Send it a signal, and wait for its end. systemd sends USR1."""
        self.run(number, f"ours stop {daemon} {signal}").check()

    def hand_over(self, control: str) -> None:
        """Hand fs/dlm over to another daemon on all running nodes. Nothing may be mounted."""
        script = {
            "ours": f"ours stop {OCFS2} USR1; ours stop {O2CB} USR1",
            "dlm_controld": "pkill -x dlm_controld; while pgrep -x -r R,S,D dlm_controld; do sleep 0.2; done",
            "nobody": "true",
        }[self.rig.control]
        self.each(lambda number: self.run(number, script).check(), self.on)
        self.rig = replace(self.rig, control=control)
        self.each(self._start, self.on)

    def wait(self, number: int, command: str) -> None:
        """Repeat a command until it succeeds."""
        self.until(f"n{number}: {command}", lambda: self.run(number, f"{command} || ! sleep 2").code == 0)

    # Volumes.

    def format(self, volume: int, label: str, slots: int = 4) -> None:
        """Make a new volume on a disk that nobody has mounted."""
        disk = self.disks[volume]
        for size in (0, self.rig.megabytes << 20):
            os.truncate(disk.image, size)
        make = (
            "mkfs.ocfs2",
            "-F",
            "-q",
            "-b",
            "4096",
            "-C",
            "4096",
            "-N",
            str(slots),
            "-J",
            "size=8M",
            "-U",
            disk.uuid,
        )
        names = ("-L", f"vol{volume}", f"--cluster-stack={label}", f"--cluster-name={NAME}")
        subprocess.run((*make, *names, disk.image), check=True, stdin=subprocess.DEVNULL, capture_output=True)

    def mount(self, number: int, volume: int = 0, *, ours: bool = False) -> Done:
        """Mount with Debian's mount.ocfs2, or with ours."""
        disk = self.disks[volume]
        return self.run(number, f"{'ours mount.ocfs2' if ours else 'mount -t ocfs2'} {disk.device} {disk.point}")

    def umount(self, number: int, volume: int = 0) -> Done:
        """Unmount."""
        return self.run(number, f"umount {self.disks[volume].point}")

    def mount_all(self, *numbers: int) -> None:
        """Mount every volume on these nodes, or on all that are on."""
        self.each(lambda it: [self.mount(it, each).check() for each in range(self.rig.volumes)], numbers or self.on)

    def umount_all(self) -> None:
        """Unmount whatever is mounted."""
        self.each(lambda number: self.run(number, "umount -a -t ocfs2").check(), self.on)

    def replays(self, number: int) -> int:
        """How many journals of this node the kernels have replayed so far."""
        for each in self.on:
            with suppress(GuestDied):
                self.guests[each].messages()
        replayed = f"End replay journal (node {self.members[number].number},"
        return sum(replayed in line for life in self.lives for line in life.kernel)

    def replayed(self, number: int, count: int = 1) -> None:
        """Wait until that many have been replayed."""
        self.until(f"n{number}'s journal is replayed", lambda: self._ends.wait(0.5) or self.replays(number) >= count)

    # The network and the fence device.

    def cut(self, some: Iterable[int], others: Iterable[int], link: int | None = None) -> None:
        """Silently drop all packets between two sides, on one link or all: they go to an unused MAC address."""
        some, others = list(some), list(others)

        def lose(number: int) -> None:
            peers = [self.members[peer].addresses for peer in (others if number in some else some)]
            lost = [address for each in peers for index, address in enumerate(each) if link in (None, index)]
            lines = "".join(f"neigh replace {it} lladdr {_NOWHERE} dev eth0 nud permanent\n" for it in lost)
            self.guests[number].run(["ip", "-batch", "-"], text=lines).check()

        self.each(lose, [*some, *others])

    def heal(self) -> None:
        """End all cuts."""
        self.each(lambda number: self.run(number, "ip neigh flush dev eth0 nud permanent").check(), self.on)

    def _fence(self, ask: Path) -> None:
        # If two nodes fence each other, the request of the one that is already off is ignored.
        if any(ask.is_relative_to(self.guests[number].out) for number in self.on):
            super()._fence(ask)

    # Teardown.

    def check_kernel_log(self) -> None:
        """Fail if the kernel of any boot has logged a fault. A panic shows only on the console."""
        self.each(lambda number: self.guests[number].messages(), self.on)
        for life in self.lives:
            if bad := complaints(life.kernel) or re.findall(r"Kernel panic.*", life.machine.console_tail()):
                raise KernelComplained(f"{life.name}: {bad[0]}")

    def power_off_unchecked(self, *numbers: int) -> None:
        """Power these nodes off, and leave their present boots out of the check: the test has provoked a fault."""
        for number in numbers:
            self.power_off(number)
            self.lives.remove(self.guests[number])
            self.guests[number].close()

    def keep(self, place: Path | None = None) -> Path:
        """Copy the logs of all boots to a place that outlives the lab."""
        place = place or Path(tempfile.mkdtemp(prefix="stock-logs-"))
        for index, life in enumerate(self.lives):
            (life.out / "kernel").write_text("\n".join(life.kernel))
            with suppress(OSError):  # a guest that runs removes files meanwhile
                ignored = shutil.ignore_patterns("*.sock", "uml")
                shutil.copytree(life.out, place / f"{index}-{life.name}", ignore=ignored, dirs_exist_ok=True)
        return place

    def close(self) -> None:
        """End the fence device, all guests, and then the target."""
        self._ends.set()
        self._device.join()
        for life in self.lives:
            life.close()
        if self.target:
            self.target.close()


@contextmanager
def stock(rig: Rig, make: Callable[[VmLab, Rig], StockCluster] | None = None) -> Iterator[StockCluster]:
    """A cluster that has formed, with nothing mounted. `make` may be a subclass for one kind of test.

    Raises:
        Unavailable: this machine cannot run it.
    """
    for program in ("corosync", "mkfs.ocfs2", "strace"):
        if shutil.which(program) is None:
            raise Unavailable(f"there is no {program}")
    with VmLab.up(rig.kind, rig.suite, switch=any(part.needs_switch for part in rig.parts)) as lab:
        cluster, keeps = (make or rig.init.cluster_type() or StockCluster)(lab, rig), True
        try:
            cluster.form()
            yield cluster
            cluster.check_kernel_log()
            keeps = bool(os.environ.get("OCFS2_LAB_KEEP"))
        except AssertionError:
            with suppress(GuestDied):
                cluster.each(lambda number: cluster.guests[number].messages(), cluster.on)
            raise
        finally:
            if keeps:
                print(f"The logs of all guests are in {cluster.keep()}", file=sys.stderr, flush=True)
            cluster.close()
