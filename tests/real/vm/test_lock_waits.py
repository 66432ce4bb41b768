"""Status names who waits for a lock and who holds it. This needs QEMU, because User-Mode Linux has no debugfs."""

import json
import re
import shlex
import sys

import pytest

from tests.real.vm.lab.gfs2 import mkfs_gfs2
from tests.real.vm.lab.rig import emulated
from tests.support.stock_guests import LVMLOCKD, PACKAGES, everywhere, typed

pytestmark = pytest.mark.apart
STATUS = "ours ocfs2_ctl status"
POINTS = ("/mnt/0", "/mnt/web")
THROTTLE = """
    mountpoint -q /sys/fs/cgroup || mount -t cgroup2 none /sys/fs/cgroup; cd /sys/fs/cgroup
    echo +io >cgroup.subtree_control; mkdir -p job
    for disk in vda vdb; do echo "$(cat /sys/block/$disk/dev) wbps={}" >job/io.max; done
"""
JOB = "echo $$ >/sys/fs/cgroup/job/cgroup.procs; exec dd if=/dev/zero of={} bs=8M count=1 oflag=direct conv=notrunc"
POSIX = "import fcntl, sys, time; fcntl.lockf(file := open(sys.argv[1], 'a'), fcntl.LOCK_EX); time.sleep(9999)"
HOLES = """
import ctypes, os, sys
file, punch = os.open(f"{sys.argv[1]}/image", os.O_RDWR), ctypes.CDLL(None).fallocate
for number in range(200):
    assert not punch(file, 3, ctypes.c_long(number << 17), ctypes.c_long(1 << 16))
"""
READER = """
import os, pathlib, time
from libo2cb.ctl.status.lock_tables import Table, _Reader
while True:
    tables = [Table(it[:-4], 1, (2,)) for it in os.listdir("/sys/kernel/debug/dlm") if it.endswith("_all")]
    (reader := _Reader(pathlib.Path("/"), tables)).run(time.monotonic() + 9)
    if "" in reader.unread.values() and not os.path.exists("/run/read"):
        pathlib.Path("/run/read").touch()
"""
MANY_LOCKS = """
import ctypes, time
from libo2cb.kernel.dlm.user_lock import _load, _StatusBlock
libdlm, value = _load(), ctypes.create_string_buffer(64)
handle, block = libdlm.dlm_new_lockspace(b"many", 0o600, 0), _StatusBlock(value_block=ctypes.addressof(value))
for inode in range(200_000):
    assert not libdlm.dlm_ls_lock_wait(handle, 3, block, 8, b"M%022x00000000" % inode, 31, 0, None, None, None)
print("locked", flush=True)
time.sleep(9999)
"""


def with_both_filesystems(boot, **more):
    cluster = boot(emulated("debugfs", token=30_000, blank=2, packages=PACKAGES, **more))
    cluster.mount_all()
    typed(cluster, 1, f"{mkfs_gfs2('web', journals=3)} -r 32 /dev/vdb")
    for node in cluster.on:
        typed(cluster, node, "mkdir /mnt/web; mount -t gfs2 /dev/vdb /mnt/web")
    return cluster


def begin(cluster, node, command):
    cluster.begin(node, shlex.join(("sh", "-c", command)), "job")


def alarms(cluster, node):
    return [it for it in json.loads(cluster.run(node, f"{STATUS} --json").out)["findings"] if "lock" in it["code"]]


@pytest.mark.parametrize("suite", ["", "trixie"])
def test_the_waiter_the_holder_and_the_master_each_say_what_they_know(boot, suite):
    """n3 creates the files, and so becomes the master of their locks. n1 holds them, and n2 waits."""
    cluster = with_both_filesystems(boot, nodes=3, suite=suite)
    everywhere(cluster, LVMLOCKD)
    typed(cluster, 3, "vgcreate --shared vg /dev/vdc; lvcreate -l 1 -n old vg")
    typed(cluster, 1, f"vgchange --lock-start; {THROTTLE.format(5000)}")
    begin(cluster, 3, "sleep 9999 | lvremove vg/old")  # it waits at its question
    for point in POINTS:
        typed(cluster, 3, f"cd {point}; dd if=/dev/zero of=backup bs=8M count=1; touch flock posix deleted; sync")
        begin(cluster, 3, f"flock {point}/flock sleep 9999")
        begin(cluster, 1, shlex.join((sys.executable, "-Sc", POSIX, f"{point}/posix")) + f" <{point}/deleted")
    inodes = [int(typed(cluster, 1, f"stat -c %i {point}/backup")) for point in POINTS]
    for point in POINTS:
        begin(cluster, 1, JOB.format(f"{point}/backup"))
    cluster.wait(1, "[ $(for p in $(pidof dd); do grep -l -e _dio_ -e direct_IO /proc/$p/stack; done | wc -l) = 2 ]")
    cluster.wait(1, "[ $(grep -c 'POSIX.* f[de]:' /proc/locks) = 2 ]")
    for point in POINTS:
        typed(cluster, 2, f"rm {point}/deleted")  # n1 rightly keeps a lock of this open file
        begin(cluster, 2, f"flock {point}/flock true")
        begin(cluster, 2, shlex.join((sys.executable, "-Sc", POSIX, f"{point}/posix")))
    cluster.wait(2, "[ $(grep -ls dlm_posix_lock /proc/*/stack | wc -l) = 2 ]")  # tee will block their directory
    for point in POINTS:
        begin(cluster, 2, f"echo more | tee -a {point}/backup")

    cluster.until("both waits are long", lambda: len(alarms(cluster, 2)) == 2, 400)
    holder, waiter, master = (typed(cluster, node, f"{STATUS} --details", fails=True) for node in cluster.on)
    for inode in inodes:
        assert re.search(rf"tee \(pid \d+\) on n2 waits for the lock of inode {inode} .*\n.*only n3,", waiter)
        assert f"n2 waits for the lock of inode {inode}, held by n1" in master
        assert f"this node holds the lock of inode {inode}" in holder
    assert [screen.count("[lock_held]") for screen in (holder, waiter, master)] == [2, 0, 0]
    assert "more such wait" not in holder + waiter + master
    assert len(re.findall(r"(?m) flock .* n2 +n3$", master)) == 2
    assert len(re.findall(r"(?m) posix .*\(pid \d+\) on n2 +n1$", waiter)) == 2
    assert re.search(r"(?m)^the volume group +lvm_vg .* n3$", master)
    paths = [typed(cluster, 1, command) for command in re.findall("to find the file.*?: (.*)", waiter)]
    assert ["/backup" in path for path in paths] == [True, True]
    longest = typed(cluster, 2, "ours ocfs2_ctl metrics | grep ^ocfs2_lock_wait_seconds")
    assert sum(float(line.split()[-1]) > 60 for line in longest.splitlines()) == 2

    # The report starts five Pythons at once, and each needs several seconds of the one emulated processor.
    report = "tar -xOf $(ours ocfs2_ctl report --timeout 180) --wildcards '*/status.txt'"
    assert typed(cluster, 2, report).count("[lock_wait]") == 2

    typed(cluster, 1, THROTTLE.format("max"))
    for node in cluster.on:
        cluster.wait(node, f"{STATUS} --strict")
    assert typed(cluster, 2, re.search("lock too: (.*)", waiter)[1]) == "/mnt/web/backup\n"
    assert not cluster.fenced


@pytest.mark.parametrize("suite", ["", "trixie"])
def test_the_tables_can_be_read_during_mounts_unmounts_and_a_recovery(boot, suite):
    cluster = with_both_filesystems(boot, suite=suite, processors=2, kernel_options="slub_debug=P")
    cluster.begin(1, shlex.join(("taskset", "2", sys.executable, "-c", READER)), "reader")
    cluster.wait(1, "test -e /run/read")
    touch = "touch /mnt/{0,web}/{1..30}"
    typed(cluster, 2, touch)
    for _ in range(5):
        typed(cluster, 1, f"umount /mnt/0 /mnt/web; mount /dev/vda /mnt/0; mount /dev/vdb /mnt/web; {touch}")
    typed(cluster, 2, touch)
    cluster.power_off(2)
    typed(cluster, 1, f"{touch}; rm /run/read")
    cluster.wait(1, "test -e /run/read")
    cluster.check_kernel_log()


def test_an_fstrim_that_waits_for_another_raises_no_alarm(boot):
    """Each discard takes n1 a second. OCFS2 has a lock for the trim, and on GFS2 n2 waits for a resource group."""
    cluster = boot(emulated("debugfs", token=30_000, suite="trixie", blank=1, packages=PACKAGES))
    typed(cluster, 1, f"{mkfs_gfs2('web', journals=2)} -r 256 /dev/vdb")
    table = '--table "0 $(blockdev --getsz /dev/$disk) delay /dev/$disk 0 0 /dev/$disk 0 {}"'
    create = f"for disk in vda vdb; do dmsetup --noudevsync create $disk {table.format(0)}; done; dmsetup mknodes"
    mount = "mount -t ocfs2 /dev/mapper/vda /mnt/0; mkdir /mnt/web; mount -t gfs2 /dev/mapper/vdb /mnt/web"
    for node in cluster.on:
        typed(cluster, node, f"modprobe dm_delay; {create}; {mount}")
    for point in POINTS:
        typed(cluster, 1, f"fallocate -l 32M {point}/image; {shlex.join((sys.executable, '-Sc', HOLES, point))}")
    slow = f"dmsetup load $disk {table.format(1000)}; dmsetup resume --nolockfs --noudevsync $disk"
    typed(cluster, 1, f"sync; sleep 5; sync; for disk in vda vdb; do {slow}; done")
    for node in cluster.on:
        for point in POINTS:
            begin(cluster, node, f"fstrim {point}")
        cluster.wait(node, "[ $(grep -ls -e ocfs2_trim_fs -e gfs2_fitrim /proc/[0-9]*/stack | wc -l) = 2 ]")

    def long_waits():
        waits = json.loads(cluster.run(2, f"{STATUS} --json").out)["lock_waits"]
        return {it["subject"] for it in waits if it["seconds"] > 62}

    cluster.until("both waits are long", lambda: long_waits() == {"fstrim", "a resource group"}, 150)
    assert "LOCK OF" in everywhere(cluster, f"{STATUS} --strict --details")[1]
    longest = typed(cluster, 2, "ours ocfs2_ctl metrics | grep ^ocfs2_lock_wait_seconds")
    assert [float(line.split()[-1]) < 60 for line in longest.splitlines()] == [True, True]
    cluster.each(cluster.power_off, cluster.on)


def test_status_says_that_it_has_not_read_all_of_200_000_locks(boot):
    cluster = boot(emulated("debugfs", token=30_000, nodes=1, volumes=0, suite="trixie", packages=PACKAGES))
    typed(cluster, 1, f"{STATUS}; time {STATUS}")
    output = cluster.begin(1, shlex.join((sys.executable, "-c", MANY_LOCKS)), "locks")
    assert cluster.until("it has the locks", lambda: output.exists() and output.read_text(), 900) == "locked\n"
    for _ in range(3):
        assert "no time to read all locks" in typed(cluster, 1, f"time {STATUS}")
