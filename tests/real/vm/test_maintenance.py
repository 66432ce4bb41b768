"""The table of outages of the array and its switch, on machines with the package that have only followed the manual.

No healthy node resets, no synced file is lost, and no operator is needed. The rows of one cluster share its machines.
"""

import pytest

from libo2cb.fence.scsi.iscsi_wait import WAIT_SECONDS
from tests.real.vm.lab.maintained import maintained
from tests.real.vm.lab.pair import run
from tests.real.vm.lab.system import PATIENCE
from tests.support.recipes import steps

pytestmark = pytest.mark.apart


def footprint(node):
    """The number of the daemon's processes, and their memory in KiB. Those that have just begun may be passing."""
    pids = "$(paste -sd, /sys/fs/cgroup/system.slice/ocfs2_controld.service/cgroup.procs)"
    rows = [line.split() for line in run(node, f"ps -o etimes=,rss= -p {pids}").splitlines()]
    sizes = [int(size) for age, size in rows if int(age) > 10]
    return len(sizes), sum(sizes)


def the_array_is_away_for_five_minutes_and_boots(cluster):
    first = cluster.nodes[0]
    before, *_ = steps("Restarting the array or a switch")
    assert "I/O to" not in cluster.machines.type(first, *before.commands).check()
    cluster.cut_storage(cluster.nodes)
    cluster.endure(100)
    processes, memory = footprint(first)
    cluster.endure(200)
    later_processes, later_memory = footprint(first)
    print(f"From {processes} processes with {memory} KiB to {later_processes} with {later_memory}")
    status = cluster.machines.type(first, "ocfs2_ctl status").out
    cluster.target.restart()
    cluster.restore_storage(cluster.nodes)
    cluster.await_writes()
    assert later_processes <= processes
    assert later_memory < memory + 2048
    assert "fence now" not in status
    assert "fence drop" not in status


def the_only_switch_restarts(cluster):
    for node in cluster.nodes:
        cluster.unplug(node)
    cluster.endure(150)
    for node in cluster.nodes:
        cluster.plug_in(node)
        cluster.endure(4)


def the_only_switch_of_two_nodes_restarts_and_costs_one(cluster):
    """Both keep their quorum, and fence as soon as they reach the disk. docs/limits.md says so."""
    for node in cluster.nodes:
        cluster.unplug(node)
    cluster.endure(150)
    for node in cluster.nodes:
        cluster.give_up(node)
        cluster.plug_in(node)
    cluster.until("one resets", lambda: not all(node.lives for node in cluster.nodes))
    loser, winner = sorted(cluster.nodes, key=lambda node: node.lives)
    cluster.healthy.append(winner)
    cluster.switch_off(loser)
    cluster.switch_on(loser)


def one_node_alone_loses_the_array(cluster):
    node = cluster.nodes[0]
    cluster.give_up(node)
    cluster.cut_storage([node])
    cluster.until("it resets", lambda: not node.lives)
    cluster.switch_off(node)
    cluster.await_writes()
    cluster.restore_storage([node])
    cluster.switch_on(node)


def a_node_dies_while_the_array_is_away(cluster):
    node = cluster.nodes[1]
    cluster.cut_storage(cluster.nodes)
    cluster.endure(30)
    cluster.give_up(node)
    cluster.switch_off(node)
    cluster.endure(170)
    cluster.target.restart()
    cluster.restore_storage(cluster.nodes)
    cluster.await_writes()
    cluster.switch_on(node)


def a_node_is_shut_down_while_the_array_is_away(cluster):
    """It never reaches the array again, as when its shutdown has already stopped the network."""
    node = cluster.nodes[1]
    cluster.cut_storage(cluster.nodes)
    cluster.endure(30)
    cluster.give_up(node)
    assert int(run(node, "cat /proc/sys/kernel/panic")), "a panic ends this guest, but would not reboot a machine"
    run(node, "systemctl --no-block poweroff")
    cluster.endure(480)
    cluster.restore_storage(cluster.healthy)
    cluster.await_writes()
    cluster.until("it goes off or reboots", lambda: not node.lives, WAIT_SECONDS + PATIENCE)
    cluster.switch_off(node)
    cluster.restore_storage([node])
    cluster.switch_on(node)


TABLE = {  # by the numbers of nodes and of paths; scsi/test_array_wait.py has the wait itself on both kinds of storage
    (2, 1): (
        the_array_is_away_for_five_minutes_and_boots,
        a_node_dies_while_the_array_is_away,
        the_only_switch_of_two_nodes_restarts_and_costs_one,
    ),
    (3, 2): (the_only_switch_restarts, one_node_alone_loses_the_array, a_node_is_shut_down_while_the_array_is_away),
}


@pytest.mark.parametrize(("nodes", "paths"), TABLE)
def test_maintenance_costs_nothing(nodes, paths):
    with maintained(nodes, paths) as cluster:
        cluster.verify()
        for row in TABLE[nodes, paths]:
            print(f"=== {row.__name__}", flush=True)
            try:
                row(cluster)
                cluster.verify()
            except AssertionError as failure:
                failure.add_note(f"in the row {row.__name__}")
                cluster.show()
                raise
