"""Debian's ocfs2_hb_ctl: manual regions, and the form in which the kernel calls it."""

import pytest

from tests.real.clients.lab import ClientLab, ClientNode
from tests.real.clients.transcript import Transcript

pytestmark = pytest.mark.process


def test_a_region_is_started_and_stopped_by_device(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("bydevice")
    transcript, device = Transcript(node, "hb_ctl_device", vm), node.device(vm)
    transcript.run("ocfs2_hb_ctl", "-S", "-d", device, "backup")
    transcript.in_use(vm, [], ["backup"])
    transcript.note("once more under the same name")
    transcript.run("ocfs2_hb_ctl", "-S", "-d", device, "backup")
    transcript.note("under another name, with spaces")
    transcript.run("ocfs2_hb_ctl", "-S", "-d", device, "nightly backup of db")
    transcript.in_use(vm, [], ["backup", "nightly backup of db"])
    transcript.run("ocfs2_hb_ctl", "-K", "-d", device, "backup")
    transcript.note("that name is released, so a second stop fails")
    transcript.run("ocfs2_hb_ctl", "-K", "-d", device, "backup")
    transcript.in_use(vm, [], ["nightly backup of db"])
    transcript.run("ocfs2_hb_ctl", "-K", "-d", device, "nightly backup of db")
    transcript.unused()
    transcript.note("and nothing is left to be stopped")
    transcript.run("ocfs2_hb_ctl", "-K", "-d", device, "backup")
    transcript.check()


def test_a_region_is_started_and_stopped_by_uuid(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("byuuid")
    node.device(vm)
    transcript = Transcript(node, "hb_ctl_uuid", vm)
    transcript.run("ocfs2_hb_ctl", "-S", "-u", vm.uuid, "backup")
    transcript.in_use(vm, [], ["backup"])
    transcript.note("without a service it is the kernel's call, and means a mount: there is none")
    transcript.run("ocfs2_hb_ctl", "-K", "-u", vm.uuid)
    transcript.in_use(vm, [], ["backup"])
    transcript.run("ocfs2_hb_ctl", "-K", "-u", vm.uuid, "backup")
    transcript.unused()
    transcript.check()


def test_manual_region_and_mounts_outlive_each_other(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("beside")
    transcript, device, a = Transcript(node, "hb_ctl_beside_mounts", vm), node.device(vm), node.point("a")
    transcript.run("ocfs2_hb_ctl", "-S", "-d", device, "backup")
    transcript.run("mount.ocfs2", device, a)
    transcript.in_use(vm, [a], ["backup", "ocfs2"])
    transcript.unmount(a)
    transcript.in_use(vm, [], ["backup"])
    transcript.run("mount.ocfs2", device, a)
    transcript.run("ocfs2_hb_ctl", "-K", "-d", device, "backup")
    transcript.in_use(vm, [a], ["ocfs2"])
    transcript.unmount(a)
    transcript.unused()
    transcript.check()


def test_device_path_with_spaces_is_resolved_by_its_uuid(lab: ClientLab, node: ClientNode) -> None:
    """The protocol splits it at the first space. The intended path is the one with the UUID from the MOUNT."""
    vm, named = lab.volume("blanks"), lab.sandbox.root / "my own disk"
    named.symlink_to(node.device(vm))
    transcript = Transcript(node, "hb_ctl_blanks", vm)
    transcript.run("ocfs2_hb_ctl", "-S", "-d", named, "nightly backup")
    transcript.in_use(vm, [], ["nightly backup"])
    transcript.run("fsck.ocfs2", "-y", named)
    transcript.run("ocfs2_hb_ctl", "-K", "-d", named, "nightly backup")
    transcript.unused()
    transcript.check()


def test_references_are_shown_without_asking_the_daemon(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("refs")
    transcript, device = Transcript(node, "hb_ctl_refs", vm), node.device(vm)
    transcript.run("ocfs2_hb_ctl", "-I", "-d", device)
    transcript.run("ocfs2_hb_ctl", "-I", "-u", vm.uuid)
    transcript.check()


def test_invalid_calls_are_refused(lab: ClientLab, node: ClientNode) -> None:
    vm, other = lab.volume("usage"), lab.volume("usage2", cluster="elsewhere")
    transcript, device = Transcript(node, "hb_ctl_refused", vm, other), node.device(vm)
    transcript.note("the running cluster stack differs from the volume's")
    node.stack("pcmk")
    transcript.run("ocfs2_hb_ctl", "-K", "-d", device, "backup")
    node.stack("cman")
    transcript.note("a service that fills the record")
    transcript.run("ocfs2_hb_ctl", "-S", "-d", device, "x" * 200)
    transcript.note("a cluster of another name")
    transcript.run("ocfs2_hb_ctl", "-S", "-d", node.device(other), "backup")
    transcript.unused()
    transcript.check()
