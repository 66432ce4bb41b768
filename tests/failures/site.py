"""The busy site: a cluster that is set up as the manual says, and that the lab does not help.

Each node has systemd, and a disk of its own that takes all changes to /etc and /var. It runs the commands of
docs/storage.md and docs/install.md once. After that only its units log in, start the daemons and mount.

A node that resets boots again at once, whatever is still broken. One that panics does so only if kernel.panic says so.

tests/real/vm/lab/README.md lists where it differs from a real site, and why.
"""

import shlex
import threading
import time
from typing import Final

from ocfs2_controld.plugins.mount_guard.plugin import FILE as NOTES
from tests.failures.busy_workload import BusyWorkload, packages
from tests.failures.cluster import PATIENCE, Boot, Cluster
from tests.failures.plan import Plan
from tests.failures.volumes import Volume, Volumes
from tests.real.vm.lab import safe_writes
from tests.real.vm.lab.corosync import O2CB, OCFS2
from tests.real.vm.lab.own_disks import OwnDisk, install_as_in_the_manual
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.site import ask_systemd
from tests.real.vm.lab.stock import DLM, Rig, StockCluster
from tests.real.vm.scsi import lio
from tests.real.vm.scsi.lab import Storage, of_storage_page
from tests.real.vm.scsi.lio_setup import IQN
from tests.support.manual import typed

POINT: Final = "/srv/vm"
WRITE_MILLISECONDS: Final = 10
"""How long the array takes for a write, so that it always has some in flight."""
PATH_MEGABITS: Final = 40
"""What a node can send over one path. Without a limit, the load would starve the guests and not the array."""
_MANUALS_DISK: Final = "/dev/disk/by-id/wwn-0x5000"
_PACKAGE_SCRIPTS: Final = f"""
    set -e; cd /lib/systemd/system
    rm /etc/systemd/system/iscsid.service /etc/lvm/lvm.conf
    sed -i /^ConditionVirtualization/d multipathd.service
    systemctl --root / enable iscsid.socket open-iscsi.service multipathd.service
    mkdir -p /etc/iscsi; echo InitiatorName={IQN}:$(hostname) >/etc/iscsi/initiatorname.iscsi
    sed -i /^safe_writes/d /etc/ocfs2/controld.toml  # the lab's waiver
    printf '[log]\\nformat = "json"\\n' >>/etc/ocfs2/controld.toml
    for unit in {O2CB} {OCFS2}; do
      printf '[Service]\\nStandardError=append:/out/%s.jsonl\\n' $unit >$unit.service.d/lab.conf
    done
"""


class WithIscsi(OwnDisk):
    """A machine on which open-iscsi and multipath-tools have been installed too, and ocfs2_safe_writes is built."""

    def install(self, cluster: StockCluster, number: int) -> None:
        super().install(cluster, number)
        cluster.run(number, _PACKAGE_SCRIPTS).check()
        # The guests' directory of modules is read-only. The package's entry in modules-load.d runs this rule.
        rule = f"install {safe_writes.NAME} {safe_writes.load_command(cluster.rig.kind, cluster.rig.suite)}"
        cluster.run(number, f"mkdir -p /etc/modprobe.d; echo {shlex.quote(rule)} >/etc/modprobe.d/lab.conf").check()

    def prepare(self, cluster: StockCluster, number: int) -> None:
        """The lab has loaded the modules, which is up to the package."""
        cluster.run(number, f"modprobe -r {' '.join(reversed(DLM.modules))}").check()
        super().prepare(cluster, number)


class Cables(Storage):
    """A boot gets only its addresses. Logging in is up to the node."""

    def connect(self, target: lio.Lio, number: int, _luns: int) -> str:
        return target.plug_in(number)


class FstabVolume(Volumes):
    """The one volume, which an operator mounts and unmounts through its unit."""

    def __init__(self, plan: Plan, disk: str) -> None:
        super().__init__(plan, [disk])
        self.all = [Volume("ocfs2", disk, POINT)]

    def mount(self) -> str:
        return f"systemctl start {POINT}"

    def unmount(self) -> str:
        return f"systemctl stop {POINT}"


class BusySite(Cluster):
    """Nothing is on at first."""

    ctl = "ocfs2_ctl"

    def __init__(self, lab: VmLab, plan: Plan) -> None:
        super().__init__(lab, plan)
        self._power = threading.RLock()
        self._panic_seconds: dict[int, int] = {}
        self._by_themselves: list[Boot] = []
        self._standing: list[Boot] = []
        self._failures: list[Exception] = []
        # A guest dies with the thread that has made it, so this one lasts as long as the series.
        self._firmware = threading.Thread(target=self._reboot_what_resets, name="firmware", daemon=True)

    def _choose_volumes(self, disks: list[str]) -> Volumes:
        return FstabVolume(self.plan, disks[0])

    def _choose_workload(self, rest: int) -> BusyWorkload:
        return BusyWorkload(POINT, rest)

    def _make_rig(self) -> Rig:
        plan = self.plan
        parts = {"storage": Cables(paths=plan.paths), "init": WithIscsi()}
        return Rig(plan.nodes, 0, 1, plan.megabytes, suite=plan.suite, control="nobody", packages=packages(), **parts)

    def _restore_files(self, number: int) -> None:
        """They are on its disk."""

    # The setup.

    def create(self) -> None:
        boots, (first, *others) = self.boot_up(self.members), self.members
        self.each(self._set_up_storage, self.members)
        install_as_in_the_manual(self)
        self.each(lambda number: self._type(number, "fencing", "--yes"), self.members)
        self.each(lambda number: self.wait(number, "ocfs2_ctl status --strict"), self.members)
        verdict = self._type(first, "validate")
        assert "PASSED" in verdict.splitlines()[-1], verdict
        self._type(first, "format", "--yes")
        self.each(lambda number: self._type(number, "volume", "--yes"), others)
        self.each(lambda number: self.run(number, "sync").check(), self.members)  # as it has, by the time of a failure
        self.workload.prepare(self.guests[first])
        self.target.slow_down(WRITE_MILLISECONDS)
        for boot in boots:
            self.in_background(boot, self.join)
        self._firmware.start()

    def _type(self, number: int, block: str, flags: str = "") -> str:
        """Run a command of docs/install.md."""
        (command,) = typed(block)
        return self.run(number, f"{command.replace(_MANUALS_DISK, self.disks[0].device)} {flags}").check()

    def _set_up_storage(self, number: int) -> None:
        self.wait(number, "systemctl is-active multi-user.target")
        self.run(number, f"set -e\n{of_storage_page('iscsi')}").check()
        self.wait(number, "test -b /dev/sdb && udevadm settle")
        self.run(number, "set -e\n" + of_storage_page("multipath")).check()
        self.wait(number, f"test -b {self.disks[0].device}")

    # Up.

    def join(self, boot: Boot) -> None:
        """Only watch the boot, and start the jobs when it has mounted."""
        self.wait(boot.number, "systemctl is-active sysinit.target")
        self._panic_seconds[boot.number] = int(self.run(boot.number, "cat /proc/sys/kernel/panic").check())
        limit = f"root tbf rate {PATH_MEGABITS}mbit burst 256k limit 8m"
        for path in range(1, self.plan.paths + 1):
            self.run(boot.number, f"tc qdisc replace dev eth{path} {limit}").check()
        self.begin(boot.number, "journalctl --follow --no-tail --output short-precise", "journal")
        # Quick rounds look like panics, and an operator who knows better does not wait for half an hour.
        waive = f"""grep -qs '"held_in": "[^"]' {NOTES} && ocfs2_ctl waive crash_loop {POINT}"""
        mounted = f"until grep -q ' {POINT} ' /proc/mounts; do {waive}; sleep 2; done"
        self.run(boot.number, mounted, 3 * PATIENCE).check()
        self.run(boot.number, f"grep -x Y {safe_writes.WORKING}").check()
        boot.jobs = self.workload.begin(boot.guest) if self.works else []

    def mount_volumes(self, number: int) -> None:
        """After an unmount by the operator, who repeats a mount that another node's failure has broken."""
        self.wait(number, self.volumes.mount())

    def _reboot_what_resets(self) -> None:
        while not self._ends.wait(0.5):
            with self._power:
                for boot in self._ended_by_themselves():
                    try:
                        self._reboot(boot)
                    except Exception as failure:  # noqa: BLE001 (the series' own thread raises it)
                        self._failures.append(failure)

    def _ended_by_themselves(self) -> list[Boot]:
        latest = (self.node(number) for number in self.members)
        return [it for it in latest if not (it.lives or it.unplugged or it.shut_down or it in self._standing)]

    def _reboot(self, old: Boot) -> None:
        """User-Mode Linux exits in a panic, so the lab has to do what the kernel would do next."""
        if "Kernel panic" in old.guest.machine.serial.read_text(errors="replace"):
            if not (seconds := self._panic_seconds.get(old.number, 0)):
                self._standing.append(old)
                return
            time.sleep(max(seconds, 0))
        (new,) = self.boot_up([old.number], harmed=old.harmed)
        self._by_themselves.append(new)
        self.in_background(new, self.join)

    def _await_reboots(self) -> None:
        """Wait until the nodes that have ended by themselves have booted again.

        Raises:
            AssertionError: one of them never will.
        """

        def are_done() -> bool:
            with self._power:
                return not self._ended_by_themselves()

        self.until("the nodes that have reset boot again", are_done)
        if self._failures:
            raise self._failures.pop()
        standing = [boot for boot in self._standing if not boot.unplugged]
        for boot in standing:
            boot.unplugged = True  # whoever goes on after this error is the operator who resets it
        assert not standing, f"n{standing[0].number} stands still in its panic"

    def revive(self) -> list[Boot]:
        """Switch on the nodes whose power was cut."""
        self._await_reboots()
        with self._power:
            latest = (self.node(number) for number in self.members)
            boots = self.boot_up([it.number for it in latest if not it.lives and (it.unplugged or it.shut_down)])
        return self._join_in_background(boots)

    def heal(self) -> None:
        """A node that has reset first meets the fault again, and has the time to do harm."""
        self._await_reboots()
        boots, self._by_themselves = self._by_themselves, []
        for boot in boots:
            self.until(
                f"n{boot.number} has started its daemons",
                lambda it=boot: time.sleep(1) or not it.lives or self.lines(it.number, OCFS2, "ready"),
            )
        time.sleep(2 * self.plan.detection if boots else 0)
        super().heal()

    # Administration.

    def stop(self, number: int, daemon: str, signal: str = "KILL") -> None:
        script = f"pid=$(systemctl show -P MainPID {daemon}); [ $pid != 0 ] && kill -{signal} $pid"
        self.run(number, f"{script} && while [ -e /proc/$pid ]; do sleep 0.2; done").check()

    def start(self, number: int, daemon: str) -> None:
        """Its unit does that."""
        self.wait(number, f"systemctl is-active {daemon}")

    def restart_corosync(self, number: int) -> None:
        self.run(number, "systemctl restart corosync").check()

    def shut_down(self, boot: Boot) -> None:
        self.end_jobs(boot)
        boot.shut_down = True
        ask_systemd(boot.guest, "poweroff")
        self.until(f"n{boot.number} is off", lambda: not boot.lives)

    def close(self) -> None:
        self._ends.set()
        with self._power:
            super().close()
