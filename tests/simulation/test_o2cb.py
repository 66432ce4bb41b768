"""The daemons on the membership of the O2CB engine. tests/o2hb tries the engine itself."""

import pytest

from libo2cb.engine.votes import DEFAULT_VOTES
from tests.cluster import one_log
from tests.cluster.one_log import OneLog
from tests.search.explore import search
from tests.search.scenes import SCENES
from tests.simulation.many import everywhere
from tests.simulation.nemesis import begin
from tests.simulation.o2cb import O2cbRun

LONGEST_STALL = 158.0
"""Seconds for which a partition blocks the log with O2CB's default timeouts, without the recovery."""


def test_no_seed_breaks_a_law():
    assert sum(O2cbRun(seed).go().steps for seed in range(2)) > 0


@pytest.mark.apart
def test_no_seed_of_a_thousand_breaks_a_law():
    assert list(everywhere(0, 1000, O2cbRun)) == []


def test_rule_1_without_the_sync_a_first_mount_is_lost(monkeypatch):
    monkeypatch.setattr(OneLog, "synced", False)
    assert search(SCENES["o2cb-first-mount"], first_only=True).findings


def test_with_the_votes_of_corosync_the_last_node_never_recovers(monkeypatch):
    monkeypatch.setattr(one_log, "VOTES", DEFAULT_VOTES)
    assert search(SCENES["o2cb-death"], first_only=True).findings


@pytest.mark.parametrize(("grace", "survives"), [(30.0, False), (240.0, True)])
def test_rule_10_a_stalled_log_costs_a_healthy_node_unless_the_grace_time_is_longer(grace, survives):
    world = O2cbRun(0, size=3).world
    world.grace, world.manual_fences = grace, False
    begin(world)
    for node in world.nodes:
        world.join(node, "F")
        world.settle()
    world.held.add("n2 ocfs2_controld.channel")  # the log blocks just before n2 reads that n3 leaves
    world.umount(3, "F", silent=True)
    world.wait(LONGEST_STALL)
    world.held.clear()
    world.wait(1)
    assert world.nodes[2].power is survives
