"""Debian's mount.ocfs2 and the kernel's umount(2): their exact messages, and the daemon's reactions."""

import errno

import pytest

from tests.process.lab import OCFS2
from tests.real.clients import volumes
from tests.real.clients.lab import ClientLab, ClientNode
from tests.real.clients.scene import Scene

pytestmark = pytest.mark.process


def test_first_mount_joins_and_unmount_leaves(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("first")
    scene, device, a = Scene(node, "mount_first", vm), node.device(vm), node.point("a")
    assert scene.run("mount.ocfs2", device, a).code == 0
    scene.in_use(vm, [a], ["ocfs2"])
    scene.unmount(a)
    scene.unused()
    scene.check()


def test_three_mounts_need_only_one_unmount_message(lab: ClientLab, node: ClientNode) -> None:
    """The only UNMOUNT comes from the last umount(2), so the daemon must count by the mount table."""
    vm = lab.volume("second")
    scene, device = Scene(node, "mount_second", vm), node.device(vm)
    a, b, c = (node.point(name) for name in "abc")
    for point in (a, b, c):
        scene.run("mount.ocfs2", device, point)
    scene.in_use(vm, [a, b, c], ["ocfs2"])
    scene.unmount(b)
    scene.in_use(vm, [a, c], ["ocfs2"])
    scene.unmount(a)
    scene.in_use(vm, [c], ["ocfs2"])
    scene.note("the device is held until the helper has ended, and the helper is answered at once")
    scene.unmount(c)
    scene.unused()
    scene.check()


def test_first_mount_refused_by_the_kernel_leaves_the_group(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("failed")
    scene, device = Scene(node, "mount_failed", vm), node.device(vm)
    with node.shim.refusing(errno.ENODEV):
        scene.run("mount.ocfs2", device, node.point("a"))
    scene.unused()
    scene.check()


def test_additional_mount_refused_by_the_kernel_keeps_the_group(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("additional")
    scene, device, a = Scene(node, "mount_failed_additional", vm), node.device(vm), node.point("a")
    scene.run("mount.ocfs2", device, a)
    with node.shim.refusing(errno.EACCES):
        scene.run("mount.ocfs2", device, node.point("b"))
    scene.in_use(vm, [a], ["ocfs2"])
    scene.note("and on the same directory: EBUSY is the kernel's own answer")
    scene.run("mount.ocfs2", device, a)
    scene.in_use(vm, [a], ["ocfs2"])
    scene.unmount(a)
    scene.unused()
    scene.check()


def test_remount_sends_no_request(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("remount")
    scene, device, a = Scene(node, "mount_remount", vm), node.device(vm), node.point("a")
    scene.run("mount.ocfs2", device, a)
    scene.run("mount.ocfs2", "-o", "remount,ro", device, a)
    scene.in_use(vm, [a], ["ocfs2"])
    scene.unmount(a)
    scene.unused()
    scene.check()


def test_foreign_and_local_volumes_join_no_group(lab: ClientLab, node: ClientNode) -> None:
    other, classic = lab.volume("other", cluster="elsewhere"), lab.volume("classic", stack="o2cb", cluster="demo")
    local = volumes.make(lab.sandbox.root / "local.img", "local", stack="")
    scene = Scene(node, "mount_not_ours", other, classic, local)
    scene.note("the cluster is another one")
    scene.run("mount.ocfs2", node.device(other), node.point("a"))
    scene.unused()
    scene.note("the stack is another one: mount.ocfs2 writes its name into cluster_stack, and asks nobody")
    scene.run("mount.ocfs2", node.device(classic), node.point("a"))
    node.stack("cman")
    scene.note("no cluster at all")
    scene.run("mount.ocfs2", node.device(local), node.point("a"))
    for each in node.mounts.entries():
        node.vanish(each.mount_point)
    scene.unused()
    scene.check()


def test_concurrent_mount_is_refused_with_ebusy(lab: ClientLab, node: ClientNode) -> None:
    """The second gets 16 at once, which affects neither the first nor later mounts (bugs 5, 6 and 9)."""
    vm = lab.volume("busy")
    scene, device = Scene(node, "mount_busy", vm), node.device(vm)
    a, b = node.point("a"), node.point("b")
    with node.shim.stop("mount") as stop:
        first = node.begin("mount.ocfs2", device, a)
        stop.wait()
        scene.note("a first mount.ocfs2 stands before its mount(2)")
        scene.run("mount.ocfs2", device, b)
        scene.run("ocfs2_hb_ctl", "-K", "-u", vm.uuid)
        scene.note("it goes on")
    scene.ended(first)
    scene.run("mount.ocfs2", device, b)
    scene.in_use(vm, [a, b], ["ocfs2"])
    scene.unmount(a)
    scene.unmount(b)
    scene.unused()
    scene.check()


def test_copy_with_the_same_uuid_is_refused_and_the_original_named(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("original")
    copy = lab.sandbox.root / "copy.img"
    copy.write_bytes(vm.path.read_bytes())
    scene, a = Scene(node, "mount_copy", vm), node.point("a")
    scene.run("mount.ocfs2", node.device(vm), a)
    with volumes.loop(copy) as device:
        scene.run("mount.ocfs2", device, node.point("b"))
    scene.in_use(vm, [a], ["ocfs2"])
    scene.unmount(a)
    scene.unused()
    scene.check()
    answered = node.event(OCFS2, "mount_answered", fs=vm.uuid, code=errno.EINVAL)
    assert "it is in use on /dev/loop" in answered["cause"]


def test_device_path_with_spaces_can_be_mounted(lab: ClientLab, node: ClientNode) -> None:
    """The protocol splits such a path. The daemon can rejoin it, because it recognizes the service "ocfs2"."""
    vm, named = lab.volume("blanks"), lab.sandbox.root / "my own disk"
    named.symlink_to(node.device(vm))
    scene, a = Scene(node, "mount_blanks", vm), node.point("a")
    scene.run("mount.ocfs2", named, a)
    scene.in_use(vm, [a], ["ocfs2"])
    scene.unmount(a)
    scene.unused()
    scene.check()
    assert node.event(OCFS2, "mount_asked", fs=vm.uuid)["device"] == str(named)


def test_mount_fails_without_a_daemon_but_survives_losing_it(lab: ClientLab, node: ClientNode) -> None:
    """If the daemon dies during a mount, its successor finds that in the mount table."""
    vm = lab.volume("orphan")
    scene, device, a = Scene(node, "mount_daemon_gone", vm), node.device(vm), node.point("a")
    with node.shim.stop("mount") as stop:
        client = node.begin("mount.ocfs2", device, a)
        stop.wait()
        node.kill(OCFS2)
        scene.note("ocfs2_controld is killed before mount(2)")
    scene.ended(client)
    scene.note("nobody listens")
    scene.run("mount.ocfs2", device, node.point("b"))
    node.start(OCFS2)
    node.ready()
    scene.note("its successor")
    scene.in_use(vm, [a])
    scene.unmount(a)
    scene.unused()
    scene.check()
