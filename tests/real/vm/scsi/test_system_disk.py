"""The daemons depend neither on swap nor on the system disk, which may be slow, or lie on the array that has failed."""

import re
import subprocess
import sys
import sysconfig
import time
from dataclasses import replace
from pathlib import Path

import pytest

from protocol.array_outage import RESET_SECONDS
from tests.real.vm.lab import uml
from tests.real.vm.lab.corosync import O2CB, OCFS2
from tests.real.vm.lab.machine import SOURCE
from tests.real.vm.lab.stock import stock
from tests.real.vm.scsi.lab import Storage
from tests.real.vm.scsi.lio import Lio

pytestmark = pytest.mark.apart
PID = '$(cut -d" " -f1 /run/ocfs2/{}.pid)'
RECLAIM = "mkdir -p /run/groups; mount -t cgroup2 none /run/groups; echo 1G >/run/groups/memory.reclaim || true"
MODULES = """
import importlib, pkgutil, sys, ocfs2_controld
for module in pkgutil.walk_packages(ocfs2_controld.__path__, "ocfs2_controld."):
    importlib.import_module(module.name)
for module in list(sys.modules.values()):
    print(*filter(None, (getattr(module, "__file__", ""), getattr(module, "__cached__", ""))), sep="\\n")
"""
HOG = """
import mmap
memory = mmap.mmap(-1, 190 << 20, mmap.MAP_PRIVATE)
while True:
    for page in range(0, len(memory), 4096):
        memory[page] = 1
"""
LOCKS = """
import fcntl, sys, time
file = open("/mnt/0/locks", "w")
for count in range(1, 20_001):
    fcntl.lockf(file, fcntl.LOCK_EX, 1, 2 * count)
    if count in (2000, 20_000):
        print(count, *(line.split()[1] for line in open(sys.argv[1]) if line.startswith("VmRSS")), flush=True)
"""


def kilobytes(cluster, number, daemon, field):
    return int(cluster.run(number, f"grep {field}: /proc/{PID.format(daemon)}/status").check().split()[1])


def move_the_root_to_the_array(cluster, device):
    """Start ocfs2_controld anew in a root on this LUN, which has all its files and the programs that it runs."""
    listed = subprocess.run((sys.executable, "-c", MODULES), cwd=SOURCE, capture_output=True, text=True, check=True)
    files = {*filter(None, listed.stdout.splitlines()), sys.executable, f"{sys.prefix}/pyvenv.cfg", "/etc/ld.so.cache"}
    files.update(str(SOURCE / package) for package in ("libo2cb", "ocfs2_controld", "protocol"))
    files.update(f"{sysconfig.get_path('stdlib')}/{folder}" for folder in ("encodings", "lib-dynload"))
    (cluster.guests[1].out / "files").write_text("\n".join(name for name in files if Path(name).exists()))
    script = f"""
        set -e; mkfs.ext4 -q -E nodiscard {device}; mkdir /san; mount {device} /san; cd /san
        mkdir -p usr/bin usr/sbin usr/lib usr/lib64 proc sys dev run out tmp mnt/0 var/lib/ocfs2-controld
        ln -s usr/bin usr/sbin usr/lib usr/lib64 .
        programs=$(which sh env sg_persist sg_raw corosync-cmapctl)
        {{
          cat /out/files; echo; echo "$programs"; ls -d /etc/ocfs2 /etc/corosync
          ldd $programs | grep -o '/[^ ]*\\.so[^ ]*'
          grep -o '/.*\\.so.*' /proc/{PID.format(OCFS2)}/maps | sed 's/\\(\\.so\\.[0-9]*\\)\\..*/\\1/'
        }} | sort -u | tar -chP --hard-dereference --ignore-failed-read -T - | tar -x --keep-directory-symlink
        for directory in proc sys dev run out; do mount --rbind /$directory $directory; done
        sync
    """
    cluster.run(1, script, 900).check()
    cluster.stop(1, OCFS2, "USR1")
    cluster.begin(1, f"chroot /san env PYTHONPATH={SOURCE} {sys.executable} -m {OCFS2}", "on_the_array")
    log = cluster.guests[1].out / "on_the_array.output"
    cluster.until(
        "it has started", lambda: log.exists() and re.search('"event":"(ready|exiting)"|Error', log.read_text())
    )
    assert '"event":"ready"' in log.read_text(), log.read_text()
    return log


@pytest.mark.parametrize("swaps", [False, True], ids=["without swap", "with swap"])
def test_a_node_whose_root_is_on_the_array_resets_when_that_is_gone(swaps):
    rig = Storage(setup_options="--cache-is-volatile").rig(1, 1, 0)
    with stock(replace(rig, blank=2, suite=uml.FASTEST, parks=False)) as cluster:
        volume, root, swap = (disk.device for disk in cluster.disks)
        log = move_the_root_to_the_array(cluster, root)
        cluster.run(1, f"mount -t ocfs2 {volume} /san/mnt/0 && echo kept >/san/mnt/0/file && sync").check()
        has_helper = f"pgrep -P {PID.format(OCFS2)} -f probe_helper"
        cluster.wait(1, has_helper)
        if swaps:
            cluster.run(1, f"mkswap {swap} && swapon {swap}").check()
        cluster.run(1, RECLAIM).check()
        assert kilobytes(cluster, 1, OCFS2, "VmSwap") == 0
        # The daemon then starts its helper again, from a disk that does not answer. No command can be sent by then.
        out = cluster.guests[1].out
        script = f"helper=$({has_helper}); : >/out/armed; until [ -e /out/cut ]; do sleep 0.2; done\n"
        (out / "kill.sh").write_text(script + "echo 3 >/proc/sys/vm/drop_caches; kill $helper && : >/out/killed")
        cluster.begin(1, "sh /out/kill.sh", "kill")
        cluster.until("the script waits", (out / "armed").exists)
        cluster.target.cut([1])
        lost_at = time.monotonic()
        (out / "cut").touch()
        cluster.until("it resets", lambda: not cluster.on, 4 * RESET_SECONDS)
        print(f"It has reset after {time.monotonic() - lost_at:.0f} s")
        assert (out / "killed").exists()
        assert "has no path left" in next(line for line in log.read_text().splitlines() if '"put_out"' in line)


def test_a_node_that_swaps_holds_up_no_other_and_is_not_fenced():
    """It is the one that fences. Its swap takes 20 ms for a read, like a busy hard disk.

    Its programs also fill the swap, and start again when the OOM killer has ended one.
    """
    rig = Storage().rig(3, 1, 0)
    rig = replace(rig, blank=1, suite=uml.FASTEST, packages=Lio.packages, timeouts="", why_patient="")
    with stock(rig) as cluster:
        for number in cluster.on:
            cluster.wait(number, "ours ocfs2_ctl status | grep -q 'PREEMPT and login'")
            cluster.mount(number).check()
        disk = cluster.disks[1].device
        slow = f'dmsetup create swap --noudevsync --table "0 $(blockdev --getsz {disk}) delay {disk} 0 20 {disk} 0 0"'
        cluster.run(1, f"modprobe dm_delay; {slow}; dmsetup mknodes; mkswap /dev/mapper/swap").check()

        def remount():
            began = time.monotonic()
            cluster.umount(3).check()
            cluster.mount(3).check()
            return time.monotonic() - began

        def pages_swapped_in():
            return int(cluster.run(1, "grep pswpin /proc/vmstat").check().split()[1])

        at_rest = remount()
        (cluster.guests[1].out / "hog.py").write_text(HOG)
        cluster.run(1, f"swapon /dev/mapper/swap; {RECLAIM}").check()
        for number in (1, 2):
            cluster.begin(1, f"sh -c 'while true; do {sys.executable} /out/hog.py; done'", f"hog{number}")
        cluster.wait(1, "awk '$1 == \"pswpin\" { exit $2 < 10000 }' /proc/vmstat")
        swapping = remount()
        before = pages_swapped_in()
        cluster.run(3, "echo kept >/mnt/0/file; sync /mnt/0/file /mnt/0").check()
        cluster.power_off(3)
        died_at = time.monotonic()
        assert cluster.run(2, "echo on >>/mnt/0/file; cat /mnt/0/file", 300).check() == "kept\non\n"
        recovery = time.monotonic() - died_at
        print(f"An unmount and a mount: {at_rest:.1f} s at rest, and {swapping:.1f} s. The recovery: {recovery:.1f} s")
        assert pages_swapped_in() > before
        assert "its session has ended" in cluster.lines(1, OCFS2, "fence_answered")[-1]["output"]
        assert [kilobytes(cluster, 1, daemon, "VmSwap") for daemon in (O2CB, OCFS2)] == [0, 0]
        assert not cluster.lines(1, OCFS2, "put_out")
        cluster.power_off_unchecked(1)  # the OOM killer logs a call trace


def test_the_locked_memory_grows_no_faster_than_the_posix_locks():
    with stock(replace(Storage().rig(1, 1, 0), suite=uml.FASTEST)) as cluster:
        cluster.mount_all()
        at_rest = {daemon: kilobytes(cluster, 1, daemon, "VmRSS") for daemon in (O2CB, OCFS2)}
        (cluster.guests[1].out / "locks.py").write_text(LOCKS)
        said = cluster.run(1, f"{sys.executable} /out/locks.py /proc/{PID.format(OCFS2)}/status", 1800).check()
        grown = {int(line.split()[0]): int(line.split()[1]) - at_rest[OCFS2] for line in said.splitlines()}
        print(f"Kilobytes at rest: {at_rest}. More, by the number of locks: {grown}")
        assert grown[20_000] < 15 * max(grown[2000], 1024)  # Python takes its memory by the megabyte
        assert kilobytes(cluster, 1, OCFS2, "VmLck") >= kilobytes(cluster, 1, OCFS2, "VmRSS") - 100
