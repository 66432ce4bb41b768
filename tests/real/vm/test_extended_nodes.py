"""IPv6, the largest node ids, dlm_addr and GFS2's withdraw, on each kernel of the lab, in two guests."""

import json
import re

import pytest

from libo2cb.kernel.limits import MAX_DLM_NODE
from tests.real.vm import plock_scenarios
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.corosync import NAME, O2CB, OCFS2
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import NEWEST, stock
from tests.support.stock_guests import CONNECTIONS, program

pytestmark = pytest.mark.apart

IDS = (MAX_DLM_NODE - 1, MAX_DLM_NODE)


@pytest.fixture(scope="module", params=[NEWEST, "trixie", ""], ids=["newest", "6.12", "6.1"])
def cluster(request):
    rig = emulated(
        "one scene on each supported kernel",
        suite=request.param,
        networks=("fd00::",),
        dlm_network="fd01::",
        first_id=IDS[0],
        blank=1,
        megabytes=128,
        slots=2,
    )
    try:
        with stock(rig) as cluster:
            print(cluster.run(1, "uname -r").check(), flush=True)
            plock_scenarios.equip(cluster)
            yield cluster
    except Unavailable as why:
        pytest.skip(str(why))


def test_the_dlm_connects_over_dlm_addr_and_the_tools_show_it(cluster):
    cluster.run(1, "echo shared >/mnt/0/file").check()
    assert cluster.run(2, "cat /mnt/0/file").check() == "shared\n"
    assert set(re.findall(r"\[(.*?)\]", cluster.run(1, CONNECTIONS).check())) == {"fd01::1", "fd01::2"}
    status = cluster.run(1, "ours ocfs2_ctl status").out
    print(status, flush=True)
    assert re.search(rf"n2 +{IDS[1]} +\[fd01::2\]:7777", status)
    lines = json.loads(cluster.run(1, "ours ocfs2_ctl check --json").out)["lines"]
    assert [line["grade"] for line in lines if line["topic"] in {"names", "peers", "ports"}] == ["fine"] * 3, lines


def test_restarted_daemons_recognize_the_kernels_entries(cluster):
    entries = "stat -c '%i %n' /sys/kernel/config/dlm/cluster/comms/*"
    before = cluster.run(1, entries).check()
    for daemon in (O2CB, OCFS2):
        cluster.stop(1, daemon)
        cluster.start(1, daemon)
    cluster.umount(2).check()
    cluster.mount(2).check()
    assert cluster.run(1, entries).check().splitlines()[0] == before.splitlines()[0]


def test_a_posix_lock_is_seen_and_handed_over(cluster):
    file = plock_scenarios.new_file()
    holder, waiter = (plock_scenarios.Locker(cluster, node, file) for node in (2, 1))
    assert (holder("w 0 1"), waiter("w 0 1"), waiter("g 0 1")) == ("ok", "EAGAIN", f"w 0 1 {-holder.pid}")
    waiter.send("W 0 1")
    assert (holder("u 0 1"), waiter.answer()) == ("ok", "ok")
    for locker in (holder, waiter):
        locker.kill()


@pytest.mark.parametrize("cluster", [NEWEST], ids=["newest"], indirect=True)
def test_after_a_withdraw_of_gfs2_the_other_node_replays_its_journal(cluster):
    """From Linux 7.0 on, that depends on release_recover. An older GFS2 stays in its lockspace when it withdraws."""
    mkfs = program("mkfs.gfs2", "gfs2-utils")
    cluster.run(1, f"{mkfs} -O -q -p lock_dlm -t {NAME}:web -j 2 -J 8 -r 32 /dev/vdb").check()
    for node in cluster.on:
        cluster.run(node, "modprobe gfs2 && mount -t gfs2 /dev/vdb /mnt/1").check()
    cluster.check_kernel_log()
    # After fsync the file's inode and directory entry are in n2's journal alone.
    write = "echo kept | dd of=/mnt/1/file conv=fsync status=none"
    cluster.run(2, f"{write} && echo 1 >/sys/fs/gfs2/{NAME}:web/withdraw", 60).check()
    try:
        cluster.run(1, "until dmesg | grep 'jid=1: Replayed'; do sleep 0.5; done", 60).check()
        assert cluster.run(1, "cat /mnt/1/file", 30).check() == "kept\n"
        assert not cluster.fenced
    finally:
        for node in cluster.on:
            print(cluster.run(node, "dmesg | grep -E 'gfs2|dlm: web' | tail -30").out, flush=True)
        cluster.guests[2].messages()
        cluster.guests[2].kernel.clear()  # a withdraw logs a call trace


def test_a_dead_node_is_fenced_and_its_journal_and_posix_lock_are_recovered(cluster):
    file = plock_scenarios.new_file()
    dead, heir = (plock_scenarios.Locker(cluster, node, file) for node in (2, 1))
    assert dead("w 0 1") == "ok"
    heir.send("W 0 1")
    cluster.run(2, "echo kept | dd of=/mnt/0/last conv=fsync status=none").check()
    cluster.power_off(2)
    assert heir.answer() == "ok"
    cluster.replayed(2)
    assert [node for node, _ in cluster.fenced] == [2]
    assert cluster.run(1, "cat /mnt/0/last").check() == "kept\n"
    heir.kill()
    cluster.umount_all()
    cluster.fsck()
