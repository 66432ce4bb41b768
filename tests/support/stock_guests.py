"""Commands and helpers for clusters of guests on the stock kernel."""

import functools
import os
import shlex
import subprocess
from uuid import uuid4

from tests.real.vm.lab import cache
from tests.real.vm.lab.corosync import NAME
from tests.real.vm.lab.stock import THEIRS, StockCluster

NFT = ("nftables", "libnftables1", "libnftnl11", "libjansson4", "libedit2")
CONNECTIONS = "ss -Htn state established '( sport = 7777 or dport = 7777 )' | awk '{print $3, $4}' | sort"


def mount_small(cluster, megabytes, block=4096, more=""):
    """Make a filesystem on the first part of the disk, and mount it."""
    disk = cluster.disks[0]
    for size in (0, cluster.rig.megabytes << 20):
        os.truncate(disk.image, size)
    stack = f"--cluster-stack={cluster.rig.label} --cluster-name={NAME}"
    options = f"-F -q -N 2 -J size=8M -b {block} -U {disk.uuid} {stack} {more}"
    command = ("mkfs.ocfs2", *options.split(), disk.image, str((megabytes << 20) // block))
    subprocess.run(command, check=True, stdin=subprocess.DEVNULL, capture_output=True)
    cluster.each(lambda node: cluster.run(node, "blockdev --flushbufs /dev/vda").check(), cluster.on)
    cluster.mount_all()


@functools.cache
def program(name, *packages):
    """The command for a Debian program in the host's cache, which is faster than installing it in a guest."""
    root = cache.unpacked(*packages)
    path = next(root.glob(f"**/sbin/{name}"))
    return f"LD_LIBRARY_PATH={root}/usr/lib/x86_64-linux-gnu:{root}/lib/x86_64-linux-gnu {path}"


PACKAGES = (
    *("lvm2", "lvm2-lockd", "libsanlock-client1", "libaio1", "libedit2", "gfs2-utils"),
    *("libdevmapper1.02.1", "libdevmapper-event1.02.1", *THEIRS),
)
LVMLOCKD = """
    modprobe -a dm_mod gfs2; mkdir -p /run/lvm /run/lock/lvm
    # All but use_lvmlockd is for a machine without udevd and dmeventd.
    echo 'global { use_lvmlockd = 1 } devices { obtain_device_list_from_udev = 0 }
          activation { udev_sync = 0 udev_rules = 0 monitoring = 0 }' >/etc/lvm/lvm.conf
    lvmlockd --adopt 1
    until lvmlockctl --info; do sleep 0.5; done
"""
WRITER = """
    for ((i = 0; ; i++)); do
        [ -e /run/$2.enough ] && break
        echo $i | dd of=$1/$2.$i conv=fsync status=none || exit
        echo $i; sleep 3
    done
    echo enough
"""


def despite_the_hold(mount: str) -> str:
    """A command that repeats a mount of GFS2 while it is refused after a replay, and fails at any other error."""
    again = """grep -E 'temporarily unavailable|timed out' <<<"$said" || { echo "$said"; exit 1; }"""
    return f"(until said=$({mount} 2>&1); do {again}; sleep 5; done)"


def typed(cluster: StockCluster, node: int, command: str, *, fails: bool = False) -> str:
    done = cluster.run(node, f"set -e; {command}")
    print(f"n{node}# {command.strip()}    ({done.code}, {done.seconds:.1f} s)\n{done.out}", end="", flush=True)
    assert done.code is not None
    assert bool(done.code) == fails, done.out
    return done.out


def everywhere(cluster: StockCluster, command: str) -> list[str]:
    return cluster.each(lambda node: typed(cluster, node, command), cluster.on)


class SlowWriter:
    """Writes and syncs a new file every three seconds, and ends at its first error."""

    def __init__(self, cluster: StockCluster, node: int, point: str = "/mnt/0") -> None:
        self.cluster, self.node, self.point, self.name = cluster, node, point, uuid4().hex[:8]
        self.output_file = cluster.begin(
            node, shlex.join(("bash", "-c", WRITER, "writer", point, self.name)), self.name
        )
        cluster.until("the writer has started", self.output_file.exists)

    def files(self) -> list[str]:
        words = self.output_file.read_text().removesuffix("enough\n").split()
        assert all(map(str.isdigit, words)), self.output_file.read_text()
        return words

    def goes_on(self) -> None:
        before = len(self.files())
        self.cluster.until(f"n{self.node} writes", lambda: len(self.files()) > before + 1)

    def end(self) -> None:
        self.cluster.run(self.node, f"touch /run/{self.name}.enough").check()
        self.cluster.until("the writer ends", lambda: self.files() and "enough" in self.output_file.read_text())

    def is_whole_on(self, node: int) -> None:
        files = self.files()
        assert self.cluster.run(node, f"cat {self.point}/{self.name}.{{0..{files[-1]}}}").check().split() == files
