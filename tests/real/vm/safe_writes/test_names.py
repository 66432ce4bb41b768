"""Two nodes change the same names while their programs are inside the folders.

In QEMU each node has two processors and the real kprobes. `-k uml`, `-k 6.12-qemu` and the like choose a kernel.
NAMES_SEED repeats the calls of a run, though not their timing. With it, GFS2 is also tried where it can hang.
"""

import os
import re
import secrets
from contextlib import suppress
from pathlib import Path

import pytest

from tests.failures.volumes import DAMAGED, Volume
from tests.real.vm.images.failover import Failover, entries
from tests.real.vm.images.image import SECONDS
from tests.real.vm.lab import cache, safe_writes, uml
from tests.real.vm.lab.gfs2 import mkfs_gfs2
from tests.real.vm.lab.guest import GuestDied
from tests.real.vm.lab.kernel import version_of
from tests.real.vm.lab.rig import Rig, emulated
from tests.real.vm.lab.stock import stock

pytestmark = pytest.mark.apart

KERNELS = {"6.12-uml": uml.STABLE, "newest-uml": uml.FASTEST, "6.1-qemu": "", "6.12-qemu": "trixie"}
GFS2 = Volume("gfs2", "/dev/vdb", "/mnt/gfs2", ("noatime",))
POINTS = {"ocfs2": "/mnt/0", "gfs2": GFS2.point}
PROGRAMS, ROUNDS, STEPS = 3, 3, 300
"""Each round has that many programs on each node."""
LOST_RACE = re.compile(r"ocfs2_\w+:\d+ ERROR: status = -(1|2|5|13|17|39)$")
"""OCFS2 logs the ordinary errors of its calls too, such as ENOTEMPTY. Renaming a folder that has left gives EIO."""
UNTIL_ALL_REST = """switches() { for pid in $(pgrep -x names); do grep ^voluntary /proc/$pid/status; done; }
    until [ "$(switches)" = "$(sleep 5; switches)" ]; do :; done"""
both_filesystems = pytest.mark.parametrize("fstype", POINTS)


@pytest.fixture(scope="module", params=KERNELS)
def cluster(request):
    fields = {"blank": 1, "packages": ("gfs2-utils",), "suite": KERNELS[request.param]}
    why = "kprobes and two processors"
    rig = Rig(**fields) if "uml" in request.param else emulated(why, token=60_000, processors=2, **fields)
    safe_writes.module(rig.kind, rig.suite)
    with stock(rig, Failover) as made:
        made.shell(f"{mkfs_gfs2('names', journals=2)} -K -r 32 {GFS2.device}")
        made.mount_all()
        for node in (1, 2):
            made.run(node, f"modprobe gfs2; {GFS2.mount}", SECONDS).check()
        safe_writes.load(made, 1, 2)
        yield made


def program():
    return cache.program(Path(__file__).with_name("names.c"))


def stay_in(cluster, node, folder):
    cluster.run(node, f"cd {folder} && {{ sleep infinity &>/dev/null & }}").check()


def leave_all(cluster):
    for node in (1, 2):
        cluster.run(node, "pkill -x 'names|sleep'; while pgrep -x -r R,S,D 'names|sleep'; do sleep 0.1; done").check()


@both_filesystems
@pytest.mark.parametrize("place", ["done/job", "inbox/renamed"])
def test_a_node_follows_a_folder_that_it_is_in(cluster, fstype, place):
    """In another parent, the old lock of its name crashes OCFS2. In the same one, it hides the next change."""
    top = f"{POINTS[fstype]}/{place.replace('/', '-')}"
    cluster.shell(f"mkdir -p {top}/inbox/job {top}/done; touch {top}/inbox/job/file")
    stay_in(cluster, 2, f"{top}/inbox/job")
    old = "inbox/job"
    for new in (place, "inbox/job", place, "last"):
        cluster.shell(f"cd {top}; mv {old} {new}")
        assert cluster.run(2, f"cd {top}; test ! -e {old} && ls {new}").check() == "file\n"
        old = new
    leave_all(cluster)


def test_without_the_module_a_node_keeps_an_old_name_and_then_crashes():
    with stock(Rig(suite=uml.FASTEST)) as cluster:
        cluster.mount_all()
        cluster.run(1, "mkdir -p /mnt/0/inbox/first /mnt/0/done").check()
        stay_in(cluster, 2, "/mnt/0/inbox/first")
        cluster.run(1, "cd /mnt/0/inbox; mv first second").check()
        cluster.run(2, "ls /mnt/0/inbox/second").check()
        cluster.run(1, "mv /mnt/0/inbox/second /mnt/0/done").check()
        assert cluster.run(2, "test -e /mnt/0/inbox/second").code == 0, "the kernel may have been repaired"
        with pytest.raises(GuestDied):
            cluster.run(2, "ls /mnt/0/done/second")
        assert "ocfs2_dentry_attach_lock" in cluster.guests[2].machine.console_tail()
        cluster.power_off_unchecked(1, 2)


@pytest.mark.parametrize("with_module", [False, True])
def test_renames_crash_gfs2_on_linux_6_12_only_without_the_module(with_module):
    """That kernel can also deadlock here, which the module does not cure. So this ends once all programs rest."""
    with stock(Rig(volumes=0, blank=2, packages=("gfs2-utils",)), Failover) as cluster:
        cluster.shell(f"{mkfs_gfs2('names', journals=2)} -K -r 32 {GFS2.device}")
        for node in (1, 2):
            cluster.run(node, GFS2.mount, SECONDS).check()
        if with_module:
            safe_writes.load(cluster, 1, 2)
        machines = [cluster.guests[node].machine for node in (1, 2)]
        with suppress(GuestDied):
            for seed, node in enumerate((1, 2) * PROGRAMS):
                cluster.begin(node, f"{program()} change {GFS2.point} {seed} {5 * STEPS}", f"gfs2-{seed}")
            cluster.each(lambda node: cluster.run(node, UNTIL_ALL_REST, SECONDS).check(), (1, 2))
        has_crashed = any("gfs2_rename" in it.console_tail() for it in machines)
        cluster.power_off_unchecked(1, 2)
    assert has_crashed != with_module


@both_filesystems
def test_both_nodes_end_with_the_same_tree(cluster, fstype):
    if fstype == "gfs2" and version_of(cluster.shell("uname -r")) < (7, 2) and not os.environ.get("NAMES_SEED"):
        pytest.skip("a rename can deadlock on this kernel: see docs/internals/gfs2-faults.md")
    first_seed = int(os.environ.get("NAMES_SEED") or secrets.randbelow(1 << 20))
    print(f"NAMES_SEED={first_seed}")
    seeds, top = iter(range(first_seed, first_seed + 1000)), f"{POINTS[fstype]}/random"
    cluster.shell(f"mkdir {top}")
    for _ in range(ROUNDS):
        outputs = []
        for node in (1, 2) * PROGRAMS:
            seed = next(seeds)
            outputs.append(cluster.begin(node, f"{program()} change {top} {seed} {STEPS}", f"{fstype}-{seed}"))
        for output in outputs:
            cluster.await_lines(output, "DONE")
        succeeded = sum(int(count) for output in outputs for count in entries(output, "DONE"))
        print(f"{succeeded} of {len(outputs) * STEPS} calls have succeeded")
        assert succeeded > len(outputs) * STEPS / 10

        trees = [cluster.run(node, f"{program()} show {top}", SECONDS).check() for node in (1, 2)]
        assert trees[0].splitlines() == trees[1].splitlines()
        leave_all(cluster)
        cluster.check_kernel_log()


def test_both_volumes_unmount_and_are_whole(cluster):
    """A lock that is never freed would keep its inode busy."""
    leave_all(cluster)
    for node in (1, 2):
        cluster.run(node, f"umount {GFS2.point}", SECONDS).check()
    cluster.umount_all()
    for node in (1, 2):
        assert cluster.guests[node].messages("Busy inodes|still in use") == []
    checked = cluster.run(1, GFS2.fsck, SECONDS)
    assert GFS2.damage(checked.code, checked.out) != DAMAGED, checked.out
    # Recent kernels never free a file that another node has deleted: kernel_faults/test_ocfs2_orphans.py.
    if not any(cluster.guests[node].messages(r"Corrupt state \(nlink = 0") for node in (1, 2)):
        for node in (1, 2):
            assert [it for it in cluster.guests[node].messages("ERROR") if not LOST_RACE.search(it)] == []
        # If both nodes let a deleted folder go at once, it stays an orphan until OCFS2's next scan or mount.
        cluster.mount_all()
        cluster.umount_all()
        cluster.fsck(0)
