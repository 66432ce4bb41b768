"""Rare orders of events that random runs once found. They are written out, so that no change to a driver loses them."""

from libo2cb.events import Event, Log
from ocfs2_controld.drivers.dlm.driver import DLM
from tests.cluster.checked import CheckedCluster
from tests.cluster.reservations import blank
from tests.cluster.simulated import uuid
from tests.simulation.faults import Faults
from tests.simulation.fencing import ArrayCheckedCluster, ArrayFaults
from tests.simulation.scheduler import begin, pass_time
from tests.transcripts.cluster_commands import Interpreter

F = uuid("F")
MANUAL = "set driver dlm; set fencing manual"


def play(*stories):
    return Interpreter().play(*stories).cluster


def test_a_node_returns_from_a_clean_shutdown_before_a_successor_reads_of_the_quorum():
    scene = Interpreter().play("set driver dlm; running 3 F n1 n2; halt n3; kill n1 ocfs2")
    n1 = scene.cluster.nodes[1]
    scene.play("hold n1 ocfs2.membership; start n1 ocfs2")
    assert n1.ocfs2.fencing.inherited.clean == {3}
    scene.play("boot n3; release n1 ocfs2.membership")
    assert not n1.ocfs2.clean


def test_a_restarted_daemon_inherits_that_a_clean_shutdown_has_cost_the_quorum():
    """Its first log line cannot say so, and the checker of a START's quorum reads the log."""
    scene = Interpreter()
    scene.options["recorded"] = True
    scene.play("set driver dlm; set unparked n1; running 2 F n1; halt n2; kill n1 ocfs2")
    n1 = scene.cluster.nodes[1]
    assert not n1.kernel.runs(F)
    scene.play("hold n1 ocfs2.channel; start n1 ocfs2; release n1 ocfs2.channel")
    assert not n1.ocfs2.engine.quorate
    assert n1.kernel.runs(F)


def test_a_group_that_stops_during_an_unfinished_mount_logs_what_it_waits_for():
    cluster = play("running 3 F n1; mount slowly n2 F; wait 6; fail n1; wait 6")
    assert any(line.startswith("n2 ocfs2: START of F has waited 5 s: fence command for n1") for line in cluster.lines)


def test_the_links_of_a_refused_join_outlast_a_state_exchange():
    """The kernel refuses the lockspace's id but creates the links; both results arrive with a new view."""
    scene = Interpreter().play("set driver dlm; running 3 F n1; set careful; refuse n3 MAKE_REGION")
    n3 = scene.cluster.nodes[3]
    scene.play("hold n3 ocfs2.channel; join n3 F; step n3 ocfs2.channel 4; kill n2 ocfs2")
    assert n3.linked(F).keys() == {1, 3}
    scene.play("read n3 all; release n3 ocfs2.channel")
    assert not n3.linked(F)


def test_the_advised_restart_ends_the_wait_for_a_daemon_that_ignores_its_expulsion():
    expelled = "running 2 F n1 n2; pause n1 ocfs2; kill n2 ocfs2; start n2 ocfs2; wait 31"
    cluster = play(MANUAL, expelled, "unpause n1 ocfs2; wait 40")
    assert not cluster.nodes[2].kernel.runs(F)
    Faults(cluster, cluster.narrate).restart_if_told(1)
    cluster.wait(5.0)
    assert cluster.nodes[1].kernel.runs(F)
    assert cluster.nodes[2].kernel.runs(F)


def test_the_only_member_mounts_again_after_a_partition_without_a_fence():
    cluster = play(MANUAL, "running 3 F n1; cut n1 | n2 n3; heal; umount silently n1 F; join n1 F; wait 1")
    assert cluster.nodes[1].kernel.runs(F)
    assert not DLM.refused_calls(cluster.nodes[1].ocfs2)


def test_a_daemon_that_stands_still_between_the_actions_that_end_a_leave_need_log_no_wait():
    cluster = CheckedCluster(2, recorded=True, careful=True)
    begin(cluster)
    for n in cluster.nodes:
        cluster.client(n, "F")
        cluster.settle()
    cluster.umount(2, "F")
    while not any(isinstance(it, Log) and it.event is Event.LEFT for it in cluster.nodes[2].ocfs2_todo):
        cluster.do(cluster.choices()[0])
    cluster.client(1, "G", hold=True)  # its deadline is the timer to which time advances
    for _ in range(6):
        pass_time(cluster, 10.0)
    assert cluster.now > 20.0
    cluster.settle()
    cluster.finish()
    assert not cluster.nodes[2].linked(F)


def array_that_loses_its_keys(*before):
    """Return the faults of three idle nodes, whose array has restarted after these faults."""
    cluster = ArrayCheckedCluster(3)
    cluster.san = blank(1)
    faults = ArrayFaults(cluster, cluster.narrate)
    begin(cluster)
    for fault in (("mount", 1, "F", False), ("umount", 1, "F", False), *before, ("storage restarts",)):
        assert faults.apply(*fault)
        cluster.wait(1.0)
    return faults


def test_a_node_is_exempt_from_the_invariants_only_while_it_has_no_key():
    faults = array_that_loses_its_keys()
    cluster = faults.cluster
    faults.apply("unfence", 1)
    assert cluster.life(2) in cluster.falsely_fenced
    faults.apply("unfence", 2)
    assert cluster.can_write(2)
    assert cluster.life(2) not in cluster.falsely_fenced


def test_the_key_that_an_operator_registers_for_a_node_whose_corosync_hangs_is_removed():
    """A hung corosync still shows a quorate ring, but its node is no part of the majority."""
    faults = array_that_loses_its_keys(("hang", 3, ()))
    cluster = faults.cluster
    for n in cluster.nodes:
        faults.apply("unfence", n)
    assert cluster.can_write(3)
    faults.apply("mount", 1, "F", False)
    cluster.wait(10.0)
    assert not cluster.can_write(3)
    assert cluster.nodes[1].kernel.runs(F)
