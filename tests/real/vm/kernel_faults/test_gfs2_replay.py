"""A fault of the kernel: GFS2 does not wait for the write that marks a replayed journal as clean.

If the disk is slow to write, whoever reads that journal next still finds it dirty. Another node replays it again, over
newer data; the daemons keep such a node from mounting. The node that has replayed its own journal withdraws.
"""

import json
import shlex
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.failures.volumes import Volume
from tests.real.vm.images.setup import set_up_volume
from tests.real.vm.lab import cache
from tests.real.vm.lab.corosync import NAME, OCFS2
from tests.real.vm.lab.gfs2 import mkfs_gfs2
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.lab.uml import FASTEST, STABLE
from tests.real.vm.scsi.lab import Storage
from tests.releases import PREVIOUS
from tests.releases.records import remove_new_keys
from tests.simulation import older
from tests.support import replayed_files
from tests.support.stock_guests import despite_the_hold, typed
from tests.support.without_hold import source_without_hold

VOLUME = Volume("gfs2", "/dev/vda", "/mnt/0")
MOUNT = "mount -t gfs2 /dev/vda /mnt/0"
SLOW_WRITES = """
set -e; modprobe dm_delay
dmsetup create --noudevsync lun --table "0 $(blockdev --getsz /dev/vda) delay /dev/vda 0 0 /dev/vda 0 3000 /dev/vda 0 0"
dmsetup mknodes
"""
WITHDRAWN = "dmesg | grep -q 'consistency error - function = gfs2_make_fs_rw'"
MKFS = f"mkfs.gfs2 -O -q -K -t {NAME}:web -j 3"
MOUNT_LUN = "mount -t gfs2 /dev/sda /mnt/0"
FILES = "/mnt/0/files"
FLOOD = "for _ in {1..400}; do printf '<7>%0900d\\n' 0; done | dd of=/dev/kmsg bs=904 iflag=fullblock status=none"
"""More than the kernel's log holds."""


def on_an_array(nodes, **more):
    return stock(Rig(nodes, 0, 1, 250, suite=FASTEST, storage=Storage(), packages=("gfs2-utils",), **more))


def fill_the_last_journal(cluster):
    cluster.run(1, f"{MKFS} -J 32 /dev/sda").check()
    for node in cluster.on:
        cluster.run(node, MOUNT_LUN).check()
    cluster.run(cluster.on[-1], f"{replayed_files.create(FILES)} && {replayed_files.leave_in_journal(FILES)}").check()


def begin_appends(cluster, node, first="true"):
    script = f"{first} && {{ {replayed_files.append(FILES, node)}; }}; echo ended"
    return cluster.begin(node, shlex.join(("bash", "-c", script)), "appends")


def replays_and_losses(cluster, journal, *outputs):
    cluster.until("the appends have ended", lambda: all("ended" in each.read_text() for each in outputs))
    cluster.target.slow_down(0)
    synced = sum(each.read_text().count("synced") for each in outputs)
    assert synced == replayed_files.APPENDS * len(outputs)
    logs = [typed(cluster, node, f"dmesg | grep 'jid={journal}' || true") for node in cluster.on]
    cluster.each(lambda node: cluster.run(node, "umount /mnt/0").check(), cluster.on)
    kept = cluster.run(1, f"{MOUNT_LUN} && {replayed_files.read(FILES)}").check().count("new")
    return "".join(logs).count("Replaying journal"), synced - kept


@pytest.mark.long
def test_a_mount_is_held_back_after_a_replay_even_if_the_daemon_restarts():
    with stock(Rig(2, 0, 1, suite=FASTEST, packages=("gfs2-utils",), fencing='kind = "manual"')) as cluster:
        cluster.run(1, f"{MKFS} -J 8 /dev/vda && {MOUNT}").check()
        cluster.run(2, f"{MOUNT} && printf kept | dd of=/mnt/0/file conv=fsync").check()
        cluster.power_off(2)
        cluster.power_on(2)
        cluster.wait(1, "dmesg | grep 'Journal replayed'")
        cluster.stop(1, OCFS2)
        cluster.start(1, OCFS2)
        if cluster.run(2, MOUNT).code:  # on a very slow host the hold is over by now
            assert "try again" in typed(cluster, 2, "ours ocfs2_ctl status || true")
            cluster.run(2, despite_the_hold(MOUNT)).check()
        lines = typed(cluster, 1, "dmesg | grep -E 'Journal replayed|add member 2' | tail -n 2").splitlines()
        replayed, joined = (float(line[1:].partition("]")[0]) for line in lines)
        assert joined - replayed > 29
        assert cluster.run(2, "cat /mnt/0/file").check() == "kept"


def overflow_the_log(cluster, meanwhile="true"):
    """n1's daemon reads nothing until the log has been overwritten."""
    daemon = json.loads(cluster.run(1, "ours ocfs2_ctl status --json").out)["ocfs2"]["pid"]
    typed(cluster, 1, f"echo on >/proc/sys/kernel/printk_devkmsg; kill -STOP {daemon}; {meanwhile}; {FLOOD}")
    typed(cluster, 1, f"dmesg | grep -v 0000000000 || true; kill -CONT {daemon}")
    assert cluster.run(1, "dmesg | grep gfs2:").code


@pytest.mark.parametrize(
    "suite", [pytest.param(FASTEST, marks=pytest.mark.long), pytest.param(STABLE, marks=pytest.mark.apart)]
)
def test_a_gap_in_the_log_holds_a_mount_back_only_if_it_can_hide_a_replay(suite):
    packages = ("gfs2-utils", "dmsetup", "libdevmapper1.02.1")
    with stock(Rig(2, 0, 1, suite=suite, packages=packages)) as cluster:
        table = "0 $(blockdev --getsz /dev/vda) linear /dev/vda 0"
        typed(cluster, 1, f'modprobe dm_mod; dmsetup create --noudevsync lun --table "{table}"; dmsetup mknodes')
        typed(cluster, 1, f"{MKFS} -J 8 /dev/mapper/lun; mount -t gfs2 /dev/mapper/lun /mnt/0")
        cluster.wait(1, "ours ocfs2_ctl status")
        overflow_the_log(cluster)
        typed(cluster, 2, f"{MOUNT}; printf kept | dd of=/mnt/0/file conv=fsync")
        if suite == FASTEST:
            typed(cluster, 2, f"umount /mnt/0; {MOUNT}; printf kept | dd of=/mnt/0/file conv=fsync")

        typed(cluster, 1, "dmsetup suspend --nolockfs --noudevsync lun")  # so that the daemon never sees the replay
        cluster.power_off(2)
        cluster.power_on(2)
        cluster.wait(1, "dmesg | grep 'jid=1: Trying to acquire'")
        cluster.run(2, "modprobe gfs2").check()
        overflow_the_log(cluster, "dmsetup resume --noudevsync lun; cat /mnt/0/file; dmesg | grep 'Journal replayed'")
        typed(cluster, 2, MOUNT, fails=True)
        assert "n1 may still be writing" in typed(cluster, 2, "ours ocfs2_ctl status")


@pytest.mark.apart
@pytest.mark.parametrize(
    ("failed", "holds"), [((1, 2), True), ((2,), True), ((1, 2), False)], ids=["power_cut", "return", "without_hold"]
)
def test_a_journal_is_replayed_twice_only_without_the_hold(failed, holds):
    with on_an_array(2, fencing='kind = "manual"') as cluster:
        fill_the_last_journal(cluster)
        cluster.each(cluster.power_off, failed)
        cluster.target.slow_down(1500)
        cluster.power_on(*failed)
        if not holds:
            cluster.stop(1, OCFS2)
            cluster.run(1, f"ours replace {OCFS2} from {source_without_hold()}").check()
            cluster.wait(1, "ours ocfs2_ctl status")
        cluster.run(2, "modprobe gfs2").check()
        appends = begin_appends(cluster, 1, MOUNT_LUN if 1 in failed else "true")
        cluster.wait(1, "dmesg | grep 'first mounter'")
        typed(cluster, 2, despite_the_hold(MOUNT_LUN))
        replays, lost = replays_and_losses(cluster, 1, appends)
        assert (replays, bool(lost)) == ((1, False) if holds else (2, True))


@pytest.mark.apart
def test_two_survivors_replay_a_journal_once():
    with on_an_array(3) as cluster:
        fill_the_last_journal(cluster)
        cluster.power_off(3)
        cluster.target.slow_down(3000)
        assert replays_and_losses(cluster, 2, *(begin_appends(cluster, node) for node in cluster.on)) == (1, 0)


@pytest.mark.apart
def test_setup_volume_repeats_a_mount_that_was_held_back():
    """A mount helper makes the setup's first attempt wait until n1 has replayed its journal."""
    helper = r"""'#!/bin/sh\ntouch /run/asked; until [ -e /run/go ]; do sleep 0.5; done; exec mount -i -t gfs2 "$@"'"""
    rig = Rig(2, 0, 1, suite=FASTEST, packages=("gfs2-utils",), fencing='kind = "manual"')
    with ThreadPoolExecutor() as pool, stock(rig) as cluster:
        cluster.run(1, f"{MKFS} -J 8 /dev/vda && {MOUNT} && date | dd of=/mnt/0/file conv=fsync").check()
        cluster.power_off(1)
        cluster.power_on(1)
        typed(cluster, 2, f"printf {helper} | install /dev/fd/0 /sbin/mount.gfs2")
        setup = pool.submit(set_up_volume, cluster, 2, "/dev/vda", "/srv/web")
        cluster.until("the setup mounts", lambda: setup.done() or not cluster.run(2, "test -e /run/asked").code)
        typed(cluster, 1, MOUNT)
        typed(cluster, 2, "touch /run/go")
        assert "is repeated in" in setup.result()


@pytest.mark.apart
def test_a_node_of_the_last_release_is_held_back_too_and_shows_why():
    source = cache.entry(f"release-{PREVIOUS.commit}", lambda new: older.unpack(new, PREVIOUS.commit))
    with stock(Rig(2, 0, 1, suite=FASTEST, packages=("gfs2-utils",), fencing='kind = "manual"')) as cluster:
        cluster.stop(2, OCFS2, "USR1")
        cluster.run(2, remove_new_keys()).check()
        cluster.run(2, f"ours replace {OCFS2} from {source}").check()
        cluster.until("the older daemon is ready", lambda: cluster.ready(2, OCFS2))
        cluster.run(1, f"{MKFS} -J 8 /dev/vda && {MOUNT} && date | dd of=/mnt/0/file conv=fsync").check()
        cluster.power_off(1)
        cluster.power_on(1)
        typed(cluster, 1, MOUNT)
        typed(cluster, 2, MOUNT, fails=True)
        assert "s after this refusal" in typed(cluster, 2, "ours ocfs2_ctl status")
        typed(cluster, 2, f"{despite_the_hold(MOUNT)}; umount /mnt/0")
        assert "is clean" in typed(cluster, 1, "umount /mnt/0; ours ocfs2_ctl fsck --yes /dev/vda | tail -n 2")
        typed(cluster, 2, "ours ocfs2_ctl status")


@pytest.mark.apart
def test_a_spectator_that_waits_for_a_replay_keeps_nobody_out():
    with stock(Rig(2, 0, 1, packages=("gfs2-utils",))) as cluster:
        cluster.run(1, f"{MKFS} -J 8 /dev/vda").check()
        cluster.begin(1, f"{MOUNT} -o spectator", "mount")
        cluster.wait(1, "dmesg | grep 'Waiting for a non-spectator'")
        typed(cluster, 2, MOUNT)
        cluster.wait(1, "mountpoint /mnt/0")


@pytest.mark.apart
@pytest.mark.parametrize(("suite", "fails"), [("bookworm", True), (STABLE, True), (FASTEST, False)])
def test_the_first_mount_after_a_power_cut_withdraws_and_nothing_is_lost(suite, fails):
    packages = ("gfs2-utils", "dmsetup", "libdevmapper1.02.1")
    with stock(Rig(nodes=1, volumes=0, blank=1, suite=suite, packages=packages)) as cluster:
        cluster.run(1, f"{mkfs_gfs2('web', journals=1)} -K -r 32 /dev/vda").check()
        cluster.run(1, f"{MOUNT} && printf kept | dd of=/mnt/0/file conv=fsync").check()
        cluster.power_off(1)
        cluster.power_on(1)
        cluster.run(1, SLOW_WRITES).check()
        cluster.begin(1, "mount -t gfs2 /dev/mapper/lun /mnt/0", "mount")  # after a withdraw it hangs
        cluster.wait(1, f"{WITHDRAWN} || test -e /mnt/0/file")
        assert (cluster.run(1, WITHDRAWN).code == 0) == fails
        if fails:  # a journal with a gap gives the same message, so the daemons take the safe side
            cluster.wait(1, "ours ocfs2_ctl status | grep -q volume_damaged")
        cluster.power_off(1)
        cluster.power_on(1)
        assert cluster.run(1, f"{MOUNT} && cat /mnt/0/file && umount /mnt/0").check() == "kept"
        fsck = cluster.run(1, VOLUME.fsck)
        assert not VOLUME.damage(fsck.code, fsck.out), fsck.out
