"""Smoke tests: sandbox nodes with both daemons, as processes on real sockets."""

import contextlib
import fcntl
import json
import os
import signal
import socket
import time
from pathlib import Path

import pytest

from libo2cb.client.join import DaemonRefused, GroupJoin, group_leave
from libo2cb.client.report import ask
from libo2cb.sandbox import power
from libo2cb.sandbox.homes import NodeSettings
from libo2cb.status.schema import Ocfs2Report
from protocol import client
from tests.process.conftest import Up
from tests.process.lab import Lab
from tests.process.node import CLUSTER, OCFS2, TRUSTED, Node, Volume, exit_code
from tests.support.kernel_journal import read_journal
from tests.support.waiting import DEADLINE, until

pytestmark = pytest.mark.process

SETTINGS = NodeSettings(join_delay=0.5)


@pytest.fixture
def node(up: Up) -> Node:
    """The only node of a lab, with both daemons ready."""
    return up(1, SETTINGS)["n1"]


@pytest.fixture
def volume(node: Node) -> Volume:
    return node.lab.volume("vm")


def begin_join(node: Node, volume: Volume) -> GroupJoin:
    return GroupJoin(volume.uuid, CLUSTER, str(volume.path), socket_name=str(node.home.clients), trusted_uids=TRUSTED)


def regions(node: Node) -> dict[str, list[str]]:
    """The links of each region in the node's kernel."""
    return {region: node.kernel.links(CLUSTER, region) for region in node.kernel.regions(CLUSTER)}


def test_mount_joins_the_group_and_unmount_leaves_it(node: Node, volume: Volume) -> None:
    daemon = node.process(OCFS2)
    node.mount(volume, "/mnt/a")
    report = node.until_ocfs2(
        "the group runs", lambda r: any(g.state == "running" and g.mount_points for g in r.groups)
    )
    (group,) = report.groups
    assert group.fs == volume.uuid
    assert [(m.name, m.phase) for m in group.members] == [("n1", "running")]
    assert group.mount_points == ("/mnt/a",)
    assert group.links == (1,)
    assert group.device == str(volume.path)
    assert report.live_regions == 1
    assert report.o2cb
    assert regions(node) == {volume.uuid: ["n1"]}

    # Invariant 15: while it is mounted, no signal ends the daemon, and none is remembered.
    daemon.kill(signal.SIGTERM)
    node.until_ocfs2("the signal was refused", lambda r: r.signals_refused == {"SIGTERM": 1})
    assert daemon.alive()

    node.mounts.leave("/mnt/a")
    with contextlib.suppress(DaemonRefused):  # the daemon may have seen the mount go, and left already
        group_leave(volume.uuid, socket_name=str(node.home.clients), trusted_uids=TRUSTED)
    node.until_ocfs2("the group is left", lambda r: not r.groups and r.live_regions == 0)
    assert regions(node) == {}
    daemon.kill(signal.SIGTERM)
    assert exit_code(daemon) == 0
    assert node.lines(OCFS2)[-1]["event"] == "exiting"


@pytest.mark.long
def test_a_group_outlives_its_daemon(node: Node, volume: Volume) -> None:
    node.mount(volume, "/mnt/a")
    node.until_ocfs2("the group runs", lambda r: any(g.state == "running" and g.mount_points for g in r.groups))
    before = node.process(OCFS2)
    before.kill(signal.SIGKILL)
    assert exit_code(before) == -signal.SIGKILL
    assert regions(node) == {volume.uuid: ["n1"]}
    node.start(OCFS2)
    report = node.until_ocfs2("the group runs again", lambda r: any(g.state == "running" for g in r.groups))
    assert report.groups[0].mount_points == ("/mnt/a",)
    assert [call.split()[0] for call in node.calls("symlink", "unlink")] == ["symlink"]

    # An unmount without UNMOUNT: the mount table is enough (invariant 12).
    node.mounts.leave("/mnt/a")
    node.until_ocfs2("the group is left", lambda r: not r.groups)
    assert regions(node) == {}


def test_mount_table_decides_when_a_client_exits_without_a_result(node: Node, volume: Volume) -> None:
    for mounts in (False, True):
        with begin_join(node, volume) as join:
            join.wait(timeout=DEADLINE)
            if mounts:
                node.mounts.enter(str(volume.path), "/mnt/a", volume.uuid)
        if mounts:
            report = node.until_ocfs2("it is used", lambda r: bool(r.groups and r.groups[0].holders))
            assert runs_on(report, "n1")
            assert [h.service for h in report.groups[0].holders] == ["ocfs2"]
        else:
            node.until_ocfs2("the group is left", lambda r: not r.groups)


@pytest.mark.long
def test_a_daemon_is_replaced_under_a_live_mount(node: Node, volume: Volume) -> None:
    node.mount(volume, "/mnt/a")
    node.until_ocfs2("the group runs", lambda r: any(g.state == "running" and g.mount_points for g in r.groups))
    before = node.process(OCFS2)
    output = ask(OCFS2, str(node.home.clients), TRUSTED, client.Replace())
    assert output.code == 0
    assert exit_code(before) == 0
    assert regions(node) == {volume.uuid: ["n1"]}
    node.start(OCFS2)
    node.until_ocfs2("the group runs again", lambda r: runs_on(r, "n1") and r.groups[0].mount_points == ("/mnt/a",))


def test_a_held_device_keeps_the_group_until_it_is_free(node: Node, volume: Volume) -> None:
    node.mount(volume, "/mnt/a")
    node.mounts.hold(str(volume.path))
    node.mounts.leave("/mnt/a")
    group_leave(volume.uuid, socket_name=str(node.home.clients), trusted_uids=TRUSTED)
    report = node.until_ocfs2(
        "the wait for the device is reported", lambda r: any("is held" in (g.waits_for or "") for g in r.groups)
    )
    assert report.groups[0].state == "leaving"
    assert regions(node) == {volume.uuid: ["n1"]}
    node.mounts.release(str(volume.path))
    node.until_ocfs2("the group is left", lambda r: not r.groups)


def test_daemon_exits_and_names_the_holder_when_its_socket_is_in_use(up: Up) -> None:
    node = up(1, SETTINGS, daemons=False)["n1"]
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as thief:
        thief.bind(str(node.home.clients))
        thief.listen()
        assert exit_code(node.start(OCFS2)) == 1
    (taken,) = node.lines(OCFS2, "name_taken")
    assert taken["pid"] == os.getpid()
    # The second daemon never joined the CPG group.
    assert all(json.loads(line)["op"] != "attach" for line in node.lab.sandbox.history.read_text().splitlines())


def test_report_is_answered_while_a_kernel_call_hangs(node: Node, volume: Volume) -> None:
    """Holding the sandbox kernel's lock blocks every call. The daemon's worker thread waits, but its loop does not."""
    with begin_join(node, volume) as join:
        join.wait(timeout=DEADLINE)
        node.mounts.enter(str(volume.path), "/mnt/a", volume.uuid)
        join.complete(0)
    with (node.home.root / "kernel" / "lock").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        node.mounts.leave("/mnt/a")
        daemon = node.process(OCFS2)
        blocked = f" {daemon.pid} "
        locks = Path("/proc/locks")
        until(
            "its call waits for the lock",
            lambda: any("->" in line and blocked in line for line in locks.read_text().splitlines()),
        )
        daemon.kill(signal.SIGTERM)
        report = node.ocfs2()
        assert report is not None
        assert (report.groups[0].state, report.groups[0].links) == ("leaving", (1,))
        assert regions(node) == {volume.uuid: ["n1"]}
    node.until_ocfs2("the group is left", lambda r: not r.groups)


def runs_on(report: Ocfs2Report, *names: str) -> bool:
    """Whether the group runs with these members."""
    return any(g.state == "running" and tuple(m.name for m in g.members) == names for g in report.groups)


@pytest.mark.long
def test_partitioned_node_is_fenced_by_the_command(up: Up) -> None:
    lab = up(3, NodeSettings(join_delay=60.0))
    volume = lab.volume("vm")
    n1, n2, n3 = lab.nodes.values()
    for node in lab.nodes.values():
        node.mount(volume, "/mnt/a")
    n1.until_ocfs2("all are members", lambda r: runs_on(r, "n1", "n2", "n3"))
    lab.hub("cut", groups=[["n1", "n2"], ["n3"]])
    n1.until_ocfs2("n3 was recovered", lambda r: runs_on(r, "n1", "n2") and r.last_death is not None)
    assert not lab.is_on("n3")
    assert not power.live_processes(n3.home)
    assert regions(n1) == regions(n2) == {volume.uuid: ["n1", "n2"]}

    def answers() -> list[dict[str, object]]:
        return n1.lines(OCFS2, "fence_answered") + n2.lines(OCFS2, "fence_answered")

    until("the fence is answered", lambda: bool(answers()))
    (answered,) = answers()
    assert answered["code"] == 0
    assert "n3 is off" in str(answered["output"])


@pytest.mark.long
def test_node_that_others_have_recovered_resets_itself() -> None:
    """With fencing "none", n3 is only assumed to be off.

    It returns when the network heals, and resets (invariant 9). The false assumption violates invariant 11, so this
    lab does not come from `up`, which checks all invariants.
    """
    with Lab.up(3, NodeSettings(fencing="none", join_delay=60.0)) as lab:
        volume = lab.volume("vm")
        n1, _, n3 = lab.nodes.values()
        n1.mount(volume, "/mnt/a")
        n3.mount(volume, "/mnt/a")
        n1.until_ocfs2("both are members", lambda r: runs_on(r, "n1", "n3"))
        lab.hub("cut", groups=[["n1", "n2"], ["n3"]])
        n1.until_ocfs2("n3 was recovered", lambda r: runs_on(r, "n1"))
        assert n3.process(OCFS2).alive()
        lab.hub("heal")
        until("n3 is off", lambda: not lab.is_on("n3"))
        assert not power.live_processes(n3.home)
        assert "put_out" in [line["event"] for line in n3.lines(OCFS2)]
        assert "power_off" in [call["call"] for call in read_journal(n3.home.log / "kernel.jsonl")]


@pytest.mark.long
def test_idle_daemon_does_not_wake_up(node: Node, volume: Volume) -> None:
    node.mount(volume, "/mnt/a")
    node.until_ocfs2("the group runs", lambda r: any(g.state == "running" and g.mount_points for g in r.groups))
    pid = node.process(OCFS2).pid

    def switches() -> int:
        status = Path(f"/proc/{pid}/status").read_text()
        return sum(int(line.split()[1]) for line in status.splitlines() if "ctxt_switches" in line)

    # Two seconds without a wake-up: no timer in this state is longer than that, and none should be armed.
    for _ in range(30):
        before = switches()
        time.sleep(2.0)
        if switches() == before:
            return
    raise AssertionError("the daemon keeps waking up")
