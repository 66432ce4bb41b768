"""A small cluster of real controllers, in states in which something waits."""

from libo2cb.engine.port import ChannelDown
from libo2cb.events import Log
from libo2cb.status.setup import DEFAULT_SETUP, Setup
from ocfs2_controld.core.settings import FencingKind
from tests.cluster.dlm.simulated import DlmSimulatedCluster
from tests.cluster.machines import SimNode
from tests.cluster.simulated import SimulatedCluster
from tests.support.reports import cluster


class RecordingCluster(SimulatedCluster):
    """Records the cause of each line that the daemons log."""

    causes: tuple[str, ...] = ()

    def _note(self, node: SimNode, daemon: str, entry: Log) -> None:
        super()._note(node, daemon, entry)
        self.causes += (str(dict(entry.fields).get("cause", "")),)


class DlmRecordingCluster(RecordingCluster, DlmSimulatedCluster):
    """The same on stock kernels."""


def recording_cluster(driver: str) -> type[RecordingCluster]:
    return DlmRecordingCluster if driver == "dlm" else RecordingCluster


def mounted(setup: Setup = DEFAULT_SETUP, fencing: FencingKind = FencingKind.AUTOMATIC) -> SimulatedCluster:
    """Three nodes; n1 and n2 have F mounted. Fences are answered only when the scenario says so."""
    sim = cluster(3, recording_cluster(setup.driver), fencing=fencing, setup=setup)
    sim.manual_fences = True
    for number in (1, 2):
        sim.client(number, "F")
        sim.settle()
    return sim


def awaits_manual_fence(setup: Setup = DEFAULT_SETUP) -> SimulatedCluster:
    sim = mounted(setup, FencingKind.MANUAL)
    sim.power_off(2)
    sim.wait(6)
    return sim


def fence_fails(setup: Setup = DEFAULT_SETUP) -> SimulatedCluster:
    sim = mounted(setup)
    sim.power_off(2)
    sim.wait(6)
    sim.fence_done(0, ok=False, text="no route to the power switch")
    sim.settle()
    return sim


def engine_unavailable(setup: Setup = DEFAULT_SETUP) -> SimulatedCluster:
    sim = mounted(setup)
    sim.engine.crash(1)
    sim.wait(6)
    return sim


def no_quorum(setup: Setup = DEFAULT_SETUP) -> SimulatedCluster:
    sim = mounted(setup)
    sim.power_off(2)
    sim.power_off(3)
    sim.wait(6)
    return sim


def engine_hangs(setup: Setup = DEFAULT_SETUP) -> SimulatedCluster:
    sim = mounted(setup)
    sim.engine.hang(1)
    sim.client(1, "G")
    sim.wait(6)
    return sim


def cpg_join_refused(setup: Setup = DEFAULT_SETUP) -> SimulatedCluster:
    sim = cluster(1, recording_cluster(setup.driver), setup=setup)
    why = "node 1 cannot join the CPG group: 130 nodes are configured; remove nodes from the nodelist"
    sim.ocfs2(1, ChannelDown(why))
    sim.settle()
    sim.wait(6)
    return sim


def no_o2cb(setup: Setup = DEFAULT_SETUP) -> SimulatedCluster:
    sim = mounted(setup)
    sim.kill_o2cb(3)
    sim.settle()
    sim.client(3, "F")
    sim.wait(6)
    return sim


def used_after_its_unmount(setup: Setup = DEFAULT_SETUP) -> SimulatedCluster:
    sim = mounted(setup)
    sim.nodes[1].busy.add("F")
    sim.umount(1, "F")
    sim.wait(6)
    return sim


def fence_runs(setup: Setup = DEFAULT_SETUP) -> SimulatedCluster:
    sim = mounted(setup)
    sim.power_off(2)
    sim.wait(6)
    return sim


def daemon_not_responding(setup: Setup = DEFAULT_SETUP) -> SimulatedCluster:
    sim = mounted(setup)
    sim.kill_ocfs2(2)
    sim.wait(6)
    return sim


def needed_for_its_vote(setup: Setup = DEFAULT_SETUP) -> SimulatedCluster:
    """n4 is off and n3's daemon hangs. n3 should be evicted, but has the third of four votes."""
    sim = cluster(4, recording_cluster(setup.driver), setup=setup)
    sim.client(1, "F")
    sim.settle()
    sim.power_off(4)
    sim.wait(6)
    sim.nodes[3].paused.add("ocfs2_controld")
    sim.kill_ocfs2(2)
    sim.start_ocfs2(2)
    sim.client(2, "F")
    sim.wait(45)
    return sim
