"""A classic O2CB cluster, started by Debian's /etc/init.d/o2cb, with our daemons and a shared volume group on top.

/dev/vda is the control volume, /dev/vdb holds the volume group, and /dev/vdc is a second global heartbeat region.
GFS2 is mounted on /mnt/1, and classic OCFS2 on /mnt/2. Node n1 is O2CB's node 0.
"""

import os
import re
import subprocess
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Final

from tests.real.vm.corosync import NAME, O2CB, OCFS2
from tests.real.vm.guest import GuestDied
from tests.real.vm.lab import VmLab
from tests.real.vm.stock import Rig, StockCluster, stock
from tests.real.vm.test_users import LVMLOCKD, PACKAGES

DEAD_THRESHOLD: Final = 8
"""Beats of two seconds. O2CB's default is 31, and its minimum 7."""
CONTROL: Final = "/mnt/0"
GFS2_VOLUME: Final = 1
OCFS2_VOLUME: Final = 2
STEP_SECONDS: Final = 150
_SERVICE_DEFAULTS: Final = f"""O2CB_ENABLED=true
O2CB_BOOTCLUSTER={NAME}
O2CB_HEARTBEAT_THRESHOLD={DEAD_THRESHOLD}
O2CB_IDLE_TIMEOUT_MS=8000
"""
_CONFIGURATION: Final = f"""engine = {{ kind = "o2cb", volume = "{CONTROL}" }}
kernel.driver = "dlm"
log.format = "json"
"""
MKFS_GFS2: Final = f"mkfs.gfs2 -O -q -p lock_dlm -t {NAME}:web -j 3 -J 8 -r 32"


class O2cbCluster(StockCluster):
    """The cluster. Each command is printed with its duration.

    Args:
        heartbeat: "local" or "global".
    """

    def __init__(self, heartbeat: str, lab: VmLab, rig: Rig) -> None:
        super().__init__(lab, rig)
        self.heartbeat = heartbeat
        self._began = time.monotonic()
        self._mkfs = f"mkfs.ocfs2 -q -b 4096 -C 4096 -N 3 -J size=8M --cluster-stack=o2cb --cluster-name={NAME}"
        if heartbeat == "global":
            self._mkfs += " --global-heartbeat"
        self._regions = self.disks[::2] if heartbeat == "global" else []
        for disk in self._regions or self.disks[:1]:
            command = (*self._mkfs.split(), "-F", "-U", disk.uuid, disk.image)
            subprocess.run(command, check=True, stdin=subprocess.DEVNULL, capture_output=True)

    def say(self, text: str) -> None:
        print(f"{time.monotonic() - self._began:6.1f} {text.rstrip()}", flush=True)

    def do(self, node: int, command: str, *, check: bool = True) -> str:
        """Run commands, all of which must succeed."""
        done = self.run(node, f"set -e; {command}" if check else command, STEP_SECONDS)
        self.say(f"n{node}# {' '.join(command.split())[:110]} ({done.code}, {done.seconds:.1f} s)\n{done.out}")
        return done.worked() if check else done.out

    def status(self, node: int) -> str:
        return self.run(node, "ours ocfs2_ctl status").out

    def show_status(self) -> None:
        for node in self.on:
            with suppress(GuestDied):
                self.say(f"status of n{node}, at a load of {os.getloadavg()[0]:.0f}:\n{self.status(node)}")

    def until(self, what, found, deadline=STEP_SECONDS):
        return super().until(what, found, deadline)

    # O2CB and the daemons.

    def enter(self, *numbers: int) -> None:
        self.each(self._start_o2cb, numbers)
        self.each(self._start, numbers)
        self.say(f"the daemons of {numbers} are ready")

    def _start_o2cb(self, node: int) -> None:
        stanzas = [f"cluster:\nname = {NAME}\nheartbeat_mode = {self.heartbeat}\nnode_count = {len(self.members)}"]
        stanzas += [
            f"node:\nname = n{n}\ncluster = {NAME}\nnumber = {n - 1}\nip_address = 10.9.0.{n}\nip_port = 7777"
            for n in self.members
        ]
        stanzas += [f"heartbeat:\ncluster = {NAME}\nregion = {disk.uuid}" for disk in self._regions]
        self._put(node, "/etc/ocfs2/cluster.conf", "".join(each.replace("\n", "\n\t") + "\n\n" for each in stanzas))
        self._put(node, "/etc/default/o2cb", _SERVICE_DEFAULTS)
        # The service leaves o2hbmonitor running, which must not keep the command's output open.
        start = "/etc/init.d/o2cb start >/out/o2cb.said 2>&1 </dev/null || cat /out/o2cb.said"
        self.do(node, f"mkdir -p /run/lock; {start}; mount -t ocfs2 -o noatime /dev/vda {CONTROL}; modprobe gfs2")

    def configure(self, number: int) -> None:
        self._put(number, "/etc/ocfs2/controld.toml", _CONFIGURATION)

    def stop_daemons(self, node: int, signal: str) -> None:
        for daemon in (OCFS2, O2CB):
            self.stop(node, daemon, signal)

    def start_daemons(self, node: int) -> None:
        for daemon in (O2CB, OCFS2):
            self.start(node, daemon)

    def life(self, node: int) -> str:
        """Its present boot, as the daemons log it."""
        return f"{node}/{self._lives[node][:8]}"

    def hang_heartbeat_disk(self, node: int) -> None:
        """Throttle the control volume's disk to a byte a second. The node's other disks keep working."""
        limits = dict.fromkeys(("bps_rd", "bps_wr", "iops", "iops_rd", "iops_wr"), 0)
        self.guests[node].machine.ask("block_set_io_throttle", {"device": "disk0", "bps": 1, **limits})

    def await_fence(self, target: int) -> str:
        """Wait until a node that has just failed is reported fenced, and fail if it still runs then; the times."""
        life, others, began = self.life(target), [node for node in self.on if node != target], time.monotonic()

        def fenced() -> bool:
            return any(self.lines(node, OCFS2, "life_fenced", life=life) for node in others)

        self.until(f"n{target} is off", lambda: fenced() or target not in self.on)
        assert target not in self.on, f"n{target} is reported fenced while it runs"
        off = time.monotonic() - began
        self.until(f"n{target} is fenced", fenced)
        assert self.on == others
        return f"off after {off:.0f} s, fenced after {time.monotonic() - began:.0f} s"

    def shut_down(self, node: int) -> None:
        """Take everything down in the order of the units, and verify that nothing stays pinned."""
        self.do(node, "umount /mnt/1 /mnt/2; vgchange -an vg; vgchange --lock-stop")
        self.do(node, "lvmlockctl --stop-lockspaces --wait 1; while ls /sys/kernel/dlm | grep -q .; do sleep 0.5; done")
        self.stop_daemons(node, "USR1")
        self.do(node, f"umount {CONTROL}; /etc/init.d/o2cb offline; test ! -e /sys/kernel/config/cluster/{NAME}")
        self.power_off(node)

    # The volumes.

    def make_volumes(self) -> None:
        """Create the volume group and both filesystems, and mount them on all nodes."""
        first, *others = self.on
        self.each(lambda node: self.do(node, LVMLOCKD), self.on)
        self.do(first, "vgcreate --shared vg /dev/vdb; for lv in web vm; do lvcreate -asy -L 160M -n $lv vg; done")
        self.do(first, f"{MKFS_GFS2} /dev/vg/web; {self._mkfs} /dev/vg/vm")
        self.each(self._activate, others)
        self._mount(self.on)

    def restore_volumes(self, *numbers: int) -> None:
        """Mount them on nodes that have booted."""
        self.each(lambda node: self.do(node, LVMLOCKD), numbers)
        self.each(self._activate, numbers)
        self._mount(numbers)

    def _activate(self, node: int) -> None:
        self.do(node, "vgchange --lock-start vg; vgchange -asy vg")

    def _mount(self, numbers: Iterable[int]) -> None:
        # Never statfs_quantum=0: with it, df has hit a BUG in gfs2_statfs of Linux 6.1.
        mount = "mount -t ocfs2 /dev/vg/vm /mnt/2 & mount -t gfs2 -o statfs_quantum=2 /dev/vg/web /mnt/1; wait $!"
        self.each(lambda node: self.do(node, mount), numbers)

    def check_volumes(self) -> bool:
        """Unmount both filesystems, run fsck, and mount them on one node again; whether GFS2 was clean too."""
        first = self.on[0]
        self.each(lambda node: self.do(node, "umount /mnt/1 /mnt/2"), self.on)
        report = self.do(first, "fsck.ocfs2 -fn /dev/vg/vm | grep -v '^ '")
        assert "All passes succeeded" in report
        assert not re.search(r"\[[A-Z_]+\]", report)
        report = self.do(first, "fsck.gfs2 -n /dev/vg/web; echo exit $?", check=False)
        self._mount([first])
        return report.split()[-1] == "0"


@contextmanager
def o2cb_cluster(nodes: int, heartbeat: str) -> Iterator[O2cbCluster]:
    """A cluster whose daemons are ready. Only the control volume is mounted."""
    rig = Rig(nodes=nodes, volumes=0, blank=3, megabytes=600, packages=PACKAGES)
    with stock(rig, partial(O2cbCluster, heartbeat)) as cluster:
        assert isinstance(cluster, O2cbCluster)
        try:
            yield cluster
        except AssertionError:
            cluster.show_status()
            raise
