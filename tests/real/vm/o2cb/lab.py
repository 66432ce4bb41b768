"""A classic O2CB cluster, started by Debian's /etc/init.d/o2cb, with our daemons and a shared volume group on top.

The first shared disk is the control volume, the second holds the volume group, and the third is another global
heartbeat region. GFS2 is mounted on /mnt/1, and classic OCFS2 on /mnt/2.

These guests have no systemd, so the lab starts and stops everything. systemd.py has the same cluster with systemd.
"""

import os
import re
import subprocess
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from itertools import permutations, product
from pathlib import Path
from typing import Final

from tests.real.fence.agents import agent, device
from tests.real.vm.lab.corosync import NAME, O2CB, OCFS2
from tests.real.vm.lab.gfs2 import mkfs_gfs2
from tests.real.vm.lab.guest import GuestDied
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import Rig, StockCluster, stock
from tests.support.stock_guests import LVMLOCKD, PACKAGES, despite_the_hold

CONTROL: Final = "/mnt/0"
GFS2_VOLUME: Final = 1
OCFS2_VOLUME: Final = 2
_CONFIGURATION: Final = f"""engine = {{ kind = "o2cb", volume = "{CONTROL}" }}
kernel.driver = "dlm"
kernel.safe_writes = false
log.format = "json"
"""
MKFS_GFS2: Final = f"{mkfs_gfs2('web', journals=3)} -r 32"
GFS2_OPTIONS: Final = "statfs_quantum=2"
"""Never 0: with it, df has hit a BUG in gfs2_statfs of Linux 6.1."""


class O2cbCluster(StockCluster):
    """The cluster. Each command is printed with its duration.

    Args:
        heartbeat: "local" or "global".
    """

    tools = "ours "
    """What to put before the name of one of our programs."""
    networks = ("10.9.0.",)
    packages = PACKAGES
    dead_threshold = 8
    """In heartbeats of two seconds. O2CB's default is 31, and its minimum 7."""
    idle_timeout_ms = 8000
    step_seconds = 150
    control_device = "/dev/vda"
    block_bytes = 4096
    """Of the control volume."""

    def __init__(self, heartbeat: str, lab: VmLab, rig: Rig) -> None:
        self._has_agents = False
        super().__init__(lab, rig)
        self.heartbeat = heartbeat
        self._began = time.monotonic()
        self._mkfs = f"mkfs.ocfs2 -q -C 4096 -N 3 -J size=8M --cluster-stack=o2cb --cluster-name={NAME}"
        if heartbeat == "global":
            self._mkfs += " --global-heartbeat"
        self._regions = self.disks[::2] if heartbeat == "global" else []
        for disk in self._regions or self.disks[:1]:
            command = (*self._mkfs.split(), "-F", "-b", str(self.block_bytes), "-U", disk.uuid, disk.image)
            subprocess.run(command, check=True, stdin=subprocess.DEVNULL, capture_output=True)

    def log(self, text: str) -> None:
        print(f"{time.monotonic() - self._began:6.1f} {text.rstrip()}", flush=True)

    def do(self, node: int, command: str, *, check: bool = True) -> str:
        """Run commands, all of which must succeed."""
        done = self.run(node, f"set -e; {command}" if check else command, self.step_seconds)
        self.log(f"n{node}# {' '.join(command.split())[:110]} ({done.code}, {done.seconds:.1f} s)\n{done.out}")
        return done.check() if check else done.out

    def status(self, node: int) -> str:
        return self.run(node, f"{self.tools}ocfs2_ctl status").out

    def has_logged(self, node: int, event: str, life: str) -> bool:
        """Whether a node's ocfs2_controld has logged this about a boot of another."""
        return bool(self.lines(node, OCFS2, event, life=life))

    def show_status(self) -> None:
        for node in self.on:
            with suppress(GuestDied):
                self.log(f"status of n{node}, at a load of {os.getloadavg()[0]:.0f}:\n{self.status(node)}")

    def until(self, what, found, deadline=None):
        return super().until(what, found, deadline or self.step_seconds)

    # O2CB and the daemons.

    def enter(self, *numbers: int) -> None:
        self.each(self._start_o2cb, numbers)
        self.each(self._start, numbers)
        self.log(f"the daemons of {numbers} are ready")

    def _o2cb_files(self) -> dict[str, str]:
        stanzas = [f"cluster:\nname = {NAME}\nheartbeat_mode = {self.heartbeat}\nnode_count = {len(self.members)}"]
        stanzas += [
            f"node:\nname = n{n}\ncluster = {NAME}\nnumber = {member.number - 1}\nip_port = 7777\n"
            f"ip_address = {member.addresses[0]}"
            for n, member in self.members.items()
        ]
        stanzas += [f"heartbeat:\ncluster = {NAME}\nregion = {disk.uuid}" for disk in self._regions]
        text = "".join(each.replace("\n", "\n\t") + "\n\n" for each in stanzas)
        defaults = f"O2CB_ENABLED=true\nO2CB_BOOTCLUSTER={NAME}\nO2CB_HEARTBEAT_THRESHOLD={self.dead_threshold}\n"
        defaults += f"O2CB_IDLE_TIMEOUT_MS={self.idle_timeout_ms}\n"
        return {"/etc/ocfs2/cluster.conf": text, "/etc/default/o2cb": defaults}

    def _start_o2cb(self, node: int) -> None:
        for path, text in self._o2cb_files().items():
            self._put(node, path, text)
        # The service leaves o2hbmonitor running, which must not keep the command's output open.
        start = "/etc/init.d/o2cb start >/out/o2cb.output 2>&1 </dev/null || cat /out/o2cb.output"
        self.do(
            node,
            f"mkdir -p /run/lock; {start}; mount -t ocfs2 -o noatime {self.control_device} {CONTROL}; modprobe gfs2",
        )

    def configure(self, number: int) -> None:
        fencing = self._wire_plugs(number) if self._has_agents else ""
        self._put(number, "/etc/ocfs2/controld.toml", _CONFIGURATION + fencing)

    def stop_daemons(self, node: int, signal: str) -> None:
        for daemon in (OCFS2, O2CB):
            self.stop(node, daemon, signal)

    def start_daemons(self, node: int) -> None:
        for daemon in (O2CB, OCFS2):
            self.start(node, daemon)

    def replace_daemons(self) -> None:
        """On all nodes at about the same time."""
        self.each(lambda node: self.stop_daemons(node, "USR1"), self.on)
        self.each(self.start_daemons, self.on)

    def life(self, node: int) -> str:
        """Its present boot, as the daemons log it."""
        return f"{self.members[node].number}/{self._lives[node][:8]}"

    def hang_heartbeat_disk(self, node: int) -> None:
        """Throttle the control volume's disk to a byte a second. The node's other disks keep working."""
        limits = dict.fromkeys(("bps_rd", "bps_wr", "iops", "iops_rd", "iops_wr"), 0)
        self.guests[node].machine.ask("block_set_io_throttle", {"device": "disk0", "bps": 1, **limits})

    def await_fence(self, target: int) -> str:
        """Wait until a node that has just failed is reported fenced, and fail if it still runs then; the times."""
        life, others, began = self.life(target), [node for node in self.on if node != target], time.monotonic()

        def fenced() -> bool:
            return any(self.has_logged(node, "life_fenced", life) for node in others)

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

    # Fence agents. Each node has a file for the plug of each node, which fence_dummy reads and writes.

    def use_agents(self) -> None:
        """Fence with Debian's fence_dummy from now on."""
        self._has_agents = True
        self.each(self.configure, self.on)
        self.replace_daemons()

    def _plug(self, node: int, target: int) -> Path:
        return self.guests[node].out / f"plug{target}"

    def boot(self, *numbers: int) -> None:
        for node, target in product(self.on, numbers):
            self._plug(node, target).write_text("on")
        super().boot(*numbers)

    def _wire_plugs(self, node: int) -> str:
        """Give a node its agent and plugs, and return its [fencing] table."""
        agent("fence_dummy", self.guests[node].out)
        for target in self.on:
            self._plug(node, target).write_text("on")
        # The host needs a moment to see that a plug is off.
        devices = (device(f"n{n}", "/out/fence_dummy", status_file=f"/out/plug{n}", power_wait=1) for n in self.members)
        return '[fencing]\nkind = "agents"\n' + "".join(devices)

    def _serve(self) -> None:
        while not self._ends.wait(0.05):
            for node, target in permutations(self.on if self._has_agents else (), 2):
                with suppress(FileNotFoundError):
                    if self._plug(node, target).read_text() == "off":
                        self.power_off(target)

    # The volumes.

    def make_volumes(self) -> None:
        """Create the volume group and both filesystems, and mount them on all nodes."""
        first, *others = self.on
        self.each(self._start_lvmlockd, self.on)
        self.do(first, f"vgcreate --shared vg {self.disks[1].device}")
        self.do(first, "for lv in web vm; do lvcreate -asy -L 160M -n $lv vg; done")
        self.do(first, f"{MKFS_GFS2} /dev/vg/web; {self._mkfs} -b 4096 /dev/vg/vm")
        self.each(self._activate, others)
        self._mount(self.on)

    def restore_volumes(self, *numbers: int) -> None:
        """Mount them on nodes that have booted."""
        self.each(self._start_lvmlockd, numbers)
        self.each(self._activate, numbers)
        self._mount(numbers)

    def _start_lvmlockd(self, node: int) -> None:
        self.do(node, LVMLOCKD)

    def _activate(self, node: int) -> None:
        self.do(node, "until vgchange --lock-start vg && vgchange -asy vg; do sleep 1; done")

    def _mount(self, numbers: Iterable[int]) -> None:
        gfs2 = despite_the_hold(f"mount -t gfs2 -o {GFS2_OPTIONS} /dev/vg/web /mnt/1")
        mount = f"mount -t ocfs2 /dev/vg/vm /mnt/2 & {gfs2}; wait $!"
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


class PlainCluster(O2cbCluster):
    """With O2CB's default time-outs, and without the programs for LVM and GFS2."""

    packages, dead_threshold, idle_timeout_ms, step_seconds = (), 31, 30_000, 300


@contextmanager
def o2cb_cluster(
    nodes: int, heartbeat: str, kind: type[O2cbCluster] = O2cbCluster, first: int = 0
) -> Iterator[O2cbCluster]:
    """A cluster whose daemons are ready. Only the control volume is mounted. n1 is O2CB's node `first`."""
    rig = emulated(
        "the engine reads debugfs",
        nodes=nodes,
        volumes=0,
        blank=3,
        megabytes=600,
        packages=kind.packages,
        networks=kind.networks,
        first_id=first + 1,
    )
    with stock(rig, partial(kind, heartbeat)) as cluster:
        assert isinstance(cluster, O2cbCluster)
        try:
            yield cluster
        except AssertionError:
            cluster.show_status()
            raise
