"""Failures of three nodes on real corosync, and the daemons' reactions. None may violate an invariant."""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import cycle

import pytest

from libo2cb.sandbox import power
from tests.process.lab import DAEMONS, O2CB, OCFS2, Daemon, Node, Volume, until
from tests.real.corosync import cluster
from tests.real.corosync.conftest import Shared, everywhere, runs_everywhere
from tests.real.corosync.lab import RealLab, Settings

pytestmark = pytest.mark.process

ALL = ["n1", "n2", "n3"]
MANUAL = Settings(fencing="manual", grace=120.0)
"""No node is powered off automatically, so a failed node can return unchanged, even on a slow machine."""
COMMAND = Settings(restart=2.0)
SOON = Settings(join_delay=1.0)
Fault = Callable[[RealLab, str], object]


def a_fence_was_answered(lab: RealLab) -> None:
    """The log is written asynchronously, so a line may appear after its effect was seen."""
    both = [lab["n1"], lab["n2"]]
    until("a fence is answered", lambda: any(node.lines(OCFS2, "fence_answered", code=0) for node in both))


def has_left(lab: RealLab, volume: Volume, name: str) -> None:
    """Wait until a node has left and all others know it, which happens after umount returns."""
    lab[name].until_ocfs2("it has left", lambda r: not any(it.fs == volume.uuid and it.here for it in r.groups))
    others = sorted(set(lab.nodes) - {name})
    for other in others:
        lab[other].group(volume, members=others, links=[lab.number(each) for each in others])


def changes(node: Node, name: str, since: int = 0) -> list[str]:
    """The calls in a node's kernel on another node and its links, in order, from call `since` on."""
    return [call for call in node.calls("symlink", "unlink", "mkdir", "rmdir")[since:] if call.endswith(f"/{name}")]


def is_mounted(node: Node, volume: Volume) -> bool:
    return any(mount.mount_point == f"/{volume.label}" for mount in node.mounts.mounts())


@pytest.mark.parametrize("fault", [RealLab.kill_engine, RealLab.stop_engine], ids=["SIGKILL", "SIGTERM"])
@pytest.mark.long
def test_groups_resume_when_corosync_exits_on_one_node_and_returns(shared: Shared, fault: Fault) -> None:
    """The node keeps its tree and mounts, stops its groups, and reports that. The others wait for its fence."""
    lab = shared(3, MANUAL)
    vm = everywhere(lab, f"ends{fault.__name__}")
    n1, n3 = lab["n1"], lab["n3"]
    before = len(n1.calls("symlink", "unlink", "mkdir", "rmdir"))
    fault(lab, "n3")
    assert n3.until_ocfs2("it has no engine", lambda r: not r.engine.up).engine.reason
    assert n3.until_o2cb("it has no engine", lambda r: not r.engine.up).engine.reason
    n3.group(vm, "stopped", links=[1, 2, 3])
    assert is_mounted(n3, vm)
    assert sorted(n3.addresses()) == ALL
    assert n3.status() != 0
    for name in ("n1", "n2"):
        lab[name].group(vm, "stopped", lost=["n3"], links=[1, 2, 3])
    assert vm.uuid in n1.queued("n3").links

    lab.start_engine("n3")
    runs_everywhere(lab, vm)
    lab.rest()
    assert is_mounted(n3, vm)
    assert not changes(n1, "n3", before)


@pytest.mark.parametrize(
    "fault",
    [
        pytest.param(RealLab.kill_engine, id="SIGKILL"),
        pytest.param(RealLab.stop_engine, id="SIGTERM", marks=pytest.mark.long),
    ],
)
def test_node_whose_corosync_exits_is_fenced(shared: Shared, fault: Fault) -> None:
    lab = shared(3, COMMAND)
    vm = everywhere(lab, f"fenced{fault.__name__}")
    fault(lab, "n3")
    for name in ("n1", "n2"):
        lab[name].group(vm, members=["n1", "n2"], links=[1, 2], lost=[])
        lab[name].event(O2CB, "node_removed", number=3)
    until("n3 is off", lambda: not lab.is_on("n3"))
    a_fence_was_answered(lab)


@pytest.mark.parametrize("daemon", DAEMONS)
@pytest.mark.long
def test_killed_daemon_returns_without_kernel_changes(shared: Shared, daemon: Daemon) -> None:
    lab = shared(3, MANUAL)
    vm = everywhere(lab, f"killed{daemon[:2]}")
    n2 = lab["n2"]
    before = len(n2.calls("symlink", "unlink", "mkdir", "rmdir"))
    lab.kill("n2", daemon)
    if daemon == OCFS2:
        lab["n1"].until_ocfs2("it is away", lambda r: any(p.name == "n2" and p.away is not None for p in r.nodes))
        lab["n1"].group(vm, "running")
    assert n2.links(vm) == ALL
    n2.start(daemon)
    runs_everywhere(lab, vm)
    lab.rest()
    # Only its daemon was down, so no link was removed.
    assert n2.calls("symlink", "unlink", "mkdir", "rmdir")[before:] == []
    assert is_mounted(n2, vm)


@pytest.mark.long
def test_groups_resume_after_corosync_hangs_longer_than_the_token(shared: Shared) -> None:
    lab = shared(3, MANUAL)
    vm = everywhere(lab, "stands")
    lab.hang_engine("n3")
    for name in ("n1", "n2"):
        lab[name].group(vm, "stopped", lost=["n3"])
    # Its own daemons get no events, but still answer.
    n3 = lab["n3"]
    assert n3.ocfs2() is not None
    assert n3.o2cb() is not None
    assert n3.links(vm) == ALL
    lab.resume_engine("n3")
    runs_everywhere(lab, vm)


@pytest.mark.long
def test_mount_waits_while_corosync_hangs(shared: Shared) -> None:
    """The client is told what it waits for, and mounts when corosync resumes."""
    lab = shared(3, MANUAL)
    vm, other = everywhere(lab, "before"), lab.volume("during")
    n3 = lab["n3"]
    lab.hang_engine("n3")
    lab["n1"].group(vm, "stopped", lost=["n3"])
    mount = n3.begin_mount(other, "/during")
    until("the client is told what the mount waits for", lambda: "waiting" in mount.printed())
    assert not mount.ended()
    assert n3.status() != 0
    lab.resume_engine("n3")
    mount.check()
    runs_everywhere(lab, vm)


@pytest.mark.long
def test_corosync_restart_within_the_token_stops_and_restarts_the_groups(shared: Shared) -> None:
    lab = shared(3, MANUAL)
    vm = everywhere(lab, "fast")
    n1 = lab["n1"]
    before = len(n1.calls("symlink", "unlink", "mkdir", "rmdir"))
    lab.restart_engine("n3")
    for name in ("n1", "n2"):
        lab[name].event(OCFS2, "group_stopped", fs=vm.uuid)
    for name in ALL:
        lab[name].event(OCFS2, "group_finished", fs=vm.uuid)
    runs_everywhere(lab, vm)
    lab.rest()
    assert not changes(n1, "n3", before)


@pytest.mark.long
def test_a_corosync_that_exits_before_it_gets_the_token_is_not_taken_for_failed(shared: Shared) -> None:
    lab = shared(3, Settings(restart=120.0, grace=120.0, corosync=cluster.Settings(token=5000)))
    vm, peers = everywhere(lab, "slow"), cycle([(1, 2), (2, 1)])
    with ThreadPoolExecutor() as pool:
        stop = pool.submit(lab.force_engine_to_stop, "n3")

        def has_exited() -> bool:
            """Only one peer runs at a time, which slows the token down."""
            paused, running = next(peers)
            lab.cluster.pause(paused)
            lab.cluster.resume(running)
            time.sleep(0.25)
            return not lab.cluster.seats[3].lives()

        until("corosync has exited", has_exited)
    for number in (1, 2):
        lab.cluster.resume(number)
    stop.result()
    lab["n1"].event(OCFS2, "life_lost", fs=vm.uuid)
    lab.start_engine("n3")
    runs_everywhere(lab, vm)
    assert not lab["n1"].lines(OCFS2, "fence_begun")


@pytest.mark.long
def test_groups_resume_after_one_node_is_partitioned_and_returns(shared: Shared) -> None:
    lab = shared(3, MANUAL)
    vm = everywhere(lab, "cut")
    lab.cut(["n3"])
    lab["n3"].until_ocfs2("it has no quorum", lambda r: r.engine.up and not r.engine.quorate)
    for name in ALL:
        lab[name].group(vm, "stopped")
    lab["n1"].until_ocfs2("it has quorum", lambda r: r.engine.quorate)
    lab.heal()
    runs_everywhere(lab, vm)


@pytest.mark.long
def test_an_operator_acknowledges_a_fence(shared: Shared) -> None:
    lab = shared(3, MANUAL)
    vm = everywhere(lab, "acked")
    n1 = lab["n1"]
    lab.power_off("n3")
    n1.group(vm, "stopped", lost=["n3"])
    assert not n1.until_ocfs2("fencing is manual", lambda r: r.fencing.kind == "manual").fencing.alone
    n1.queued("n3")
    n1.fenced("n3")
    for name in ("n1", "n2"):
        lab[name].group(vm, members=["n1", "n2"], links=[1, 2], lost=[])
        lab[name].event(O2CB, "node_removed", number=3)
    assert [call.split()[0] for call in changes(n1, "n3")[-2:]] == ["unlink", "rmdir"]
    lab.power_on("n3")
    lab["n3"].ready()
    lab["n3"].mount(vm, "/acked")
    runs_everywhere(lab, vm)


@pytest.mark.long
def test_running_node_that_was_acknowledged_as_fenced_resets_itself(shared: Shared) -> None:
    """The operator was wrong: n3 is only cut off. It must never continue as a member."""
    lab = shared(3, MANUAL)
    vm = everywhere(lab, "wrong")
    n1 = lab["n1"]
    lab.cut(["n3"])
    n1.group(vm, "stopped", lost=["n3"])
    n1.fenced("n3")
    for name in ("n1", "n2"):
        lab[name].group(vm, members=["n1", "n2"], links=[1, 2], lost=[])
    assert is_mounted(lab["n3"], vm)
    lab.heal()
    until("n3 has reset itself", lambda: not lab.is_on("n3"))
    for name in ("n1", "n2"):
        lab[name].group(vm, members=["n1", "n2"], links=[1, 2], lost=[])


@pytest.mark.long
def test_the_node_list_changes_and_the_tree_follows(shared: Shared) -> None:
    """Added, moved and removed by corosync-cfgtool -R; no daemon is restarted for it."""
    lab = shared(3, MANUAL)
    pids = {(name, daemon): lab[name].process(daemon).pid for name in ALL for daemon in DAEMONS}
    vm = everywhere(lab, "moves")
    n4 = lab[lab.add_node(4)]
    lab.start_daemons("n4")
    n4.mount(vm, "/moves")
    runs_everywhere(lab, vm)
    assert lab["n1"].addresses()["n4"] == "10.99.0.4"

    n4.umount("/moves")
    has_left(lab, vm, "n4")
    power.power_off(lab.sandbox, "n4")
    until("n4's node entry is removed", lambda: "n4" not in lab["n1"].addresses())
    lab.power_on("n4", "10.99.0.44")
    n4.ready()
    n4.mount(vm, "/moves")
    runs_everywhere(lab, vm)
    assert {node.addresses()["n4"] for node in lab.nodes.values()} == {"10.99.0.44"}

    n4.umount("/moves")
    has_left(lab, vm, "n4")
    lab.power_off("n4")
    lab.remove_node("n4")
    until("n4's node entry is removed on all nodes", lambda: not any("n4" in lab[name].addresses() for name in ALL))
    runs_everywhere(lab, vm)
    assert pids == {(name, daemon): lab[name].process(daemon).pid for name in ALL for daemon in DAEMONS}


@pytest.mark.long
def test_corosync_shutdown_is_vetoed_while_a_group_is_live(shared: Shared) -> None:
    lab = shared(3, MANUAL)
    vm = everywhere(lab, "asks")
    n3 = lab["n3"]
    done = lab.cluster.run(3, ("corosync-cfgtool", "-H"))
    assert "Could not shutdown" in done.stderr
    assert lab.cluster.seats[3].lives()
    refused = n3.event(OCFS2, "shutdown_answered")
    assert refused["allow"] is False
    assert "asks" in refused["cause"] or vm.uuid in refused["cause"]
    n3.umount("/asks")
    has_left(lab, vm, "n3")

    def has_ended() -> bool:
        """The service lock is released a moment after the group is left."""
        lab.cluster.run(3, ("corosync-cfgtool", "-H"))
        return not lab.cluster.seats[3].lives()

    until("corosync on n3 has exited", has_ended)
    # It has left cleanly, so no node has failed.
    lab["n1"].until_o2cb("n3 is no member", lambda r: r.engine.members == (1, 2))
    for name in ("n1", "n2"):
        lab[name].group(vm, members=["n1", "n2"], links=[1, 2], lost=[])
        assert not lab[name].lines(OCFS2, "life_lost")


@pytest.mark.long
def test_a_node_that_nobody_has_seen_is_fenced_before_the_first_mount() -> None:
    with RealLab.of(3, SOON, daemons=False) as lab:
        lab.power_off("n3")
        lab.rings(["n1", "n2"])
        lab.start_daemons("n1", "n2")
        vm = lab.volume("first")
        lab["n1"].mount(vm, "/first")
        a_fence_was_answered(lab)
        lab["n2"].mount(vm, "/first")
        lab.rest()
        assert not lab.violations(at_rest=True)


@pytest.mark.long
def test_a_node_that_nobody_has_seen_waits_for_an_operator() -> None:
    with RealLab.of(3, Settings(fencing="manual", join_delay=1.0), daemons=False) as lab:
        lab.power_off("n3")
        lab.rings(["n1", "n2"])
        lab.start_daemons("n1", "n2")
        vm = lab.volume("first")
        mount = lab["n1"].begin_mount(vm, "/first")
        for name in ("n1", "n2"):  # an acknowledgement is accepted for a node that a group waits for, here on n2
            lab[name].until_ocfs2(
                "n3 blocks it", lambda r: any(lost.name == "n3" for group in r.groups for lost in group.lost)
            )
        assert not mount.ended()
        lab["n2"].fenced("n3")
        mount.check()
        lab.rest()
        assert not lab.violations(at_rest=True)
