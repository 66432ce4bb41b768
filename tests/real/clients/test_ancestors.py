"""The bugs of the daemons of 2007, tested through real clients. The numbers are those of test_ancestor_bugs.

If a Debian program can trigger a bug, SHOWN names the test that does so. Otherwise UNSHOWN gives the reason, and the
bug is tested without clients in tests/unit/test_ancestor_bugs.py.
"""

import importlib
import signal
from errno import EBUSY, EIO
from typing import Final

import pytest

from tests.process.lab import OCFS2
from tests.real.clients.lab import ClientLab, ClientNode
from tests.real.clients.transcript import Transcript

SHOWN: Final = {
    1: "test_mount.test_three_mounts_need_only_one_unmount_message",
    2: "test_mount.test_first_mount_joins_and_unmount_leaves",
    5: "test_mount.test_concurrent_mount_is_refused_with_ebusy",
    6: "test_mount.test_concurrent_mount_is_refused_with_ebusy",
    7: "test_hb_ctl.test_device_path_with_spaces_is_resolved_by_its_uuid",
    8: "test_mount.test_three_mounts_need_only_one_unmount_message",
    9: "test_mount.test_concurrent_mount_is_refused_with_ebusy",
    10: "test_quirk.test_client_killed_before_or_after_mount2_is_resolved_by_the_table",
    11: "test_quirk.test_client_killed_before_or_after_mount2_is_resolved_by_the_table",
    12: "test_mount.test_concurrent_mount_is_refused_with_ebusy",
    13: "test_ancestors.test_13_mount_waits_while_its_region_cannot_be_created",
    14: "test_ancestors.test_13_mount_waits_while_its_region_cannot_be_created",
    15: "test_ancestors.test_15_failed_leave_after_a_failed_mount_is_retried",
    16: "test_ancestors.test_16_failed_leave_after_an_unmount_is_retried",
    22: "test_quirk.test_failed_mount_without_a_result_leaves_the_group",
    24: "test_identity.test_daemon_names_the_holder_of_its_socket_name",
    25: "test_ancestors.test_25_daemon_exits_with_0_but_never_under_a_mount",
    26: "test_ancestors.test_26_mount_waits_for_a_late_membership",
    27: "test_ancestors.test_27_lost_engine_removes_nothing_under_a_mount",
}
UNSHOWN: Final = {
    3: "no client can make the daemon fault",
    4: "libo2cb sends no MRESULT without a MOUNT that was answered",
    17: "Debian's programs take the UUID from the superblock: it has always 32 digits",
    18: "they send no other words than those of the protocol",
    19: "they send a record with one write(2)",
    20: "they ask one thing at a time, and read all of the answer",
    21: "buffers of C",
    23: "arrays of C",
    **dict.fromkeys(range(28, 36), "of o2cb_controld: no client speaks with it"),
}


def test_every_bug_has_a_test_or_a_reason() -> None:
    assert sorted([*SHOWN, *UNSHOWN]) == list(range(1, 36))
    for where in SHOWN.values():
        module, _, test = where.partition(".")
        assert hasattr(importlib.import_module(f"tests.real.clients.{module}"), test), where


@pytest.mark.process
def test_13_mount_waits_while_its_region_cannot_be_created(lab: ClientLab, node: ClientNode) -> None:
    """Status shows the reason.

    An interrupted mount leaves nothing, and a waiting one succeeds once the kernel allows it.
    """
    vm = lab.volume("noregion")
    transcript, device, a = Transcript(node, "ancestor_13", vm), node.device(vm), node.point("a")
    node.refuse("mkdir", f"heartbeat/{vm.uuid}", EIO)
    client = node.begin("mount.ocfs2", device, a)
    node.event(OCFS2, "kernel_refused", fs=vm.uuid)
    transcript.note("the kernel refuses the region; killed while it waits")
    transcript.record(client.command, client.kill())
    transcript.unused()
    node.mark()
    client = node.begin("mount.ocfs2", device, a)
    node.event(OCFS2, "kernel_refused", fs=vm.uuid)
    node.allow("mkdir", f"heartbeat/{vm.uuid}")
    transcript.note("the kernel relents")
    transcript.ended(client)
    transcript.in_use(vm, [a], ["ocfs2"])
    transcript.unmount(a)
    transcript.unused()
    transcript.check()


@pytest.mark.process
def test_15_failed_leave_after_a_failed_mount_is_retried(lab: ClientLab, node: ClientNode) -> None:
    """Its MRESULT is still answered, and the leave is retried until the kernel accepts it."""
    vm = lab.volume("failedleave")
    transcript, device = Transcript(node, "ancestor_15", vm), node.device(vm)
    node.refuse("rmdir", f"heartbeat/{vm.uuid}", EBUSY)
    with node.shim.refusing(EIO):
        transcript.run("mount.ocfs2", device, node.point("a"))
    node.event(OCFS2, "kernel_refused", fs=vm.uuid)
    node.allow("rmdir", f"heartbeat/{vm.uuid}")
    transcript.unused()
    transcript.check()


@pytest.mark.process
def test_16_failed_leave_after_an_unmount_is_retried(lab: ClientLab, node: ClientNode) -> None:
    """The UNMOUNT is answered, may be repeated, and completes later. A MOUNT meanwhile waits for it."""
    vm = lab.volume("stuckleave")
    transcript, device, a = Transcript(node, "ancestor_16", vm), node.device(vm), node.point("a")
    transcript.run("mount.ocfs2", device, a)
    node.refuse("rmdir", f"heartbeat/{vm.uuid}", EBUSY)
    transcript.unmount(a)
    node.event(OCFS2, "kernel_refused", fs=vm.uuid)
    transcript.note("the kernel keeps the region")
    transcript.run("ocfs2_hb_ctl", "-K", "-u", vm.uuid)
    node.mark()
    client = node.begin("mount.ocfs2", device, a)
    node.event(OCFS2, "mount_asked", fs=vm.uuid)
    transcript.note("it gives the region back while a mount waits for that")
    node.allow("rmdir", f"heartbeat/{vm.uuid}")
    transcript.ended(client)
    transcript.in_use(vm, [a], ["ocfs2"])
    transcript.unmount(a)
    transcript.unused()
    transcript.check()


@pytest.mark.process
def test_25_daemon_exits_with_0_but_never_under_a_mount(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("term")
    device, a = node.device(vm), node.point("a")
    assert node.run("mount.ocfs2", device, a).code == 0
    node.signal(OCFS2, signal.SIGTERM)
    node.event(OCFS2, "signal_refused", signal="SIGTERM")
    assert node.run("debugfs.ocfs2", "-R", "controld dump").output.count("signal_refused") == 1
    assert node.unmount(a) is not None
    node.unused()
    node.signal(OCFS2, signal.SIGTERM)
    assert node.exit_code(OCFS2) == 0
    node.start(OCFS2)
    node.ready()


@pytest.mark.process
def test_26_mount_waits_for_a_late_membership(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("late")
    node.kill(OCFS2)
    lab.hold("n1", "ocfs2_controld.membership")
    node.start(OCFS2)
    node.event(OCFS2, "starting")
    node.until_ocfs2("it answers", lambda r: not r.ready)
    client = node.begin("mount.ocfs2", node.device(vm), node.point("a"))
    node.event(OCFS2, "mount_asked", fs=vm.uuid)
    assert not client.tool.ended()
    lab.release("n1", "ocfs2_controld.membership")
    assert client.wait().code == 0
    node.in_use(vm, [node.point("a")], ["ocfs2"])
    assert node.unmount(node.point("a")) is not None


@pytest.mark.process
def test_27_lost_engine_removes_nothing_under_a_mount(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("lost")
    device, a, b = node.device(vm), node.point("a"), node.point("b")
    assert node.run("mount.ocfs2", device, a).code == 0
    lab.hub("engine", node="n1", do="hang")
    assert node.run("mount.ocfs2", device, b).code == 0, "a second mount needs no engine"
    assert node.links(vm) == ["n1"]
    assert node.unmount(b) is None
    umount = node.unmount(a)
    assert umount is not None
    assert umount.code == 0, "an unmount needs no engine"
    lab.hub("engine", node="n1", do="resume")
    node.unused()
