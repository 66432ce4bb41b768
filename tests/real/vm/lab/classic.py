"""Classic volumes: the shared disk, formatted for o2cb, and mounted by several guests with Debian's own mount.ocfs2.

The kernels heartbeat on that disk, and o2cb_controld creates the nodes from corosync's nodelist. The kernels' timeouts
are shortened on all nodes before the first mount, but no further than a busy host allows, because a kernel resets its
machine when they expire.
"""

import subprocess
from dataclasses import dataclass
from typing import Final

from tests.real.vm.lab.corosync import NAME, TREE, Cluster
from tests.real.vm.lab.guest import Done

DEVICE: Final = "/dev/vda"
POINT: Final = "/run/o2"
DEAD_THRESHOLD: Final = 11
"""In heartbeats of 2 s: a kernel that writes none for 20 s resets itself, and is dead for the others after 22 s."""
IDLE_MS: Final = 15000
"""Milliseconds of silence after which o2net drops a connection."""


@dataclass(frozen=True, slots=True)
class Classic:
    """The volume on the disk of a cluster's guests.

    Attributes:
        cluster: the guests.
    """

    cluster: Cluster

    def make(self, *options: str) -> None:
        """Empty the disk and format it, with these options of mkfs.ocfs2. It must be mounted nowhere."""
        self.cluster.lab.empty_disk()
        label = ("--cluster-stack=o2cb", f"--cluster-name={NAME}")
        make = ("mkfs.ocfs2", "-F", "-q", "-b", "4096", "-C", "4096", "-N", "4", "-J", "size=4M", *label, *options)
        done = subprocess.run(
            (*make, str(self.cluster.lab.disk)), check=False, capture_output=True, text=True, stdin=subprocess.DEVNULL
        )
        assert done.returncode == 0, done

    def shorten(self, number: int) -> None:
        """Set a kernel's timeouts. o2cb_controld has made the cluster, and nothing is mounted."""
        at = f"{TREE}/{NAME}"
        self.cluster.run(number, f"echo {DEAD_THRESHOLD} >{at}/heartbeat/dead_threshold").check()
        self.cluster.run(number, f"echo {IDLE_MS} >{at}/idle_timeout_ms").check()

    def mount(self, number: int) -> Done:
        """Mount it with Debian's mount.ocfs2, which first starts the disk heartbeat."""
        done = self.cluster.run(number, f"mkdir -p {POINT} && /sbin/mount.ocfs2 {DEVICE} {POINT}")
        done.check()
        print(f"n{number}: mount.ocfs2 took {done.seconds:.1f} s")
        return done

    def beat_globally(self, number: int) -> None:
        """Start the global heartbeat, as the manual describes."""
        self.cluster.run(number, f"o2cb add-cluster {NAME} && o2cb add-heartbeat {NAME} {DEVICE}").check()
        self.cluster.run(number, f"o2cb heartbeat-mode {NAME} global").check()
        self.cluster.run(number, f"echo global >{TREE}/{NAME}/heartbeat/mode").check()
        self.cluster.run(number, f"o2cb start-heartbeat {NAME}").check()

    def umount(self, number: int) -> Done:
        """Undo the mount. The call waits for the kernel's own ocfs2_hb_ctl, which ends the heartbeat."""
        done = self.cluster.run(number, f"umount -i {POINT}")
        done.check()
        print(f"n{number}: umount took {done.seconds:.1f} s")
        assert not self.regions(number), "umount(2) should have stopped the heartbeat"
        return done

    def regions(self, number: int) -> list[str]:
        """The heartbeat regions of a node's kernel."""
        return self.cluster.run(number, f"ls -d {TREE}/{NAME}/heartbeat/*/ 2>/dev/null || true").check().split()

    def trees(self, *numbers: int) -> list[dict[str, str]]:
        """The nodes in these nodes' kernels."""
        return self.cluster.each(self.cluster.tree, numbers)

    def beats(self, number: int) -> list[int]:
        """Whose heartbeat a kernel sees on the disk."""
        output = self.cluster.run(number, "cat /sys/kernel/debug/o2hb/livenodes").check()
        return [int(node) for node in output.split()]

    def write(self, number: int, name: str, text: str) -> None:
        """Write a file to the disk."""
        self.cluster.run(number, f"printf %s {text} >{POINT}/{name} && sync {POINT}/{name}").check()

    def read(self, number: int, name: str) -> str:
        """Read a file; this waits while the lock of a dead node is not recovered."""
        return self.cluster.run(number, f"cat {POINT}/{name}").check()

    def cut(self, *numbers: int) -> None:
        """Drop all traffic between these nodes. Their disk heartbeats continue."""
        for number in numbers:
            self.cluster.run(number, "modprobe sch_netem && tc qdisc add dev eth0 root netem loss 100%").check()

    def check(self) -> None:
        """Check that the unmounted volume is clean."""
        check = ("fsck.ocfs2", "-n", "-f", str(self.cluster.lab.disk))
        done = subprocess.run(check, check=False, capture_output=True, text=True, stdin=subprocess.DEVNULL)
        assert done.returncode == 0, done
        assert "All passes succeeded" in done.stdout, done.stdout
