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
from tests.search.scenes import SCENES
from tests.simulation.many import everywhere
from tests.simulation.nemesis import begin
from tests.simulation.o2cb import O2cbRun

LONGEST_STALL = 158.0
"""Seconds for which a partition blocks the log with O2CB's default timeouts, without the recovery."""


def test_no_seed_violates_an_invariant():
    assert sum(O2cbRun(seed).go().steps for seed in range(2)) > 0


@pytest.mark.apart
def test_a_thousand_seeds_violate_no_invariant():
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


@pytest.mark.parametrize(("engine", "exits"), [('"o2cb", volume = "/srv/control"', True), ('"corosync"', False)])
def test_rule_11_the_daemons_could_never_stop_if_they_counted_the_control_volume(monkeypatch, engine, exits):
    """It cannot be unmounted while they run. The configuration decides only which mounts they see."""
    monkeypatch.setattr(mounts, "_read_table", lambda: b"9 1 8:1 / /srv/control rw - ocfs2 /dev/sda1 rw\n")
    seen = choose_mounts(parse(f'engine = {{ kind = {engine} }}\nkernel.driver = "dlm"')).mounts()
    world = O2cbRun(0, size=2).world
    begin(world)
    world.join(1, "F")
    world.settle()
    world.umount(1, "F", silent=True)
    world.settle()
    world.kill_ocfs2(1)
    world.settle()
    world.nodes[1].mounts["G"] = [mount.mount_point for mount in seen]
    world.o2cb(1, Signal("SIGTERM"))
    assert (world.nodes[1].o2cb is None) is exits
