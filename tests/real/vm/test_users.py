"""Debian's other users of the DLM on our daemons: LVM, GFS2, fsck.ocfs2, tunefs.ocfs2, dlm_tool, dlm_controld.

All tests share two guests, and each leaves them running with nothing mounted. With -s what is typed is shown.
"""

import re
import sys
from collections.abc import Iterator
from dataclasses import replace

import pytest

from tests.real.vm.lab import heap
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.corosync import NAME, O2CB, OCFS2
from tests.real.vm.lab.gfs2 import mkfs_gfs2
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import StockCluster, stock
from tests.support.stock_guests import LVMLOCKD, PACKAGES, SlowWriter, despite_the_hold, everywhere, typed

pytestmark = [pytest.mark.slow, pytest.mark.apart]

GROW = "ours ocfs2_grow"


@pytest.fixture(scope="module")
def cluster() -> Iterator[StockCluster]:
    rig = emulated(
        "the heap checks", blank=2, megabytes=600, packages=PACKAGES, timeouts="grace = 600\njoin_delay = 0\njoin = 120"
    )
    try:
        with stock(replace(rig, kernel_options=heap.SLUB_DEBUG)) as cluster:
            yield cluster
            heap.validate(cluster)
    except Unavailable as why:
        pytest.skip(str(why))


def sizes(cluster: StockCluster, node: int) -> tuple[int, ...]:
    """MiB of the logical volume vm and of its filesystem."""
    output = cluster.run(node, "blockdev --getsize64 /dev/my-vg/vm; df -B1 --output=size /mnt/1").check()
    return tuple(int(word) >> 20 for word in output.split() if word.isdigit())


MKFS = f"""
    mkfs.ocfs2 -q -b 4096 -C 4096 -N 2 -J size=8M --cluster-stack=cman --cluster-name={NAME} /dev/my-vg/vm
    {mkfs_gfs2("web", journals=2)} -r 32 /dev/my-vg/web
"""
ACTIVATE = "vgchange --lock-start my-vg; lvchange -asy my-vg/vm my-vg/web"
MOUNT = "mount -t ocfs2 /dev/my-vg/vm /mnt/1; " + despite_the_hold("mount -t gfs2 /dev/my-vg/web /mnt/2")


def test_ocfs2_and_gfs2_on_shared_lvm_grow_under_writers_and_survive_a_death(cluster):
    everywhere(cluster, LVMLOCKD)
    typed(cluster, 1, "vgcreate --shared my-vg /dev/vdb; for lv in vm web; do lvcreate -an -L 120M -n $lv my-vg; done")
    everywhere(cluster, ACTIVATE)
    typed(cluster, 1, MKFS)
    for node in (1, 2):
        typed(cluster, node, MOUNT)
    assert typed(cluster, 2, "dlm_tool ls").count("members       1 2") == 4
    status = typed(cluster, 2, "ours ocfs2_hb_ctl -I")
    assert all(re.search(row, status) for row in (r"lvm_my-vg +LVM", r"web +GFS2"))
    ones, twos = ([SlowWriter(cluster, node, point) for point in ("/mnt/1", "/mnt/2")] for node in (1, 2))
    both_grow(cluster)
    for writer in twos:
        writer.goes_on()
    n2_dies_with_the_groups_lock(cluster)
    for one, two in zip(ones, twos, strict=True):
        one.goes_on()
        one.end()
        two.is_whole_on(1)

    # A node that has it active and not mounted is refreshed too.
    cluster.power_on(2)
    typed(cluster, 2, LVMLOCKD + ACTIVATE)
    typed(cluster, 1, f"{GROW} -l +10 /dev/my-vg/vm")
    typed(cluster, 2, MOUNT)
    assert sizes(cluster, 2) == (240, 240)
    for writer in ones:
        writer.is_whole_on(2)
    nothing_grows_unless_all_refresh(cluster)

    everywhere(cluster, "umount /mnt/1 /mnt/2")
    checked = typed(cluster, 1, "fsck.ocfs2 -fn /dev/my-vg/vm; fsck.gfs2 -n /dev/my-vg/web")
    assert not re.search(r"\[[A-Z_]+\]", checked)
    everywhere(cluster, "vgchange -an my-vg; vgchange --lock-stop; lvmlockctl --stop-lockspaces --wait 1")
    everywhere(cluster, "while dlm_tool ls | grep name; do sleep 1; done")


def both_grow(cluster: StockCluster) -> None:
    assert "up to date on n1, n2" in typed(cluster, 1, f"{GROW} -L +80M /mnt/1")
    assert sizes(cluster, 1) == sizes(cluster, 2) == (200, 200)
    typed(cluster, 1, f"{GROW} -L +120M /mnt/2")
    typed(cluster, 2, "for big in /mnt/{1,2}/big; do fallocate -l 130M $big; echo end >>$big; sync $big; done")


def n2_dies_with_the_groups_lock(cluster: StockCluster) -> None:
    # lvremove holds it while it waits for the answer to its question.
    typed(cluster, 2, "lvcreate -L 4M -n spare my-vg")
    cluster.begin(2, "sh -c 'sleep 9999 | lvremove my-vg/spare'", "lvremove")
    typed(cluster, 2, "until lvmlockctl --info | grep 'LK VG ex'; do sleep 1; done")
    typed(cluster, 1, "vgchange --config global/lvmlockd_lock_retries=0 --addtag mine my-vg", fails=True)
    cluster.power_off(2)
    cluster.replayed(2)
    typed(cluster, 1, "until dmesg | grep 'jid=1: Replayed'; do sleep 1; done")
    typed(cluster, 1, "vgchange --addtag mine my-vg; lvremove -y my-vg/spare; vgck my-vg")


def nothing_grows_unless_all_refresh(cluster: StockCluster) -> None:
    typed(cluster, 2, """echo 'devices { global_filter = ["r|.*|"] }' >/etc/lvm/lvmlocal.conf""")
    assert "n2 cannot refresh it: lvchange" in typed(cluster, 1, f"{GROW} -L +40M /mnt/1", fails=True)
    typed(cluster, 2, "rm /etc/lvm/lvmlocal.conf")
    cluster.stop(2, OCFS2)
    assert "start ocfs2_controld there" in typed(cluster, 1, f"{GROW} -L +40M /mnt/1", fails=True)
    cluster.start(2, OCFS2)
    assert "Insufficient free space" in typed(cluster, 1, f"{GROW} -L +1G /mnt/1", fails=True)
    assert sizes(cluster, 1) == (240, 240)

    # Extended by hand on one node, and finished on the other. A second time does no harm.
    typed(cluster, 1, "lvextend -L +40M my-vg/vm")
    assert sizes(cluster, 2) == (240, 240)
    typed(cluster, 2, f"{GROW} my-vg/vm; {GROW} my-vg/vm")
    assert sizes(cluster, 1) == sizes(cluster, 2) == (280, 280)


@pytest.mark.parametrize("label", ["pcmk", "cman"])
def test_offline_tools_are_refused_beside_a_live_mount(cluster, label):
    cluster.format(0, label)
    everywhere(cluster, "blockdev --flushbufs /dev/vda")
    fs = cluster.disks[0].uuid
    cluster.mount_all()
    writer = SlowWriter(cluster, 1)
    assert "Resource len" in typed(cluster, 1, f"dlm_tool lockdebug {fs} | head")
    hold = "import fcntl, os; f = open('/mnt/0/db', 'w'); fcntl.lockf(f, fcntl.LOCK_EX, 10, 5)"
    listed = typed(cluster, 2, f"""{sys.executable} -S -c "{hold}; os.system('dlm_tool plocks {fs}')" """)
    assert "WR 5-14 nodeid 2 pid" in listed
    assert "is not a logical volume" in typed(cluster, 2, f"{GROW} /mnt/0", fails=True)
    cluster.umount(2).check()
    for node, command in (
        (2, "fsck.ocfs2 -fy"),
        (2, "tunefs.ocfs2 -N 5"),
        (2, "tunefs.ocfs2 -L x"),
        (1, "fsck.ocfs2 -fy"),
        # With pcmk it does not ask the daemon, and would damage the kernel's heap: see test_heap.py.
        *([(1, "tunefs.ocfs2 -L x")] if label == "cman" else []),
    ):
        typed(cluster, node, f"{command} /dev/vda", fails=True)
        writer.goes_on()
    for node in (2, 1):
        typed(cluster, node, "tunefs.ocfs2 -Q '%V\\n' /dev/vda")
        assert "Pass 1" in typed(cluster, node, "echo y | fsck.ocfs2 -fn /dev/vda || true")
    cluster.mount(2).check()
    writer.end()
    writer.is_whole_on(2)
    cluster.umount_all()
    typed(cluster, 2, "fsck.ocfs2 -fy /dev/vda; tunefs.ocfs2 -N 5 /dev/vda")
    cluster.fsck()


THEIRS_ENDED = "while pgrep -x -r R,S,D dlm_controld >/dev/null; do sleep 0.5; done"


def test_migration_from_dlm_controld_never_has_two_lock_managers(cluster):
    cluster.format(0, "pcmk")
    cluster.fenced.clear()
    cluster.hand_over("dlm_controld")
    stop_theirs = f"umount /mnt/0; pkill -x dlm_controld; {THEIRS_ENDED}"
    cluster.mount_all()
    theirs = typed(cluster, 1, "dlm_tool ls; dlm_tool status")
    two = SlowWriter(cluster, 2)
    cluster.rig = replace(cluster.rig, control="ours")
    typed(cluster, 1, stop_theirs)
    cluster._start(1)
    assert "dlm_controld runs on n2" in typed(cluster, 1, "ours mount.ocfs2 /dev/vda /mnt/0", fails=True)
    typed(cluster, 1, "mount -t ocfs2 /dev/vda /mnt/0", fails=True)
    assert "dlm_controld runs on n2" in typed(cluster, 1, "ours ocfs2_hb_ctl -I | head -3")
    assert "node 1 X" in typed(cluster, 2, "dlm_tool status")
    two.goes_on()
    two.end()
    typed(cluster, 2, stop_theirs)
    cluster.begin(1, "sh -c 'until ours mount.ocfs2 /dev/vda /mnt/0; do sleep 1; done'", "mount")
    cluster.until(
        "the mount waits for n2", lambda: "n2: dlm_controld has exited" in str(cluster.lines(1, OCFS2, "waiting"))
    )
    cluster._start(2)
    cluster.mount_all(2)
    typed(cluster, 1, "until mountpoint -q /mnt/0; do sleep 1; done")
    two.is_whole_on(1)
    same = re.compile(r"^(?:name|id|members) .*|^node \d M", re.MULTILINE)
    assert same.findall(typed(cluster, 1, "dlm_tool ls; dlm_tool status")) == same.findall(theirs)

    # Started beside ours, and beside what they have left while they are away.
    one = SlowWriter(cluster, 1)
    tree = "find /sys/kernel/config/dlm -type d -printf '%i %p\\n' | sort"
    before = cluster.run(1, tree).check()
    typed(cluster, 1, "dlm_controld --foreground", fails=True)
    cluster.stop(1, O2CB)
    typed(cluster, 1, "dlm_controld --foreground", fails=True)
    assert cluster.run(1, tree).check() == before
    cluster.start(1, O2CB)
    one.goes_on()

    # Started in place of ours on another node.
    typed(cluster, 2, f"umount /mnt/0; ours stop {OCFS2} USR1; ours stop {O2CB} USR1")
    assert "incompatible daemon protocol" in typed(cluster, 2, "dlm_controld -D 2>&1 | tail -20")
    typed(cluster, 2, "mount -t ocfs2 /dev/vda /mnt/0", fails=True)
    one.goes_on()

    # Started there while no daemon of ours could refuse it.
    cluster.cut([1], [2])
    cluster.formed(2)
    cluster.rig = replace(cluster.rig, control="dlm_controld")
    cluster._start(2)
    cluster.heal()
    typed(cluster, 2, THEIRS_ENDED)
    assert "evicted" in cluster.lines(1, OCFS2, "rival")[-1]["cause"]
    one.goes_on()
    one.end()
    cluster.umount_all()
    cluster.fsck()
    assert not cluster.fenced
    cluster.rig = replace(cluster.rig, control="ours")
    cluster.enter(2)
