"""Debian's mount.ocfs2 and the kernel's umount(2): their exact messages, and the daemon's reactions."""

import errno

import pytest

from tests.process.lab import OCFS2
from tests.real.clients import volumes
from tests.real.clients.lab import ClientLab, ClientNode
from tests.real.clients.transcript import Transcript

pytestmark = pytest.mark.process


def test_first_mount_joins_and_unmount_leaves(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("first")
    transcript, device, a = Transcript(node, "mount_first", vm), node.device(vm), node.point("a")
    assert transcript.run("mount.ocfs2", device, a).code == 0
    transcript.in_use(vm, [a], ["ocfs2"])
    transcript.unmount(a)
    transcript.unused()
    transcript.check()


def test_three_mounts_need_only_one_unmount_message(lab: ClientLab, node: ClientNode) -> None:
    """The only UNMOUNT comes from the last umount(2), so the daemon must count by the mount table."""
    vm = lab.volume("second")
    transcript, device = Transcript(node, "mount_second", vm), node.device(vm)
    a, b, c = (node.point(name) for name in "abc")
    for point in (a, b, c):
        transcript.run("mount.ocfs2", device, point)
    transcript.in_use(vm, [a, b, c], ["ocfs2"])
    transcript.unmount(b)
    transcript.in_use(vm, [a, c], ["ocfs2"])
    transcript.unmount(a)
    transcript.in_use(vm, [c], ["ocfs2"])
    transcript.note("the device is held until the helper has ended, and the helper is answered at once")
    transcript.unmount(c)
    transcript.unused()
    transcript.check()


def test_first_mount_refused_by_the_kernel_leaves_the_group(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("failed")
    transcript, device = Transcript(node, "mount_failed", vm), node.device(vm)
    with node.shim.refusing(errno.ENODEV):
        transcript.run("mount.ocfs2", device, node.point("a"))
    transcript.unused()
    transcript.check()


def test_additional_mount_refused_by_the_kernel_keeps_the_group(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("additional")
    transcript, device, a = Transcript(node, "mount_failed_additional", vm), node.device(vm), node.point("a")
    transcript.run("mount.ocfs2", device, a)
    with node.shim.refusing(errno.EACCES):
        transcript.run("mount.ocfs2", device, node.point("b"))
    transcript.in_use(vm, [a], ["ocfs2"])
    transcript.note("and on the same directory: EBUSY is the kernel's own answer")
    transcript.run("mount.ocfs2", device, a)
    transcript.in_use(vm, [a], ["ocfs2"])
    transcript.unmount(a)
    transcript.unused()
    transcript.check()


def test_remount_sends_no_request(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("remount")
    transcript, device, a = Transcript(node, "mount_remount", vm), node.device(vm), node.point("a")
    transcript.run("mount.ocfs2", device, a)
    transcript.run("mount.ocfs2", "-o", "remount,ro", device, a)
    transcript.in_use(vm, [a], ["ocfs2"])
    transcript.unmount(a)
    transcript.unused()
    transcript.check()


def test_foreign_and_local_volumes_join_no_group(lab: ClientLab, node: ClientNode) -> None:
    other, classic = lab.volume("other", cluster="elsewhere"), lab.volume("classic", stack="o2cb", cluster="demo")
    local = volumes.make(lab.sandbox.root / "local.img", "local", stack="")
    transcript = Transcript(node, "mount_not_ours", other, classic, local)
    transcript.note("the cluster is another one")
    transcript.run("mount.ocfs2", node.device(other), node.point("a"))
    transcript.unused()
    transcript.note("the stack is another one: mount.ocfs2 writes its name into cluster_stack, and sends no request")
    transcript.run("mount.ocfs2", node.device(classic), node.point("a"))
    node.stack("cman")
    transcript.note("no cluster at all")
    transcript.run("mount.ocfs2", node.device(local), node.point("a"))
    for each in node.mounts.entries():
        node.vanish(each.mount_point)
    transcript.unused()
    transcript.check()


def test_concurrent_mount_is_refused_with_ebusy(lab: ClientLab, node: ClientNode) -> None:
    """The second gets 16 at once, which affects neither the first nor later mounts (bugs 5, 6 and 9)."""
    vm = lab.volume("busy")
    transcript, device = Transcript(node, "mount_busy", vm), node.device(vm)
    a, b = node.point("a"), node.point("b")
    with node.shim.stop("mount") as stop:
        first = node.begin("mount.ocfs2", device, a)
        stop.wait()
        transcript.note("a first mount.ocfs2 is paused before its mount(2)")
        transcript.run("mount.ocfs2", device, b)
        transcript.run("ocfs2_hb_ctl", "-K", "-u", vm.uuid)
        transcript.note("it goes on")
    transcript.ended(first)
    transcript.run("mount.ocfs2", device, b)
    transcript.in_use(vm, [a, b], ["ocfs2"])
    transcript.unmount(a)
    transcript.unmount(b)
    transcript.unused()
    transcript.check()


def test_copy_with_the_same_uuid_is_refused_and_the_original_named(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("original")
    copy = lab.sandbox.root / "copy.img"
    copy.write_bytes(vm.path.read_bytes())
    transcript, a = Transcript(node, "mount_copy", vm), node.point("a")
    transcript.run("mount.ocfs2", node.device(vm), a)
    with volumes.loop(copy) as device:
        transcript.run("mount.ocfs2", device, node.point("b"))
    transcript.in_use(vm, [a], ["ocfs2"])
    transcript.unmount(a)
    transcript.unused()
    transcript.check()
    answered = node.event(OCFS2, "mount_answered", fs=vm.uuid, code=errno.EINVAL)
    assert "it is in use on /dev/loop" in answered["cause"]


def test_device_path_with_spaces_can_be_mounted(lab: ClientLab, node: ClientNode) -> None:
    """The protocol splits such a path. The daemon can rejoin it, because it recognizes the service "ocfs2"."""
    vm, named = lab.volume("blanks"), lab.sandbox.root / "my own disk"
    named.symlink_to(node.device(vm))
    transcript, a = Transcript(node, "mount_blanks", vm), node.point("a")
    transcript.run("mount.ocfs2", named, a)
    transcript.in_use(vm, [a], ["ocfs2"])
    transcript.unmount(a)
    transcript.unused()
    transcript.check()
    assert node.event(OCFS2, "mount_asked", fs=vm.uuid)["device"] == str(named)


def test_mount_fails_without_a_daemon_but_survives_losing_it(lab: ClientLab, node: ClientNode) -> None:
    """If the daemon dies during a mount, its successor finds that in the mount table."""
    vm = lab.volume("orphan")
    transcript, device, a = Transcript(node, "mount_daemon_gone", vm), node.device(vm), node.point("a")
    with node.shim.stop("mount") as stop:
        client = node.begin("mount.ocfs2", device, a)
        stop.wait()
        node.kill(OCFS2)
        transcript.note("ocfs2_controld is killed before mount(2)")
    transcript.ended(client)
    transcript.note("nobody listens")
    transcript.run("mount.ocfs2", device, node.point("b"))
    node.start(OCFS2)
    node.ready()
    transcript.note("its successor")
    transcript.in_use(vm, [a])
    transcript.unmount(a)
    transcript.unused()
    transcript.check()
