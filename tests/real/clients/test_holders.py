"""Holders other than mounts: a tool's hold ends with its process, and manual regions outlive the daemon."""

import pytest

from tests.process.lab import OCFS2
from tests.real.clients.lab import ClientLab, ClientNode
from tests.real.clients.transcript import Transcript
from tests.real.clients.volumes import formatting

pytestmark = pytest.mark.process


@pytest.mark.parametrize("tool", ["fsck.ocfs2", "tunefs.ocfs2", "mkfs.ocfs2"])
def test_killing_a_tool_ends_its_hold(lab: ClientLab, node: ClientNode, tool: str) -> None:
    vm = lab.volume(f"kill{tool[0]}")
    words = {"fsck.ocfs2": ("-y",), "tunefs.ocfs2": ("-L", "renamed"), "mkfs.ocfs2": formatting(vm)}[tool]
    transcript, device = Transcript(node, f"killed_{tool.partition('.')[0]}", vm), node.device(vm)
    with node.shim.stop("write", "MRESULT") as stop:
        client = node.begin(tool, *words, device)
        stop.wait()
        transcript.note("killed before its MRESULT")
        transcript.record(client.command, client.kill())
    transcript.unused()
    with node.shim.stop("write", "UNMOUNT") as stop:
        client = node.begin(tool, *words, device)
        stop.wait()
        transcript.note("killed after its work and before its UNMOUNT")
        transcript.in_use(vm, [], [tool])
        transcript.record(client.command, client.kill())
    transcript.unused()
    transcript.check()


def test_restarted_daemon_finds_a_running_tool_again(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("found")
    transcript, device = Transcript(node, "restart_under_fsck", vm), node.device(vm)
    with node.shim.stop("write", "UNMOUNT") as stop:
        client = node.begin("fsck.ocfs2", "-y", device)
        stop.wait()
        transcript.in_use(vm, [], ["fsck.ocfs2"])
        node.kill(OCFS2)
        node.start(OCFS2)
        node.ready()
        transcript.note("ocfs2_controld was killed and has a successor, and fsck.ocfs2 continues")
        transcript.in_use(vm, [], ["fsck.ocfs2"])
        transcript.record(client.command, client.kill())
    transcript.unused()
    transcript.check()


def test_manual_regions_outlive_the_daemon(lab: ClientLab, node: ClientNode) -> None:
    """The kernel counts two references without names, and each UNMOUNT ends one."""
    vm = lab.volume("byhand")
    transcript, device = Transcript(node, "restart_under_regions", vm), node.device(vm)
    for service in ("backup", "nightly backup of db"):
        transcript.run("ocfs2_hb_ctl", "-S", "-d", device, service)
    node.kill(OCFS2)
    node.start(OCFS2)
    node.ready()
    transcript.note("ocfs2_controld was killed and has a successor")
    unnamed = "manual reference from before the restart #"
    transcript.in_use(vm, [], [f"{unnamed}1", f"{unnamed}2"])
    transcript.run("ocfs2_hb_ctl", "-K", "-d", device, "backup")
    transcript.in_use(vm, [], [f"{unnamed}2"])
    node.kill(OCFS2)
    node.start(OCFS2)
    node.ready()
    transcript.in_use(vm, [], [f"{unnamed}1"])
    transcript.run("ocfs2_hb_ctl", "-K", "-d", device, "nightly backup of db")
    transcript.unused()
    transcript.check()
