"""o2cb_controld renews the entries of its peers after the last lockspace, so that the next mount need not."""

import pytest

from o2cb_controld.events import LockspacesGone
from tests.simulation.dlm import DlmFaults, DlmRun
from tests.simulation.shrink import failure_of
from tests.transcripts.cluster_commands import Interpreter


class IdleFaults(DlmFaults):
    def on_idle(self, n):
        self.cluster.o2cb(n, LockspacesGone())
        return True


class IdleRun(DlmRun):
    """The event comes at any time at which the kernel has no lockspace."""

    faults_kind = IdleFaults

    def do(self, choice):
        super().do(choice)
        for n, node in self.cluster.nodes.items():
            if node.o2cb and node.o2cb.entry_boots.used and not node.kernel.dlm.spaces and self.chance(0.2):
                self.fault("idle", n)


def removals_for_a_second_mount():
    scene = Interpreter()
    for line in ("set driver dlm", "running 3 F n1 n2 n3", "umount n3 F"):
        scene.command(line)
    cluster, removed = scene.cluster, []
    cluster.o2cb(3, LockspacesGone())
    cluster.settle()
    check = cluster._removing
    cluster._removing = lambda node, number: (removed.append(number), check(node, number))
    scene.command("join n3 F")
    assert cluster.nodes[3].mounts["F"]
    return removed


def test_the_next_mount_finds_the_entries_renewed(monkeypatch):
    assert removals_for_a_second_mount() == []
    monkeypatch.setattr("o2cb_controld.drivers.dlm.DlmDriver.lockspaces_gone", lambda *_: None)
    assert removals_for_a_second_mount() == [1, 2]


@pytest.mark.parametrize("seeds", [6, pytest.param(50, marks=pytest.mark.apart)])
def test_no_seed_violates_an_invariant(seeds):
    runs = map(IdleRun, range(seeds))
    results = [(failure_of(run), any(line.startswith("-- idle") for line in run.trace)) for run in runs]
    assert [failure for failure, _ in results if failure] == []
    assert any(was_idle for _, was_idle in results)
