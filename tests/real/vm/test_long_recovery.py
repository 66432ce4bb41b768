"""Status tells long work from a hang: a lock recovery and its last step, a journal replay, and orphans."""

import json
import shlex
import sys

from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.lab.many_files import Roomy, create_command, keep_open_command, walk_command
from tests.real.vm.lab.rig import Rig
from tests.support.stock_guests import typed

TREE = "/mnt/0/many"
MOUNT = "sh -c 'mount -t ocfs2 /dev/vda /mnt/0; echo $?'"


def with_files(boot, nodes, files):
    """A cluster whose last node has yet to mount, and whose first has the locks of these files."""
    cluster = boot(Rig(nodes=nodes, megabytes=600, init=Roomy()))
    for node in range(1, nodes):
        cluster.mount(node).check()
    cluster.run(1, create_command(TREE, files), 900).check()
    return cluster


def delay(cluster, node, milliseconds):
    """With slow packets, a few locks cost as much time as millions."""
    queue = f"netem delay {milliseconds}ms limit 100000"
    cluster.run(node, f"modprobe sch_netem; tc qdisc replace dev eth0 root {queue}").check()


def findings(cluster, node):
    document = json.loads(cluster.run(node, "sleep 1; ours ocfs2_ctl status --json").out)
    return {finding["code"]: finding for finding in document["findings"]}


def shown(cluster, node, code):
    return cluster.until(f"status on n{node} shows {code}", lambda: findings(cluster, node).get(code))


def test_a_recovery_without_progress_is_stuck(boot):
    cluster = with_files(boot, 2, 20_000)
    delay(cluster, 2, 150)
    cluster.begin(2, MOUNT, "mount")
    shown(cluster, 1, "recovery_running")
    cluster.run(2, "echo 0 | tee /sys/kernel/dlm/*/control").check()
    shown(cluster, 1, "recovery_stuck")
    assert "fence now n2" in typed(cluster, 1, "ours ocfs2_ctl status", fails=True)
    cluster.each(cluster.power_off, cluster.on)


def test_long_work_is_named_and_neither_a_node_nor_corosync_is_blamed(boot):
    cluster = with_files(boot, 3, 40_000)
    delay(cluster, 3, 200)
    mount, longest = cluster.begin(3, MOUNT, "mount"), 0.0
    while not mount.read_text():
        for node in cluster.on:
            found = findings(cluster, node)
            assert "recovery_stuck" not in found
            longest = max(longest, found.get("recovery_running", {}).get("seconds", 0.0))
    assert mount.read_text() == "0\n"
    assert longest > 60, "a recovery that hangs would not have been reported yet either"
    cluster.run(3, f"tc qdisc del dev eth0 root; {walk_command(TREE)}", 900).check()

    cluster.run(1, keep_open_command(TREE), 900).check()
    cluster.power_off(3)
    for node in cluster.on:
        step = shown(cluster, node, "recovery_last_step")
        assert (step["verdict"], step["summary"]) == ("CHANGING", "lock recovery is in its last step on n1")
        assert "unmount nothing and do not restart corosync" in typed(
            cluster, node, "ours ocfs2_ctl ok-to-stop", fails=True
        )
    cluster.until("the step has lasted", lambda: shown(cluster, 2, "recovery_last_step")["seconds"] > 20)
    cluster.stop(1, OCFS2, "USR1")
    cluster.start(1, OCFS2, anew=True)
    for node in cluster.on:
        assert shown(cluster, node, "recovery_last_step")["seconds"] > 20

    cluster.begin(2, "umount /mnt/0", "umount")
    assert shown(cluster, 1, "kernel_call_hung")["head"].startswith("STOP of vol0")
    status = typed(cluster, 1, "ours ocfs2_ctl status", fails=True)
    assert status.startswith("FROZEN")
    assert "[recovery_last_step]" in status.splitlines()[0]
    assert "membership_hung" not in status
    cluster.each(cluster.power_off, cluster.on)


ORPHANS = """
import os, resource, signal
resource.setrlimit(resource.RLIMIT_NOFILE, (5000, 5000))
for number in range(4000):
    os.open(name := f"/mnt/0/{number}", os.O_CREAT | os.O_WRONLY)
    os.unlink(name)
os.system("sync -f /mnt/0; echo held")
signal.pause()
"""
WATCH = "from libo2cb.kernel.unmounts import advancing_unmounts as look; assert look() or look()"


def test_an_unmount_behind_a_failed_nodes_orphans_is_progress(boot):
    cluster = boot(Rig(nodes=2, packages=("dmsetup", "libdevmapper1.02.1")))
    for node, milliseconds in ((1, 40), (2, 0)):
        table = f"0 {256 * 2048} delay /dev/vda 0 {milliseconds} /dev/vda 0 0"
        cluster.run(node, f"modprobe dm-delay; dmsetup create slow --table '{table}'; dmsetup mknodes").check()
        cluster.run(node, "mount -t ocfs2 /dev/mapper/slow /mnt/0").check()
    holder = cluster.begin(2, shlex.join((sys.executable, "-ISc", ORPHANS)), "holder")
    cluster.until("n2 holds the files", lambda: holder.exists() and "held" in holder.read_text())
    cluster.power_off(2)
    cluster.replayed(2)
    cluster.until("n1 has noticed the end", lambda: cluster.lines(1, OCFS2, "journal_replayed"))
    cluster.begin(1, "umount /mnt/0", "umount")
    cluster.until("the unmount has lasted over a minute", lambda: shown(cluster, 1, "replay_running")["seconds"] > 70)
    assert "mount_stuck" not in findings(cluster, 1)
    typed(cluster, 1, shlex.join((sys.executable, "-c", WATCH)))
    cluster.power_off(1)
