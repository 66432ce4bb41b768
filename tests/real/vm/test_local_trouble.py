"""Trouble on a node's own machine costs no node: full or read-only filesystems, and a lack of memory."""

from dataclasses import replace

import pytest

from tests.real.vm.lab import uml
from tests.real.vm.lab.parts import Disks
from tests.real.vm.lab.site import site
from tests.real.vm.scsi.lab import Storage
from tests.support.stock_guests import everywhere, typed

pytestmark = pytest.mark.apart
RUN, STATE = "/run/ocfs2", "/var/lib/ocfs2-controld"
DAEMONS = ("o2cb_controld", "ocfs2_controld")
FILL_RUN = "mount -o remount,size=16M /run; cat /dev/zero >>/run/leak || true"
READ_ONLY = "mount --bind {0} {0}; mount -o remount,bind,ro {0}"
TROUBLES = (
    (STATE, "full", f"mount -t tmpfs -o size=4k none {STATE}; echo >{STATE}/leak", f"umount {STATE}"),
    (STATE, "read-only", READ_ONLY.format(STATE), f"umount {STATE}"),
    (RUN, "read-only", READ_ONLY.format(RUN), f"umount -l {RUN}"),
)


def n1_fences_only_n2(cluster):
    fences = "grep -c fence_answered /out/ocfs2_controld.jsonl"
    replays, before = cluster.replays(2), cluster.run(1, fences).out
    cluster.power_off(2)
    cluster.replayed(2, replays + 1)
    everywhere(cluster, "date | dd of=/mnt/0/$HOSTNAME conv=fsync")
    assert cluster.on == [1, 3]
    assert cluster.run(1, fences).out != before


def test_a_recovery_ends_and_spares_the_healthy_nodes_when_no_file_can_be_written(boot):
    cluster = boot(replace(Storage().rig(2, 1, 0), suite=uml.FASTEST))
    cluster.mount_all()
    typed(cluster, 1, FILL_RUN)
    cluster.add(3)
    typed(cluster, 1, FILL_RUN)
    cluster.power_on(3)
    cluster.mount_all(3)
    assert f"cannot write to {RUN}" in typed(cluster, 1, f"{FILL_RUN}; ours ocfs2_ctl status", fails=True)
    n1_fences_only_n2(cluster)
    typed(cluster, 1, "rm /run/leak")

    for directory, state, begin, end in TROUBLES:
        typed(cluster, 1, begin)
        cluster.power_on(2)
        cluster.mount_all(2)
        for daemon in DAEMONS:
            cluster.stop(1, daemon)
            cluster.start(1, daemon)
        cluster.wait(1, "ours ocfs2_ctl status --json | grep PREEMPT")
        shown = typed(cluster, 1, "ours ocfs2_ctl status", fails=True)
        assert f"cannot write to {directory}" in shown
        assert f"its filesystem is {state}" in shown
        n1_fences_only_n2(cluster)
        typed(cluster, 1, end)


QDEVICE = r"""
    printf '#!/bin/sh\ncat /proc/self/oom_score_adj >>/run/heuristic' | install /dev/fd/0 /usr/local/bin/heuristic
    net='net {\nhost: 10.9.0.1\ntls: off\n}'
    heuristics='heuristics {\nmode: on\ninterval: 1000\nexec_score: /usr/local/bin/heuristic\n}'
    device="device {\nmodel: net\nvotes: 1\n$net\n$heuristics\n}"
    sed -i "/two_node/d; s,^quorum {,&\n$device," /etc/corosync/corosync.conf
    systemctl daemon-reload; systemctl restart corosync; systemctl start corosync-qdevice lvmlockd
"""


def test_the_oom_killer_spares_what_the_cluster_needs_but_not_the_heuristics():
    with site(nodes=2, storage=Disks()) as cluster:
        for node in cluster.on:
            cluster.install(node, "corosync-qdevice", "corosync-qnetd")
        typed(cluster, 1, "mkdir -p /run/corosync-qnetd; systemd-run corosync-qnetd -f -s off")
        everywhere(cluster, QDEVICE)
        pids = typed(cluster, 1, "systemctl show --value -p MainPID corosync corosync-qdevice lvmlockd").split()
        scores = " ".join(f"/proc/{pid}/oom_score_adj" for pid in pids)
        assert typed(cluster, 1, f"cat {scores}").split() == ["-1000"] * 3

        typed(cluster, 1, f"echo 0 | tee {scores}; /usr/lib/ocfs2-controld/oom-protect; rm -f /run/heuristic")
        assert typed(cluster, 1, f"cat {scores}").split() == ["-1000"] * 3
        cluster.wait(1, "test -s /run/heuristic")
        assert set(typed(cluster, 1, "cat /run/heuristic").split()) == {"0"}
