"""The messages that the clients of 1.8.7 omit if the kernel has dlm_recover_callback_support.

They read that file in /sys/fs/ocfs2, and one byte in it is enough. As measured with Debian's programs:

    stack  file            libdlm   MOUNT           MRESULT   UNMOUNT   here
    cman   absent, empty   any      sent            sent      sent      test_all_messages_are_sent
    cman   not empty       any      sent            left out  left out  test_mresult_and_unmount_are_omitted and after
    pcmk   absent, empty   fails    refused         -         sent      test_pcmk_without_a_dlm_sends_no_mount
    pcmk   not empty       fails    refused         -         left out  test_pcmk_without_a_dlm_sends_no_mount
    pcmk   absent, empty   5, 6     sent            sent      sent      test_pcmk_messages_depend_on_the_dlm_version
    pcmk   not empty       6        left out        left out  left out  test_pcmk_messages_depend_on_the_dlm_version
    pcmk   not empty       5        internal error  -         left out  test_pcmk_messages_depend_on_the_dlm_version

So the daemon answers a MOUNT, and the connection then closes, whether mount(2) has worked or not. It gets no message
about an unmount. The mount table decides (invariant 12).
"""

import errno

import pytest

from tests.process.lab import OCFS2, until
from tests.real.clients.dlm import DlmDevice
from tests.real.clients.lab import ClientLab, ClientNode
from tests.real.clients.transcript import Transcript
from tests.real.clients.volumes import formatting

pytestmark = pytest.mark.process

ON = "1\n"


@pytest.mark.parametrize("text", [None, ""], ids=["absent", "empty"])
def test_all_messages_are_sent(lab: ClientLab, node: ClientNode, text: str | None) -> None:
    name = "absent" if text is None else "empty"
    vm = lab.volume(f"vm{name}")
    node.callbacks(text)
    transcript, device, a = Transcript(node, f"quirk_cman_{name}", vm), node.device(vm), node.point("a")
    transcript.run("mount.ocfs2", device, a)
    transcript.in_use(vm, [a], ["ocfs2"])
    transcript.unmount(a)
    transcript.unused()
    transcript.check()


def test_mresult_and_unmount_are_omitted(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("silent")
    node.callbacks(ON)
    transcript, device = Transcript(node, "quirk_cman", vm), node.device(vm)
    a, b = node.point("a"), node.point("b")
    transcript.run("mount.ocfs2", device, a)
    transcript.in_use(vm, [a], ["ocfs2"])
    transcript.run("mount.ocfs2", device, b)
    transcript.in_use(vm, [a, b], ["ocfs2"])
    transcript.note("umount(2) of the first, then of the last")
    transcript.unmount(a)
    transcript.in_use(vm, [b], ["ocfs2"])
    transcript.unmount(b)
    transcript.unused()
    transcript.note("manual regions: a MOUNT without an MRESULT does not keep the group")
    transcript.run("ocfs2_hb_ctl", "-S", "-d", device, "backup")
    transcript.unused()
    transcript.check()


def test_failed_mount_without_a_result_leaves_the_group(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("silentfail")
    node.callbacks(ON)
    transcript, device, a = Transcript(node, "quirk_cman_failed", vm), node.device(vm), node.point("a")
    with node.shim.refusing(errno.ENODEV):
        transcript.run("mount.ocfs2", device, a)
    transcript.unused()
    transcript.run("mount.ocfs2", device, a)
    with node.shim.refusing(errno.EACCES):
        transcript.run("mount.ocfs2", device, node.point("b"))
    transcript.in_use(vm, [a], ["ocfs2"])
    transcript.unmount(a)
    transcript.unused()
    transcript.check()
    until("all three clients are reported as lost", lambda: len(node.lines(OCFS2, "client_lost", fs=vm.uuid)) == 3)


def test_tool_without_a_result_holds_the_group_while_connected(lab: ClientLab, node: ClientNode) -> None:
    """fsck.ocfs2 keeps its connection until it exits. That holds the group, and keeps other clients out."""
    vm = lab.volume("silenttool")
    node.callbacks(ON)
    transcript, device = Transcript(node, "quirk_cman_tools", vm), node.device(vm)
    with node.shim.stop("read", "STATUS") as stop:
        client = node.begin("fsck.ocfs2", "-y", device)
        stop.wait()
        transcript.note("fsck.ocfs2 has its answer, and works")
        transcript.run("mount.ocfs2", device, node.point("a"))
    transcript.ended(client)
    transcript.unused()
    transcript.run("tunefs.ocfs2", "-L", "renamed", device)
    transcript.unused()
    transcript.run("mkfs.ocfs2", *formatting(vm), device)
    transcript.unused()
    transcript.check()


def test_client_killed_before_or_after_mount2_is_resolved_by_the_table(lab: ClientLab, node: ClientNode) -> None:
    """A running client's MRESULT is trusted. For a dead one, the mount table decides."""
    vm = lab.volume("killed")
    transcript, device, a = Transcript(node, "mount_killed", vm), node.device(vm), node.point("a")
    with node.shim.stop("mount") as stop:
        client = node.begin("mount.ocfs2", device, a)
        stop.wait()
        transcript.note("killed before mount(2)")
        transcript.record(client.command, client.kill())
    transcript.unused()
    with node.shim.stop("mount", mount=True) as stop:
        client = node.begin("mount.ocfs2", device, a)
        stop.wait()
        transcript.note("killed in mount(2), which has worked")
        transcript.record(client.command, client.kill())
    transcript.in_use(vm, [a], ["ocfs2"])
    transcript.unmount(a)
    transcript.unused()
    transcript.note("killed while its MOUNT waits: SIGKILL is all that it does not block")
    lab.hold("n1", "ocfs2_controld.channel")
    node.mark()
    client = node.begin("mount.ocfs2", device, a)
    node.event(OCFS2, "mount_asked", fs=vm.uuid)
    transcript.record(client.command, client.kill())
    node.event(OCFS2, "client_lost", fs=vm.uuid)
    lab.release("n1", "ocfs2_controld.channel")
    transcript.unused()
    transcript.check()


@pytest.mark.parametrize("text", [None, "", ON], ids=["absent", "empty", "on"])
def test_pcmk_without_a_dlm_sends_no_mount(lab: ClientLab, node: ClientNode, text: str | None) -> None:
    """This kernel has no DLM, so libdlm fails, and mount.ocfs2 sends no request."""
    name = {None: "absent", "": "empty", ON: "on"}[text]
    vm = lab.volume(f"pcmk{name}", stack="pcmk")
    node.stack("pcmk")
    node.callbacks(text)
    transcript, device = Transcript(node, f"quirk_pcmk_{name}_no_dlm", vm), node.device(vm)
    transcript.run("mount.ocfs2", device, node.point("a"))
    transcript.run("ocfs2_hb_ctl", "-K", "-u", vm.uuid)
    transcript.unused()
    transcript.check()


@pytest.mark.parametrize("major", [5, 6])
@pytest.mark.parametrize("text", [None, "", ON], ids=["absent", "empty", "on"])
@pytest.mark.long
def test_pcmk_messages_depend_on_the_dlm_version(
    lab: ClientLab, node: ClientNode, text: str | None, major: int
) -> None:
    name = {None: "absent", "": "empty", ON: "on"}[text]
    vm = lab.volume(f"pcmk{name}{major}", stack="pcmk")
    node.stack("pcmk")
    node.callbacks(text)
    transcript, device, a = Transcript(node, f"quirk_pcmk_{name}_dlm{major}", vm), node.device(vm), node.point("a")
    with DlmDevice(node, major):
        ran = transcript.run("mount.ocfs2", device, a)
        mounted = any(e.mount_point == a for e in node.mounts.entries())
        assert mounted == (ran.code == 0)
        if any(action.word == "connect" for action in ran.actions):
            transcript.in_use(vm, [a], ["ocfs2"])
        else:
            transcript.note("our daemon has received no request")
            transcript.unused()
            if mounted:
                transcript.unrequested_mount(a)
        if mounted:
            transcript.unmount(a)
        transcript.unused()
    transcript.check()
