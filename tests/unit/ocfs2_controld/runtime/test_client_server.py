"""Invalid and forbidden requests, deadlines, lists, and root's requests to ocfs2_controld's controller."""

from errno import EBUSY, EINVAL, ENAMETOOLONG, ENOENT, EPERM, ESHUTDOWN, ETIMEDOUT

import pytest

from libo2cb.daemon import replacement
from libo2cb.engine.port import ShutdownAsked
from libo2cb.events import Event, Log
from ocfs2_controld.core import actions as do
from ocfs2_controld.core import events as ev
from ocfs2_controld.core.filesystem import Role, Usage
from ocfs2_controld.core.settings import FencingKind
from protocol.client import (
    ClientMessage,
    Fenced,
    Item,
    ListClusters,
    ListFs,
    ListMounts,
    Mount,
    MountResult,
    Replace,
    Status,
    Unmount,
    encode,
    parse,
)
from protocol.group import Envelope, Phase, Refuse
from tests.cluster.manual import F, ManualCluster
from tests.cluster.simulated import CLUSTER, uuid

ALREADY = 114
MINE = "a region of my own"


# wrong requests


def wrong(**changes: str) -> dict[str, str]:
    return {"fstype": "ocfs2", "uuid": F, "cluster": CLUSTER, "device": "/dev/F", "service": "ocfs2"} | changes


@pytest.mark.parametrize(
    ("fields", "code", "words"),
    [
        (wrong(fstype="ext4"), EINVAL, "ext4"),
        (
            wrong(cluster="other"),
            EINVAL,
            "Invalid cluster name: the volume belongs to cluster other, this node to demo",
        ),
        (wrong(uuid=F + "0"), ENAMETOOLONG, "UUID too long"),
        (wrong(uuid="A" * 200), ENAMETOOLONG, "UUID too long"),
        (wrong(uuid=F[:-1]), EINVAL, "32 hexadecimal digits"),
        (wrong(uuid="G" * 32), EINVAL, "32 hexadecimal digits"),
        (wrong(uuid=""), EINVAL, "32 hexadecimal digits"),
        (wrong(service=""), EINVAL, "service"),
    ],
)
def test_invalid_mount_is_refused_at_once_and_leaves_no_state(fields: dict[str, str], code: int, words: str) -> None:
    cluster = ManualCluster()
    caller = cluster.call()
    answer = caller.send(Mount(**fields), device="devF")
    assert [c for c, _ in answer] == [code]
    assert words in answer[0][1]
    assert not cluster.state.locals
    assert cluster.state.sessions[caller.connection].role is Role.FREE
    caller.mount()
    cluster.settle()
    assert caller.codes == [code, 0], "the same connection may try again"


def test_inaccessible_device_refuses_its_mount_with_the_reason() -> None:
    cluster = ManualCluster()
    problem = ENOENT, 'Failed to stat device "/dev/F": No such file or directory'
    message = Mount("ocfs2", F, CLUSTER, "/dev/F", "ocfs2")
    assert cluster.call().send(message, problem=problem) == [problem]
    assert not cluster.state.locals


def test_second_device_with_the_same_uuid_is_refused_naming_both() -> None:
    cluster = ManualCluster()
    cluster.used("ocfs2")
    code, text = cluster.call().mount(device="G")[0]
    assert code == EINVAL
    assert text == f'Trying to mount fs "{F}" on device /dev/G, but it is in use on /dev/F'
    assert cluster.call().mount()[0][0] == ALREADY, "the right device should still work"


@pytest.mark.parametrize("service", ["ocfs2", "/mnt/a", "fsck.ocfs2", MINE])
def test_unmount_of_an_unmounted_filesystem_gets_enoent(service: str) -> None:
    cluster = ManualCluster()
    assert cluster.call().unmount(service) == [(ENOENT, f"Filesystem {F} is unknown or not mounted anywhere")]
    cluster.used(MINE if service != MINE else "ocfs2")
    assert cluster.call().unmount(service if service != MINE else "fsck.ocfs2")[0][0] == ENOENT
    assert cluster.usage() is Usage.USED


@pytest.mark.parametrize(
    ("message", "code"),
    [
        (Unmount("ext4", F, "ocfs2"), EINVAL),
        (Unmount("ocfs2", F + "0", "ocfs2"), ENAMETOOLONG),
        (Unmount("ocfs2", "zz", "ocfs2"), EINVAL),
        (Unmount("ocfs2", uuid("G"), "ocfs2"), ENOENT),
        (ListFs("ext4", CLUSTER), EINVAL),
        (ListFs("ocfs2", "other"), EINVAL),
        (ListMounts("ext4", F), EINVAL),
        (ListMounts("ocfs2", uuid("G")), ENOENT),
        (Status(0, "OK"), EINVAL),
        (Item("x"), EINVAL),
        (Fenced("n1", "*"), ENOENT),
    ],
)
def test_invalid_request_is_answered_and_changes_nothing(message: ClientMessage, code: int) -> None:
    cluster = ManualCluster()
    cluster.used("ocfs2")
    before = cluster.state.locals
    assert [c for c, _ in cluster.call().send(message)] == [code]
    cluster.settle()
    assert cluster.state.locals == before


def test_uuid_case_does_not_matter() -> None:
    cluster = ManualCluster()
    small = cluster.call()
    small.send(Mount("ocfs2", F.lower(), CLUSTER, "/dev/F", "ocfs2"), device="devF")
    cluster.settle()
    cluster.mounted("/mnt")
    assert small.send(MountResult("ocfs2", F.lower(), 0, "ocfs2")) == [(0, "OK")]
    assert list(cluster.state.locals) == [F]
    assert cluster.call().mount()[0][0] == ALREADY


def test_a_mount_of_another_cluster_is_refused_also_when_it_came_before_the_engine() -> None:
    cluster = ManualCluster(1, up=())
    cluster.here.power = True
    cluster.start_o2cb(1)
    cluster.start_ocfs2(1)
    caller = cluster.call()
    caller.mount(cluster="other")
    cluster.engine.start_engine(1)
    cluster.settle()
    assert caller.codes == [EINVAL]


@pytest.mark.parametrize("errno", [1, 108, 0, -16, 2**31, 10**30])
@pytest.mark.parametrize("reason", ["n2 cannot link n1: no", ""])
def test_peers_refusal_always_becomes_a_reply_that_clients_can_parse(errno: int, reason: str) -> None:
    cluster = ManualCluster(2)
    cluster.client(2, "F")
    cluster.settle()
    caller = cluster.call()
    caller.mount()
    while cluster.state.group(F).phase is not Phase.LOCK:
        cluster.do(cluster.choices()[0])
    word = Refuse(F, cluster.state.me, errno, reason)
    peer = cluster.state.present[2].member
    cluster.ocfs2(1, ev.MessageDelivered(peer, Envelope(cluster.state.channel.change, (word,))))
    code, text = caller.statuses[0]
    assert parse(encode(Status(code, text)).rstrip(b"\0")) == Status(code, text)
    assert code == (errno if errno in (1, 108) else EPERM)
    assert text == (reason or "a member of F cannot link this node, and gave no reason")
    assert cluster.usage() is Usage.IDLE


# trust


@pytest.mark.parametrize(
    "message",
    [
        Mount("ocfs2", F, CLUSTER, "/dev/F", "ocfs2"),
        MountResult("ocfs2", F, 0, "ocfs2"),
        Unmount("ocfs2", F, "ocfs2"),
        Fenced("n1", "*"),
        Replace(),
    ],
)
def test_only_root_changes_anything(message: ClientMessage) -> None:
    cluster = ManualCluster()
    cluster.used("ocfs2")
    before = cluster.state.locals
    stranger = cluster.call(uid=1000, trusted=False)
    assert stranger.send(message) == [(EPERM, f"Only root may send {message.word}")]
    cluster.settle()
    assert cluster.state.locals == before
    assert cluster.state.shutdown is None


def test_any_user_is_served_lists() -> None:
    cluster = ManualCluster()
    cluster.used("ocfs2", "/mnt/b", "fsck.ocfs2")
    caller = cluster.call(uid=1000, trusted=False)
    for message in (ListClusters(), ListFs("ocfs2", CLUSTER), ListMounts("ocfs2", F.lower())):
        assert caller.send(message) == []
    assert caller.lists[:2] == [(CLUSTER,), (F,)]
    assert {"/mnt/b", "fsck.ocfs2"} <= set(caller.lists[2])


def test_lists_are_empty_before_the_engine_is_up_and_without_mounts() -> None:
    cluster = ManualCluster(1, up=())
    cluster.here.power = True
    cluster.start_ocfs2(1)
    caller = cluster.call()
    caller.send(ListClusters())
    assert caller.lists == [()]
    up = ManualCluster()
    caller = up.call()
    caller.send(ListFs("ocfs2", CLUSTER))
    assert caller.lists == [()]


@pytest.mark.parametrize("role", ["waiting", "answered"])
def test_lists_are_served_during_a_mount(role: str) -> None:
    cluster = ManualCluster()
    caller = cluster.call()
    caller.mount()
    if role == "answered":
        cluster.settle()
    caller.send(ListClusters())
    assert caller.lists == [(CLUSTER,)]
    cluster.settle()
    assert caller.codes == [0]
    assert caller.result() == [(0, "OK")]


# deadlines


def test_mount_without_quorum_names_that_at_its_deadline() -> None:
    cluster = ManualCluster(3, up=(1,))
    caller = cluster.call()
    caller.mount()
    cluster.wait(299)
    assert caller.codes == []
    cluster.wait(3)
    assert caller.statuses == [(ETIMEDOUT, "gave up after 300 s: quorum (1/3 nodes present)")]
    cluster.settle()
    assert F not in cluster.state.locals
    assert not cluster.here.kernel.regions


def test_mount_without_o2cb_controld_names_that_at_its_deadline() -> None:
    cluster = ManualCluster()
    cluster.kill_o2cb(1)
    cluster.settle()
    caller = cluster.call()
    caller.mount()
    cluster.wait(303)
    assert caller.codes == [ETIMEDOUT]
    assert "o2cb_controld does not run" in caller.statuses[0][1]
    assert F not in cluster.here.kernel.regions


def test_mount_without_an_engine_names_that_at_its_deadline() -> None:
    cluster = ManualCluster(1, up=())
    cluster.here.power = True
    cluster.start_ocfs2(1)
    caller = cluster.call()
    caller.mount()
    cluster.wait(301)
    assert caller.codes == [ETIMEDOUT]
    assert "membership layer" in caller.statuses[0][1]
    assert F not in cluster.state.locals


def test_a_mount_is_answered_within_its_deadline_while_the_engine_hangs() -> None:
    cluster = ManualCluster(2)
    caller = cluster.call()
    cluster.engine.hang(1)
    caller.mount()
    cluster.wait(303)
    assert caller.codes == [ETIMEDOUT]
    cluster.engine.resume(1)
    cluster.wait(60)
    assert F not in cluster.state.locals
    assert F not in cluster.here.kernel.regions
    assert caller.codes == [ETIMEDOUT], "the mount should be answered only once"


def test_a_mount_that_waits_for_a_lost_node_names_it_at_its_deadline() -> None:
    cluster = ManualCluster(3, fencing=FencingKind.MANUAL)
    cluster.client(2, "F")
    cluster.settle()
    cluster.power_off(2)
    cluster.settle()
    caller = cluster.call()
    caller.mount()
    cluster.wait(303)
    assert caller.codes == [ETIMEDOUT]
    assert "n2 is lost; fencing is manual" in caller.statuses[0][1]


def test_a_mount_while_o2cb_controld_is_ending_is_refused_with_that_reason() -> None:
    cluster = ManualCluster()
    locked = cluster.here.kernel.flock("service", True, "o2cb")
    assert locked is not None
    cluster.here.kernel = locked
    caller = cluster.call()
    caller.mount()
    cluster.settle()
    assert caller.codes == [ESHUTDOWN]
    assert "o2cb_controld is shutting down" in caller.statuses[0][1]
    cluster.here.kernel = cluster.here.kernel.close("service", True, "o2cb")
    again = cluster.call()
    again.mount()
    cluster.settle()
    assert again.codes == [0]


# the end of the daemon


SIGNALS = ["SIGTERM", "SIGINT", "SIGHUP", "SIGQUIT"]


def exits(cluster: ManualCluster) -> list[do.Exit]:
    return [a for a in cluster.done if isinstance(a, do.Exit)]


@pytest.mark.parametrize("name", SIGNALS)
@pytest.mark.parametrize("when", ["joining", "answered", "used", "releasing"])
def test_no_signal_ends_the_daemon_while_a_group_is_live_and_none_is_remembered(name: str, when: str) -> None:
    cluster = ManualCluster()
    caller = cluster.call()
    caller.mount()
    if when != "joining":
        cluster.settle()
    if when in ("used", "releasing"):
        cluster.mounted("/mnt")
        caller.result()
    if when == "releasing":
        cluster.here.busy.add("F")
        cluster.mounted()
    cluster.ocfs2(1, ev.SignalReceived(name))
    assert cluster.state.counts["signals_refused"] == 1
    assert any(isinstance(a, Log) and a.event is Event.SIGNAL_REFUSED for a in cluster.done)
    cluster.here.busy.clear()
    cluster.settle()
    if when in ("joining", "answered"):
        caller.result(5)
    cluster.mounted()
    cluster.wait(5)
    assert cluster.left
    assert not exits(cluster)


def test_systemd_stop_under_a_live_group_exits_for_a_successor() -> None:
    cluster = ManualCluster()
    caller = cluster.call()
    caller.mount()
    cluster.settle()
    cluster.mounted("/mnt")
    caller.result()
    cluster.ocfs2(1, ev.SignalReceived(replacement.SIGNAL))
    [end] = exits(cluster)
    assert end.code == replacement.EXIT_REPLACED
    assert "unmount first" in end.why
    assert any(isinstance(a, Log) and a.event is Event.REPLACED for a in cluster.done)
    assert cluster.here.kernel.links, "the group stays for the successor"


@pytest.mark.parametrize("name", [*SIGNALS, replacement.SIGNAL])
def test_a_signal_ends_an_idle_daemon_with_0_after_its_goodbye(name: str) -> None:
    cluster = ManualCluster()
    cluster.done.clear()
    cluster.ocfs2(1, ev.SignalReceived(name))
    kinds = [type(a) for a in cluster.done if not isinstance(a, Log)]
    assert kinds == [do.Multicast, do.LeaveChannel, do.Exit]
    assert exits(cluster)[0].code == 0


def test_shutdown_request_is_vetoed_with_the_reason_while_a_group_is_live() -> None:
    cluster = ManualCluster()
    cluster.ocfs2(1, ShutdownAsked(1))
    cluster.used("ocfs2")
    cluster.ocfs2(1, ShutdownAsked(2))
    answer = next(a for a in cluster.done if isinstance(a, do.AnswerShutdown))
    assert (answer.question, answer.allow) == (2, False)
    assert "F" in answer.reason
    assert "unmount first" in answer.reason


def test_shutdown_request_is_allowed_while_nothing_is_live() -> None:
    cluster = ManualCluster()
    cluster.ocfs2(1, ShutdownAsked(7))
    answer = next(a for a in cluster.done if isinstance(a, do.AnswerShutdown))
    assert (answer.question, answer.allow) == (7, True)
    assert answer.reason


def test_replace_exits_and_leaves_the_kernel_state_to_the_successor() -> None:
    cluster = ManualCluster()
    cluster.used("ocfs2")
    links = cluster.here.kernel.links
    caller = cluster.call("ocfs2_hb_ctl")
    cluster.done.clear()
    cluster.ocfs2(1, ev.ClientRequest(caller.connection, Replace()))
    assert caller.codes == [0]
    assert exits(cluster)[0].code == 0
    assert not [a for a in cluster.done if isinstance(a, do.CallKernel | do.LeaveChannel | do.Multicast)]
    assert cluster.here.kernel.links == links
    cluster.start_ocfs2(1)
    cluster.settle()
    assert cluster.usage() is Usage.USED
    assert cluster.local.running
    assert cluster.here.kernel.links == links


# FENCED


def lost_node() -> ManualCluster:
    """n1 and n2 have F mounted, and n3 has not. n2 has failed, and waits for the operator's acknowledgement."""
    cluster = ManualCluster(3, fencing=FencingKind.MANUAL)
    cluster.used("ocfs2")
    cluster.client(2, "F")
    cluster.settle()
    cluster.power_off(2)
    cluster.settle()
    assert not cluster.local.running
    return cluster


@pytest.mark.parametrize(("node", "life"), [("n2", "*"), ("n2", "-"), ("n2", ""), ("2", ""), ("n2", "boot1")])
def test_acknowledgement_fences_a_failed_node(node: str, life: str) -> None:
    cluster = lost_node()
    assert cluster.call("ocfs2_hb_ctl").send(Fenced(node, life)) == [(0, f"{node} is recorded as fenced")]
    cluster.settle()
    assert cluster.local.running
    assert (F, "n2") not in cluster.here.kernel.links
    assert any(isinstance(a, Log) and a.event is Event.ACKNOWLEDGED for a in cluster.done)


@pytest.mark.parametrize(("node", "life"), [("n3", "*"), ("n1", "*"), ("n9", "*"), ("", ""), ("n2", "an older boot")])
def test_acknowledgement_that_nobody_waits_for_is_refused(node: str, life: str) -> None:
    cluster = lost_node()
    code, text = cluster.call("ocfs2_hb_ctl").send(Fenced(node, life))[0]
    assert code == ENOENT
    assert "nothing was changed" in text
    cluster.settle()
    assert not cluster.local.running


def test_acknowledgement_during_a_membership_change_gets_ebusy() -> None:
    cluster = lost_node()
    cluster.engine.stop_engine(3)
    while cluster.state.complete:
        cluster.do(cluster.choices()[0])
    assert cluster.call("ocfs2_hb_ctl").send(Fenced("n2", "*"))[0][0] == EBUSY
