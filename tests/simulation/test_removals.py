"""Seeded runs in which the last step of a recovery takes up to 20 minutes."""

import pytest

from tests.search.mutate import apply_mutations
from tests.simulation.many import failures
from tests.simulation.one_victim import with_one_victim
from tests.simulation.removals import OpenFilesRun, RemovalRun
from tests.simulation.shrink import failure_of


@pytest.mark.parametrize("seed", range(3))
def test_no_mount_and_no_update_stops_a_busy_kernel(seed):
    assert failures(seed, seed + 1, kind=RemovalRun) == []


def test_without_the_hold_a_mount_does(monkeypatch):
    apply_mutations(monkeypatch, ["join-during-a-removal"])
    assert any("in the last step" in str(failure_of(RemovalRun(seed))) for seed in range(50))


def test_reason_9_excuses_a_node_only_if_its_locks_stay():
    def stalled(locks_stay):
        run = with_one_victim(OpenFilesRun)(954000114)
        run.locks_stay = locks_stay
        run.go()
        return run.cluster.stalled

    assert stalled(1.0)
    assert not stalled(0.0)
