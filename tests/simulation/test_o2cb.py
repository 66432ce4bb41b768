"""The daemons on the membership of the O2CB engine. tests/o2hb tests the engine itself."""

import pytest

from libo2cb.choose import choose_mounts
from libo2cb.config import parse
from libo2cb.engine.votes import DEFAULT_VOTES
from libo2cb.kernel import mounts
from o2cb_controld.events import Signal
from tests.cluster import one_log
from tests.cluster.one_log import OneLog
from tests.search.explore import search
from tests.search.scenarios import SCENARIOS
from tests.simulation.many import in_all_styles
from tests.simulation.o2cb import O2cbRun
from tests.simulation.scheduler import begin

LONGEST_STALL = 158.0
"""Seconds for which a partition blocks the log with O2CB's default timeouts, without the recovery."""


def test_no_seed_violates_an_invariant():
    assert sum(run.go().steps for run in in_all_styles(O2cbRun, range(2))) > 0


def test_rule_1_without_the_sync_a_first_mount_is_lost(monkeypatch):
    monkeypatch.setattr(OneLog, "synced", False)
    assert search(SCENARIOS["o2cb-first-mount"], first_only=True).findings


def test_with_the_votes_of_corosync_the_last_node_never_recovers(monkeypatch):
    monkeypatch.setattr(one_log, "VOTES", DEFAULT_VOTES)
    assert search(SCENARIOS["o2cb-death"], first_only=True).findings


@pytest.mark.parametrize(("grace", "survives"), [(30.0, False), (240.0, True)])
def test_rule_10_a_stalled_log_costs_a_healthy_node_unless_the_grace_time_is_longer(grace, survives):
    cluster = O2cbRun(0, size=3).cluster
    cluster.grace, cluster.manual_fences = grace, False
    begin(cluster)
    for node in cluster.nodes:
        cluster.join(node, "F")
        cluster.wait(1)
    cluster.held.add("n2 ocfs2_controld.channel")  # the log blocks just before n2 reads that n3 leaves
    cluster.umount(3, "F", silent=True)
    cluster.wait(LONGEST_STALL)
    cluster.held.clear()
    cluster.wait(1)
    assert cluster.nodes[2].power is survives


@pytest.mark.parametrize(("engine", "exits"), [('"o2cb", volume = "/srv/control"', True), ('"corosync"', False)])
def test_rule_11_the_daemons_could_never_stop_if_they_counted_the_control_volume(monkeypatch, engine, exits):
    """It cannot be unmounted while they run. The configuration decides only which mounts they see."""
    monkeypatch.setattr(mounts, "_read_table", lambda: b"9 1 8:1 / /srv/control rw - ocfs2 /dev/sda1 rw\n")
    seen = choose_mounts(parse(f'engine = {{ kind = {engine} }}\nkernel.driver = "dlm"')).mounts()
    cluster = O2cbRun(0, size=2).cluster
    begin(cluster)
    cluster.join(1, "F")
    cluster.settle()
    cluster.umount(1, "F", silent=True)
    cluster.settle()
    cluster.kill_ocfs2(1)
    cluster.settle()
    cluster.nodes[1].mounts["G"] = [mount.mount_point for mount in seen]
    cluster.o2cb(1, Signal("SIGTERM"))
    assert (cluster.nodes[1].o2cb is None) is exits
