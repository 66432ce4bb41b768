"""Which joins wait outside the kernel, and which are refused inside it."""

from errno import EAGAIN, EBUSY, EHOSTUNREACH, ENOTCONN, ETIMEDOUT

import pytest

from ocfs2_controld.core.events import Acknowledged, JoinBlock, PortTested, PortTestsOffered
from ocfs2_controld.core.settings import FencingKind
from ocfs2_controld.drivers.dlm.driver import DLM
from ocfs2_controld.mount.requests import ALREADY
from ocfs2_controld.status.waits import waits
from tests.cluster.dlm.checked import DlmCheckedCluster
from tests.cluster.machines import uuid
from tests.transcripts.cluster_commands import Interpreter


def cluster(*on, **options):
    sim = DlmCheckedCluster(3, **options)
    for number in on:
        sim.power_on(number)
    sim.settle()
    return sim


def client(sim, number):
    connection = sim.client(number, "F")
    found = sim.nodes[number].clients[connection]
    sim.settle()
    return found


def refused(sim, number):
    sim.join(number, "F")
    sim.settle()
    return [x.errno for x in DLM.refused_joins(sim.nodes[number].ocfs2)]


def test_without_quorum_a_join_is_refused_at_once_and_a_mount_waits_outside():
    sim = cluster(1)
    assert refused(sim, 1) == [ENOTCONN]
    mounter = client(sim, 1)
    sim.wait(299)
    assert not sim.nodes[1].kernel.programs
    assert [wait.why for wait in waits(sim.nodes[1].ocfs2, sim.now)] == ["quorum (1/3 nodes present)"]
    sim.wait(2)
    assert mounter.answered == [ETIMEDOUT]


def test_admission_has_a_node_fenced_that_was_never_seen():
    sim = cluster(1, 2, fencing=FencingKind.MANUAL)
    mounter = client(sim, 1)
    sim.ocfs2(2, Acknowledged(1, 0))
    sim.settle()
    assert mounter.answered == []
    sim.ocfs2(2, Acknowledged(3, 0))
    sim.settle()
    assert sim.nodes[1].mounts["F"]


def test_a_join_does_not_wait_for_an_operator():
    sim = cluster(1, 2, 3, fencing=FencingKind.MANUAL)
    client(sim, 3)
    sim.power_off(3)
    sim.settle()
    assert refused(sim, 1) == [EAGAIN]


def test_another_lock_manager_blocks_joins_until_it_is_gone():
    sim = cluster(1, 2, 3)
    sim.ocfs2(1, JoinBlock("it is being looked for"))
    mounter = client(sim, 1)
    assert (refused(sim, 1), mounter.answered) == ([], [])
    sim.ocfs2(1, JoinBlock("it runs on n2", confirmed=True))
    sim.settle()
    assert (refused(sim, 1), mounter.answered) == ([EBUSY], [EBUSY])
    sim.ocfs2(1, JoinBlock(""))
    assert refused(sim, 1) == []
    assert sim.nodes[1].mounts["F"]


def test_a_node_that_runs_dlm_controld_is_not_fenced_for_being_unseen():
    sim = cluster(1, 2)
    sim.ocfs2(1, JoinBlock("it runs on n3", confirmed=True))
    client(sim, 2)  # which has not seen that yet
    sim.wait(100)
    assert sim.nodes[1].ocfs2.table.unseen
    sim.ocfs2(1, JoinBlock(""))
    sim.wait(100)
    assert not sim.nodes[1].ocfs2.table.unseen


def test_no_node_reports_a_running_fence_while_blocked_joins_prevent_it():
    sim = cluster(1, 2)
    sim.ocfs2(1, JoinBlock("it runs on n3", confirmed=True))
    client(sim, 2)
    sim.wait(3000)
    codes = [{it.reason.code for it in waits(sim.nodes[n].ocfs2, sim.now) if it.node == 3} for n in (1, 2)]
    assert codes == [{"joins_blocked"}, {"fence_held"}]


def test_a_join_waits_for_the_port_test_and_fails_with_its_reason():
    sim = cluster(1, 2, 3)
    sim.ocfs2(1, PortTestsOffered(offered=True))
    node = sim.nodes[1]
    assert refused(sim, 1) == []
    sim.ocfs2(1, PortTested("other", "blocked", "open it"))
    assert DLM.untested_join(node.ocfs2) is not None
    sim.ocfs2(1, PortTested(DLM.untested_join(node.ocfs2)[0], "blocked", "open it"))
    sim.settle()
    assert [(x.errno, x.why, x.do) for x in DLM.refused_joins(node.ocfs2)] == [(EHOSTUNREACH, "blocked", "open it")]


@pytest.mark.parametrize("plugin_fails", [False, True])
def test_a_join_goes_ahead_after_the_port_test_or_without_the_plugin(plugin_fails):
    sim = cluster(1, 2, 3)
    sim.ocfs2(1, PortTestsOffered(offered=True))
    assert refused(sim, 1) == []
    fs, _ = DLM.untested_join(sim.nodes[1].ocfs2)
    assert not sim.nodes[1].ocfs2.local(fs).running
    sim.ocfs2(1, PortTestsOffered(offered=False) if plugin_fails else PortTested(fs))
    sim.settle()
    assert sim.nodes[1].ocfs2.local(fs).running


def test_no_lockspace_is_made_while_the_daemons_have_to_move_to_a_new_address():
    sim = cluster(1, 2, 3)
    sim.kill_ocfs2(3)
    sim.start_ocfs2(3)  # after o2cb_controld, as with systemd
    sim.settle()
    sim.engine.stop_engine(3)
    sim.engine.readdress(3, "10.0.1.13")
    sim.engine.start_engine(3)
    sim.settle()
    assert refused(sim, 3) == [EAGAIN]
    mounter = client(sim, 3)
    sim.wait(10)
    assert mounter.answered == []
    assert any("former id or address" in wait.why for wait in waits(sim.nodes[3].ocfs2, sim.now))


def test_the_locks_of_the_last_lockspace_do_not_pass_to_the_next():
    """n2 keeps them for n3's join until its Leave comes back, which it reads together with its next Join."""
    scene = Interpreter()
    story = (
        "set driver dlm; running 3 F n1 n2 G n1; hold n2 ocfs2.channel; join n3 F;"
        " step n2 ocfs2.channel until link F/n3; umount n2 F; join n2 G; read n2 all; release n2 ocfs2.channel; wait 5"
    )
    scene.play(story)
    assert scene.cluster.nodes[2].mounts["G"]


def tool(sim, number, service="tunefs.ocfs2"):
    """The daemon's answers to a tool, which then ends."""
    connection = sim.client(number, "F", service=service, hold=True)
    found = sim.nodes[number].clients[connection]
    sim.settle()
    sim.client_dies(number, connection)
    sim.settle()
    return found.answered


@pytest.mark.parametrize("service", ["tunefs.ocfs2", "fsck.ocfs2", "mkfs.ocfs2"])
def test_a_tool_is_refused_only_on_a_node_that_has_the_volume_mounted(service):
    sim = cluster(1, 2, 3)
    client(sim, 1)
    assert [tool(sim, 1, service), tool(sim, 1, service), tool(sim, 2, service)] == [[EBUSY], [EBUSY], [0]]
    [refusal] = DLM.refused_joins(sim.nodes[1].ocfs2)
    assert refusal.why.startswith(f"{service} could corrupt the kernel's memory")
    sim.umount(1, "F")
    sim.settle()
    assert (tool(sim, 1, service), DLM.refused_joins(sim.nodes[1].ocfs2)) == ([0], ())


def test_tunefs_is_refused_beside_a_mount_that_has_not_reached_the_kernel():
    sim = cluster(1)
    client(sim, 1)
    assert tool(sim, 1) == [EBUSY]


@pytest.mark.parametrize(("made_by_a_tool", "answer"), [(False, EBUSY), (True, ALREADY)])
def test_a_lockspace_without_a_mount_point_keeps_tunefs_out_unless_a_tool_has_left_it(made_by_a_tool, answer):
    sim = cluster(1, 2, 3)
    if made_by_a_tool:
        assert tool(sim, 1) == [0]
    sim.join(1, "F")
    sim.settle()
    del sim.nodes[1].mounts["F"]  # the simulation mounts whatever joins
    local = sim.nodes[1].ocfs2.locals[uuid("F")]
    local.mount_points, local.path = (), ""
    assert tool(sim, 1) == [answer]
