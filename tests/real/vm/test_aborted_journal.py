"""A node whose journal is aborted can read, but keeps its locks for ever. With timeouts.stuck it is fenced."""

import sys
from dataclasses import replace

import pytest

from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.lab.rig import Rig
from tests.real.vm.lab.uml import FASTEST
from tests.real.vm.scsi.lab import Storage
from tests.support.stock_guests import typed

RIG = Rig(suite=FASTEST, timeouts="stuck = 30", packages=("dmsetup", "libdevmapper1.02.1"))
GOOD, NO_PATH, NO_WRITES = "linear {} 0", "error", "flakey {} 0 0 3600 1 error_writes"
MOUNT = "mount -t ocfs2 /dev/mapper/vol /mnt/0"
WRITE = "date >>/mnt/0/log; sync /mnt/0/log"
WRITE_OWN = "date >>/mnt/0/$HOSTNAME; sync /mnt/0/$HOSTNAME"


def table(cluster, target):
    disk = cluster.disks[0].device
    return f'--table "0 $(blockdev --getsz {disk}) {target.format(disk)}"'


def mount(cluster, *nodes, fails=False):
    for node in nodes or cluster.on:
        typed(cluster, node, f"modprobe dm_mod; dmsetup --noudevsync create vol {table(cluster, GOOD)}")
        typed(cluster, node, f"dmsetup mknodes; {MOUNT}; {WRITE_OWN}; {WRITE}", fails=fails)


def switch(cluster, node, target):
    typed(cluster, node, f"dmsetup load vol {table(cluster, target)}; dmsetup resume --nolockfs --noudevsync vol")


def abort(cluster, node, write):
    cluster.run(node, write)
    cluster.wait(node, "dmesg | grep 'Aborting journal'")


def n2_is_fenced_after_a_short_outage(cluster, seconds):
    switch(cluster, 2, NO_PATH)
    abort(cluster, 2, WRITE)
    switch(cluster, 2, GOOD)
    output = cluster.begin(1, f"sh -ec '{WRITE}; echo written'", "writer")
    cluster.wait(1, "ours ocfs2_ctl status | grep -A1 'its journal was aborted' | grep 'no repair brings'")
    cluster.until("n1 has the lock", lambda: "written" in output.read_text(), seconds + 120)
    assert cluster.lines(1, OCFS2, "fence_stuck", kind="disk")
    assert cluster.replays(2) == 1


@pytest.mark.parametrize(
    "stuck", [pytest.param(30, marks=pytest.mark.long), pytest.param(165, marks=pytest.mark.apart)]
)
def test_the_others_go_on_after_a_short_outage_of_one_node(boot, stuck):
    cluster = boot(replace(RIG, timeouts=f"stuck = {stuck}"))
    mount(cluster)
    n2_is_fenced_after_a_short_outage(cluster, stuck)
    assert cluster.on == [1]


@pytest.mark.apart
def test_a_node_refuses_mounts_after_its_second_fence_for_that(boot):
    cluster = boot(RIG)
    mount(cluster)
    for is_second in (False, True):
        switch(cluster, 2, NO_PATH)
        abort(cluster, 2, WRITE)
        switch(cluster, 2, GOOD)
        cluster.until("n2 is fenced", lambda: cluster.on == [1])
        typed(cluster, 1, WRITE)
        cluster.power_on(2)
        mount(cluster, 2, fails=is_second)
    assert "twice within an hour, because its journal" in typed(cluster, 2, "ours ocfs2_ctl status", fails=True)
    cluster.stop(2, OCFS2)
    cluster.start(2, OCFS2)
    typed(cluster, 2, f"{MOUNT}; {WRITE}")


@pytest.mark.apart
def test_neither_a_dead_path_nor_a_full_run_directory_prevents_that(boot):
    rig = Storage(paths=2).rig(2, 1, 0)
    cluster = boot(replace(rig, suite=FASTEST, timeouts=RIG.timeouts, packages=(*rig.packages, *RIG.packages)))
    mount(cluster)
    assert "is down" not in cluster.run(1, "ours ocfs2_ctl check").out
    typed(cluster, 1, "echo offline >/sys/block/sdb/device/state")
    assert "the path /dev/sdb to" in typed(cluster, 1, "ours ocfs2_ctl check", fails=True)
    typed(cluster, 1, "mount -o remount,size=16M /run; cat /dev/zero >/run/leak || true")
    n2_is_fenced_after_a_short_outage(cluster, 30)


@pytest.mark.apart
def test_an_array_that_refuses_all_writes_costs_one_node(boot):
    cluster = boot(replace(RIG, nodes=3))
    mount(cluster)
    for node in cluster.on:
        typed(cluster, node, f"modprobe dm_flakey; {WRITE_OWN}; sync")
    for node in cluster.on:
        switch(cluster, node, NO_WRITES)
    abort(cluster, 3, WRITE_OWN)
    cluster.until("n3 is fenced", lambda: cluster.on == [1, 2])
    cluster.wait(1, "ours ocfs2_ctl status | grep replay_failed")
    for node in cluster.on:
        assert is_replaying(cluster, node)
    for node in cluster.on:
        switch(cluster, node, GOOD)
    cluster.until("the journal is replayed", lambda: not any(is_replaying(cluster, node) for node in (1, 2)))
    assert cluster.on == [1, 2]


def is_replaying(cluster, node):
    """What the node would tell the others. While one says yes, no further aborted journal is a reason to fence."""
    code = "from ocfs2_controld.plugins.stuck.kernel import *; print(read_details(Sample()).replaying)"
    return typed(cluster, node, f"{sys.executable} -c '{code}'").strip() == "True"
