"""A small cluster of real controllers, in states in which something waits."""

from libo2cb.engine.port import ChannelDown
from libo2cb.events import Log
from libo2cb.status.setup import DEFAULT_SETUP, Setup
from ocfs2_controld.core.settings import FencingKind
from tests.cluster.dlm.world import DlmWorld
from tests.cluster.machines import SimNode
from tests.cluster.world import World
from tests.support.reports import cluster


class Heard(World):
    """Records the cause of each line that the daemons log."""

    causes: tuple[str, ...] = ()

    def _note(self, node: SimNode, daemon: str, entry: Log) -> None:
        super()._note(node, daemon, entry)
        self.causes += (str(dict(entry.fields).get("cause", "")),)


class HeardDlm(Heard, DlmWorld):
    """The same on stock kernels."""


def heard(driver: str) -> type[Heard]:
    return HeardDlm if driver == "dlm" else Heard


def mounted(setup: Setup = DEFAULT_SETUP, fencing: FencingKind = FencingKind.COMMAND) -> World:
    """Three nodes; n1 and n2 have F mounted. Fences are answered only when the scenario says so."""
    world = cluster(3, heard(setup.driver), fencing=fencing, setup=setup)
    world.manual_fences = True
    for number in (1, 2):
        world.client(number, "F")
        world.settle()
    return world


def lost_by_hand(setup: Setup = DEFAULT_SETUP) -> World:
    world = mounted(setup, FencingKind.MANUAL)
    world.power_off(2)
    world.wait(6)
    return world


def fence_fails(setup: Setup = DEFAULT_SETUP) -> World:
    world = mounted(setup)
    world.power_off(2)
    world.wait(6)
    world.fence_done(0, ok=False, text="no route to the power switch")
    world.settle()
    return world


def engine_away(setup: Setup = DEFAULT_SETUP) -> World:
    world = mounted(setup)
    world.engine.crash(1)
    world.wait(6)
    return world


def no_quorum(setup: Setup = DEFAULT_SETUP) -> World:
    world = mounted(setup)
    world.power_off(2)
    world.power_off(3)
    world.wait(6)
    return world


def engine_hangs(setup: Setup = DEFAULT_SETUP) -> World:
    world = mounted(setup)
    world.engine.hang(1)
    world.client(1, "G")
    world.wait(6)
    return world


def no_seat(setup: Setup = DEFAULT_SETUP) -> World:
    world = cluster(1, heard(setup.driver), setup=setup)
    why = "node 1 cannot join the CPG group: 130 nodes are configured; remove nodes from the nodelist"
    world.ocfs2(1, ChannelDown(why))
    world.settle()
    world.wait(6)
    return world


def no_o2cb(setup: Setup = DEFAULT_SETUP) -> World:
    world = mounted(setup)
    world.kill_o2cb(3)
    world.settle()
    world.client(3, "F")
    world.wait(6)
    return world


def used_after_its_unmount(setup: Setup = DEFAULT_SETUP) -> World:
    world = mounted(setup)
    world.nodes[1].busy.add("F")
    world.umount(1, "F")
    world.wait(6)
    return world


def fence_runs(setup: Setup = DEFAULT_SETUP) -> World:
    world = mounted(setup)
    world.power_off(2)
    world.wait(6)
    return world


def daemon_away(setup: Setup = DEFAULT_SETUP) -> World:
    world = mounted(setup)
    world.kill_ocfs2(2)
    world.wait(6)
    return world


def needed_for_its_vote(setup: Setup = DEFAULT_SETUP) -> World:
    """n4 is off and n3's daemon hangs. n3 should be evicted, but has the third of four votes."""
    world = cluster(4, heard(setup.driver), setup=setup)
    world.client(1, "F")
    world.settle()
    world.power_off(4)
    world.wait(6)
    world.nodes[3].paused.add("ocfs2_controld")
    world.kill_ocfs2(2)
    world.start_ocfs2(2)
    world.client(2, "F")
    world.wait(45)
    return world
