"""The controller's side of the client protocol: mounts, holders and client exits, from MOUNT to the leave.

runtime/test_client_server.py covers invalid requests, deadlines and requests that only root may send.
"""

from errno import EBUSY, EINVAL, ENOENT, ETIMEDOUT

import pytest

from libo2cb.engine.port import EngineDown
from libo2cb.events import Event, Log
from ocfs2_controld.core import actions as do
from ocfs2_controld.core import events as ev
from ocfs2_controld.core.filesystem import Usage
from protocol.client import (
    MountResult,
)
from tests.cluster.manual import Caller, F, ManualCluster
from tests.cluster.simulated import uuid

ALREADY = 114
TOOLS = ["fsck.ocfs2", "tunefs.ocfs2", "mkfs.ocfs2"]
MINE = "a region of my own"


def admitted_caller(cluster: ManualCluster, service: str = "ocfs2") -> Caller:
    """A client whose MOUNT was answered with 0 or 114, and that has not sent MRESULT."""
    caller = cluster.call()
    caller.mount(service)
    cluster.settle()
    assert caller.codes in ([0], [ALREADY])
    return caller


# mounts of 1.8.7


def test_the_first_mount_waits_for_the_join_and_ends_with_mresult() -> None:
    cluster = ManualCluster()
    caller = cluster.call()
    assert caller.mount() == []
    assert cluster.usage() is Usage.JOINING
    cluster.settle()
    assert caller.statuses == [(0, "OK")]
    assert cluster.here.kernel.links == {(F, "n1")}
    cluster.mounted("/mnt")
    assert caller.result() == [(0, "OK")]
    assert cluster.usage() is Usage.USED
    assert cluster.local.mount_points == ("/mnt",)
    assert cluster.local.label == "F"


def test_mounter_is_answered_after_all_links_exist() -> None:
    cluster = ManualCluster(2)
    other = cluster.client(2, "F")
    cluster.settle()
    assert cluster.nodes[2].clients.get(other) is None, "its mount is finished"
    caller = cluster.call()
    caller.mount()
    while not caller.codes:
        cluster.do(cluster.choices()[0])
    assert (F, "n1") in cluster.nodes[2].kernel.links
    assert {(F, "n1"), (F, "n2")} <= cluster.here.kernel.links


def test_further_mount_gets_114_and_one_unmount_does_not_end_the_others() -> None:
    cluster = ManualCluster()
    cluster.used("ocfs2")
    caller = cluster.call()
    assert caller.mount() == [(ALREADY, "Already mounted, go ahead")]
    cluster.mounted("/mnt/0", "/mnt/1")
    assert caller.result() == [(0, "OK")]

    cluster.mounted("/mnt/1")
    assert cluster.call("ocfs2_hb_ctl").unmount() == [(0, "OK")]
    cluster.settle()
    assert cluster.usage() is Usage.USED
    assert cluster.here.kernel.links

    cluster.mounted()
    assert cluster.call("ocfs2_hb_ctl").unmount() == [(0, "OK")]
    cluster.settle()
    assert cluster.left


def test_repeated_unmount_is_decided_by_the_mount_table() -> None:
    cluster = ManualCluster()
    cluster.used("ocfs2")
    for _ in range(3):
        assert cluster.call("ocfs2_hb_ctl").unmount() == [(0, "OK")]
        cluster.settle()
        assert cluster.usage() is Usage.USED
        assert list(cluster.services) == ["ocfs2"], "the mount should still be listed"
    cluster.mounted()
    cluster.settle()
    assert cluster.left


def test_an_unmount_is_answered_at_once_without_quorum() -> None:
    cluster = ManualCluster(3)
    cluster.used("ocfs2")
    for number in (2, 3):
        cluster.power_off(number)
    cluster.settle()
    assert not cluster.state.engine.quorate
    cluster.mounted()
    assert cluster.call("ocfs2_hb_ctl").unmount() == [(0, "OK")]
    cluster.settle()
    assert cluster.left, "a leave must not wait for other nodes (invariant 18)"


def test_a_filesystem_seen_mounted_and_then_gone_is_left_without_an_unmount() -> None:
    cluster = ManualCluster()
    cluster.used("ocfs2")
    cluster.mounted()
    cluster.settle()
    assert cluster.left


@pytest.mark.parametrize("usage", [Usage.MOUNTING, Usage.MOUNTING_AGAIN, Usage.RELEASING], ids=lambda x: x.name)
def test_a_stopped_group_is_reported_beside_the_wait_for_its_client_or_device(usage):
    cluster = ManualCluster()
    if usage is not Usage.MOUNTING:
        cluster.used("ocfs2")
    if usage is Usage.RELEASING:
        cluster.here.busy.add("F")
        cluster.mounted()
    else:
        admitted_caller(cluster)
    cluster.wait(10)
    cluster.ocfs2(1, EngineDown("it was killed"))
    cluster.wait(6)
    assert cluster.usage() is usage
    waits = [dict(a.fields)["what"] for a in cluster.done if isinstance(a, Log) and a.event is Event.WAITING]
    assert [what.split()[0] for what in waits] == ["leave" if usage is Usage.RELEASING else "mount", "the", "START"]


def test_lazy_unmount_keeps_the_group_until_the_device_is_free() -> None:
    cluster = ManualCluster()
    cluster.used("ocfs2")
    cluster.here.busy.add("F")
    cluster.mounted()
    assert cluster.call("ocfs2_hb_ctl").unmount() == [(0, "OK")]
    cluster.wait(60)
    assert cluster.usage() is Usage.RELEASING
    assert cluster.here.kernel.links == {(F, "n1")}
    assert cluster.local.running
    assert any(
        isinstance(a, Log) and a.event is Event.WAITING and "somebody holds it" in dict(a.fields)["cause"]  # type: ignore[operator]
        for a in cluster.done
    ), "a wait must be logged with its reason (invariant 17)"
    cluster.here.busy.clear()
    cluster.wait(2)
    assert cluster.left


def test_the_device_is_never_opened_exclusively_between_mount_and_its_outcome() -> None:
    cluster = ManualCluster()
    caller = admitted_caller(cluster)
    cluster.wait(30)
    cluster.mounted("/mnt")
    caller.result()
    cluster.wait(30)
    assert not [a for a in cluster.done if isinstance(a, do.CheckDevice)]


def test_mount_that_reappears_while_the_device_is_awaited_is_kept() -> None:
    cluster = ManualCluster()
    cluster.used("ocfs2")
    cluster.here.busy.add("F")
    cluster.mounted()
    waiter = cluster.call()
    assert waiter.mount() == []
    cluster.mounted("/mnt")
    assert waiter.codes == [ALREADY]
    cluster.mounted("/mnt", "/mnt2")
    waiter.result()
    assert cluster.usage() is Usage.USED
    cluster.here.busy.clear()
    cluster.wait(5)
    assert cluster.usage() is Usage.USED


# a mount during a leave


@pytest.mark.parametrize("busy", [True, False], ids=["releasing", "leaving"])
def test_a_mount_during_a_leave_waits_for_the_leave_and_then_joins(busy: bool) -> None:
    cluster = ManualCluster()
    cluster.used("ocfs2")
    if busy:
        cluster.here.busy.add("F")
    cluster.mounted()
    assert cluster.usage() is (Usage.RELEASING if busy else Usage.LEAVING)
    waiter, second = cluster.call(), cluster.call()
    assert waiter.mount() == []
    assert second.mount() == [(EBUSY, "Another mount is in progress")]
    begun = len(cluster.done)
    cluster.here.busy.clear()
    cluster.wait(2)
    assert waiter.statuses == [(0, "OK")]
    events = [a.event for a in cluster.done[begun:] if isinstance(a, Log)]
    assert events.index(Event.LEFT) < events.index(Event.JOIN_ASKED)
    cluster.mounted("/mnt")
    assert waiter.result() == [(0, "OK")]
    assert cluster.usage() is Usage.USED


def test_client_waiting_for_a_leave_may_disconnect() -> None:
    cluster = ManualCluster()
    cluster.used("ocfs2")
    cluster.here.busy.add("F")
    cluster.mounted()
    waiter = cluster.call()
    waiter.mount()
    waiter.close()
    cluster.here.busy.clear()
    cluster.wait(2)
    assert cluster.left
    assert waiter.codes == []


def test_client_waiting_for_a_leave_learns_at_its_deadline_what_uses_the_device() -> None:
    cluster = ManualCluster()
    cluster.used("ocfs2")
    cluster.here.busy.add("F")
    cluster.mounted()
    waiter = cluster.call()
    waiter.mount()
    cluster.wait(301)
    assert waiter.codes == [ETIMEDOUT]
    assert "gave up after 300 s" in waiter.statuses[0][1]
    assert "somebody holds it" in waiter.statuses[0][1]
    cluster.here.busy.clear()
    cluster.wait(2)
    assert cluster.left


def test_another_device_with_the_same_uuid_does_not_end_the_wait_for_the_first() -> None:
    """A snapshot of F is mounted while `umount -l` still holds F. The daemon must keep checking F's device."""
    cluster = ManualCluster()
    cluster.used("ocfs2")
    cluster.here.busy.add("F")
    cluster.mounted()
    cluster.done.clear()
    answer = cluster.call().mount(device="snapshot")
    cluster.wait(5)
    assert {a.path for a in cluster.done if isinstance(a, do.CheckDevice)} == {"/dev/F"}
    assert [code for code, _ in answer] == [EINVAL]


# clients of 2007: the service is the mount point


def test_clients_of_2007_mount_unmount_and_are_told_apart_by_their_mount_points() -> None:
    cluster = ManualCluster()
    cluster.used("/mnt/a")
    again = cluster.call().mount("/mnt/a")
    assert again[0][0] == EBUSY
    assert f"Filesystem {F} is already mounted on /mnt/a" in again[0][1]

    second = cluster.call()
    assert [code for code, _ in second.mount("/mnt/b")] == [ALREADY]
    cluster.mounted("/mnt/a", "/mnt/b")
    assert second.result(0, "/mnt/b") == [(0, "OK")]
    assert sorted(cluster.services) == ["/mnt/a", "/mnt/b"]

    cluster.mounted("/mnt/b")
    assert cluster.call("umount.ocfs2").unmount("/mnt/a") == [(0, "OK")]
    cluster.settle()
    assert cluster.usage() is Usage.USED
    assert sorted(cluster.services) == ["/mnt/b"]
    cluster.mounted()
    assert cluster.call("umount.ocfs2").unmount("/mnt/b") == [(0, "OK")]
    cluster.settle()
    assert cluster.left


def test_a_mount_point_that_the_table_no_longer_shows_can_be_mounted_again() -> None:
    cluster = ManualCluster()
    cluster.used("/mnt/a", "/mnt/b")
    cluster.mounted("/mnt/b")
    again = cluster.call()
    assert [code for code, _ in again.mount("/mnt/a")] == [ALREADY]
    cluster.mounted("/mnt/a", "/mnt/b")
    assert again.result(0, "/mnt/a") == [(0, "OK")]


def test_dead_client_of_2007_has_mounted_only_what_the_table_shows() -> None:
    cluster = ManualCluster()
    cluster.used("/mnt/a")
    admitted_caller(cluster, "/mnt/b").close()
    assert sorted(cluster.services) == ["/mnt/a"]
    assert cluster.usage() is Usage.USED


# holders: tools, and regions started by hand


@pytest.mark.parametrize("tool", TOOLS)
@pytest.mark.parametrize("end", ["unmount", "process"])
def test_a_tool_holds_until_unmount_or_the_end_of_its_process(tool: str, end: str) -> None:
    cluster = ManualCluster()
    caller = cluster.call(tool)
    caller.mount(tool)
    cluster.settle()
    assert caller.result(0, tool) == [(0, "OK")]
    watched = [a for a in cluster.done if isinstance(a, do.WatchProcess)]
    assert [(a.pid, a.started) for a in watched] == [(caller.peer.pid, caller.peer.started)]
    caller.close()
    cluster.settle()
    assert cluster.usage() is Usage.USED, "closing the connection must not end the tool's hold"
    if end == "unmount":
        assert cluster.call(tool).unmount(tool) == [(0, "OK")]
    else:
        cluster.ocfs2(1, ev.ProcessEnded(caller.peer.pid, caller.peer.started + 1))
        cluster.settle()
        assert cluster.usage() is Usage.USED, "another process with the same pid"
        cluster.ocfs2(1, ev.ProcessEnded(caller.peer.pid, caller.peer.started))
    cluster.settle()
    assert cluster.left


def test_second_tool_is_told_the_pid_of_the_running_one() -> None:
    cluster = ManualCluster()
    cluster.used("fsck.ocfs2")
    code, text = cluster.call("fsck.ocfs2").mount("fsck.ocfs2")[0]
    assert code == EBUSY
    assert "fsck.ocfs2" in text
    assert "pid" in text


def test_tool_can_report_a_dlm_failure_as_a_com_err_code() -> None:
    cluster = ManualCluster()
    caller = admitted_caller(cluster, "fsck.ocfs2")
    assert caller.result(-1485330940, "fsck.ocfs2") == [(0, "OK")]
    cluster.settle()
    assert cluster.left


def test_manual_region_ends_only_by_unmount() -> None:
    cluster = ManualCluster()
    caller = admitted_caller(cluster, MINE)
    assert caller.result(0, MINE) == [(0, "OK")]
    caller.close()
    cluster.ocfs2(1, ev.ProcessEnded(caller.peer.pid, caller.peer.started))
    cluster.wait(1000)
    assert cluster.usage() is Usage.USED
    assert cluster.call("ocfs2_hb_ctl").unmount("somebody else's")[0][0] == ENOENT
    assert cluster.call("ocfs2_hb_ctl").unmount(MINE) == [(0, "OK")]
    cluster.settle()
    assert cluster.left


def test_mounts_and_holders_each_keep_the_group() -> None:
    cluster = ManualCluster()
    cluster.used("ocfs2", "fsck.ocfs2", MINE)
    cluster.mounted()
    assert cluster.call("ocfs2_hb_ctl").unmount() == [(0, "OK")], "it comes from inside the last umount(2)"
    assert cluster.call("ocfs2_hb_ctl").unmount()[0][0] == ENOENT
    assert sorted(cluster.services) == sorted([MINE, "fsck.ocfs2"])
    assert cluster.call("fsck.ocfs2").unmount("fsck.ocfs2") == [(0, "OK")]
    cluster.settle()
    assert cluster.usage() is Usage.USED
    assert cluster.call().unmount(MINE) == [(0, "OK")]
    cluster.settle()
    assert cluster.left


# clients that die, and answers that cannot be delivered


@pytest.mark.parametrize("join_sent", [True, False], ids=["join sent", "join not sent"])
def test_a_client_that_dies_before_its_status_leaves_nothing(join_sent: bool) -> None:
    cluster = ManualCluster() if join_sent else ManualCluster(1, up=())
    if not join_sent:
        cluster.start_ocfs2(1)
        cluster.here.power = True
    caller = cluster.call()
    assert caller.mount() == []
    caller.close()
    cluster.settle()
    assert F not in cluster.state.locals
    assert F not in cluster.here.kernel.regions
    assert caller.codes == []


def test_a_withdrawal_that_comes_too_late_ends_in_a_leave() -> None:
    cluster = ManualCluster(2)
    cluster.client(2, "F")
    cluster.settle()
    caller = cluster.call()
    caller.mount()
    while (F, "n1") not in cluster.nodes[2].kernel.links:
        cluster.do(cluster.choices()[0])
    caller.close()
    cluster.settle()
    assert cluster.left
    assert (F, "n1") not in cluster.nodes[2].kernel.links
    assert caller.codes == []


@pytest.mark.parametrize("mounted", [True, False])
def test_a_client_that_dies_after_its_status_is_resolved_by_the_kernel(mounted: bool) -> None:
    cluster = ManualCluster()
    caller = admitted_caller(cluster)
    if mounted:
        cluster.here.mounts["F"] = ["/mnt"]
    caller.close()
    cluster.settle()
    if mounted:
        assert cluster.usage() is Usage.USED
        assert list(cluster.services) == ["ocfs2"]
        cluster.mounted()
        cluster.settle()
    assert cluster.left


@pytest.mark.parametrize("mounted", [True, False])
@pytest.mark.parametrize("service", ["ocfs2", "/mnt/b", "fsck.ocfs2"])
def test_client_dying_after_114_does_not_affect_the_others(mounted: bool, service: str) -> None:
    cluster = ManualCluster()
    cluster.used("ocfs2")
    caller = admitted_caller(cluster, service)
    if mounted:
        cluster.here.mounts["F"].append("/mnt/b")
    caller.close()
    cluster.settle()
    assert cluster.usage() is Usage.USED
    assert "fsck.ocfs2" not in cluster.services, "a tool holds only after its MRESULT"
    assert cluster.call().mount()[0][0] == ALREADY, "the next client should be served"


def test_mount_may_appear_in_the_table_after_the_client_has_exited() -> None:
    """The device is still in use, so the group is kept until the table is read, and then permanently."""
    cluster = ManualCluster()
    caller = admitted_caller(cluster)
    cluster.here.busy.add("F")
    cluster.ocfs2(1, ev.ClientClosed(caller.connection))
    assert cluster.usage() is Usage.RELEASING
    cluster.mounted("/mnt")
    cluster.wait(5)
    assert cluster.usage() is Usage.USED
    assert cluster.here.kernel.links


def test_client_exit_after_mresult_changes_nothing() -> None:
    cluster = ManualCluster()
    cluster.used("ocfs2")
    caller = cluster.call()
    caller.mount()
    caller.result()
    caller.close()
    cluster.settle()
    assert cluster.usage() is Usage.USED
    assert caller.connection not in cluster.state.sessions


# MRESULT


@pytest.mark.parametrize("code", [19, -1485330940, 2**31 - 1, -(2**31)])
def test_a_first_mount_that_failed_is_left_and_mresult_never_echoes_its_error(code: int) -> None:
    cluster = ManualCluster()
    caller = admitted_caller(cluster)
    assert caller.result(code) == [(0, "OK")]
    cluster.settle()
    assert cluster.left


def test_a_further_mount_that_failed_keeps_the_first() -> None:
    cluster = ManualCluster()
    cluster.used("ocfs2")
    assert admitted_caller(cluster).result(5) == [(0, "OK")]
    cluster.settle()
    assert cluster.usage() is Usage.USED


def test_mount_that_is_gone_before_its_mresult_is_left() -> None:
    """A mounts, B unmounts at once, and only then A's MRESULT 0 arrives. The table decides (invariant 12)."""
    cluster = ManualCluster()
    caller = admitted_caller(cluster)
    cluster.mounted("/mnt")
    cluster.mounted()
    cluster.call("ocfs2_hb_ctl").unmount()
    assert caller.result() == [(0, "OK")]
    cluster.settle()
    assert cluster.left


def test_mount_that_no_table_shows_is_trusted_until_unmount() -> None:
    """The daemon cannot see a mount in another mount namespace."""
    cluster = ManualCluster()
    caller = admitted_caller(cluster)
    assert caller.result() == [(0, "OK")]
    cluster.wait(1000)
    assert cluster.usage() is Usage.USED
    assert cluster.call("ocfs2_hb_ctl").unmount() == [(0, "OK")]
    cluster.settle()
    assert cluster.left


@pytest.mark.parametrize(
    ("message", "code"),
    [
        (MountResult("ocfs2", uuid("G"), 0, "ocfs2"), EINVAL),
        (MountResult("ocfs2", "rubbish", 0, "ocfs2"), EINVAL),
        (MountResult("ocfs2", F, 0, "/wrong"), ENOENT),
        (MountResult("ext4", F, 0, "ocfs2"), EINVAL),
    ],
)
def test_mismatched_mresult_is_refused_and_the_operation_stays_open(message: MountResult, code: int) -> None:
    cluster = ManualCluster()
    caller = admitted_caller(cluster)
    for _ in range(3):
        assert [c for c, _ in caller.send(message)] == [code]
        assert cluster.usage() is Usage.MOUNTING
    cluster.mounted("/mnt")
    assert caller.result() == [(0, "OK")]
    assert cluster.usage() is Usage.USED


def test_an_mresult_with_a_bad_number_leaves_the_operation_open() -> None:
    cluster = ManualCluster()
    caller = admitted_caller(cluster)
    text = "Invalid error code string: zz"
    assert caller.garble(EINVAL, text) == [(EINVAL, text)]
    assert caller.result() == [(0, "OK")]


def test_an_mresult_without_its_mount_is_answered_22() -> None:
    cluster = ManualCluster()
    assert cluster.call().result() == [(EINVAL, "Client is not attached to a mountgroup")]
    caller = cluster.call()
    caller.mount()
    assert caller.result() == [(EINVAL, "MRESULT before the answer to MOUNT")]
    cluster.settle()
    assert caller.codes == [EINVAL, 0], "its MOUNT should still be answered"
    assert cluster.call().result()[0][0] == EINVAL, "another connection cannot send the result"
    caller.result(5)
    assert caller.result()[0][0] == EINVAL, "a second MRESULT should be refused"


# busy


@pytest.mark.parametrize("waits", [True, False], ids=["waiting", "answered"])
def test_one_connection_mounts_one_thing_at_a_time(waits: bool) -> None:
    cluster = ManualCluster()
    caller = cluster.call()
    caller.mount()
    if not waits:
        cluster.settle()
    assert caller.mount(fs="G") == [(EBUSY, "Another mount is in progress")]
    assert uuid("G") not in cluster.state.locals
    cluster.settle()
    assert caller.codes == ([EBUSY, 0] if waits else [0, EBUSY])
    assert caller.result() == [(0, "OK")]
    assert caller.mount(fs="G") == []
    cluster.settle()
    assert caller.codes[-1] == 0, "a connection can mount again afterwards"


def test_one_of_500_concurrent_first_mounts_wins_and_the_others_get_16() -> None:
    cluster = ManualCluster()
    callers = [cluster.call() for _ in range(500)]
    at_once = [c.mount() for c in callers]
    assert at_once[0] == []
    assert at_once[1:] == [[(EBUSY, "Another mount is in progress")]] * 499
    cluster.settle()
    assert callers[0].codes == [0]
    assert all(c.codes == [EBUSY] for c in callers[1:])
    for c in callers[1:]:
        c.close()
    assert cluster.usage() is Usage.MOUNTING
    assert callers[0].result() == [(0, "OK")]


def test_an_unmount_does_not_take_over_a_mount_in_progress() -> None:
    cluster = ManualCluster()
    caller = cluster.call()
    caller.mount()
    busy = [(EBUSY, "Another mount is in progress")]
    assert cluster.call().unmount() == busy
    cluster.settle()
    assert cluster.call().unmount() == busy
    cluster.mounted("/mnt")
    assert caller.result() == [(0, "OK")]
    second = admitted_caller(cluster)
    assert cluster.call().unmount() == busy
    assert second.result() == [(0, "OK")]
