"""The other programs of ocfs2-tools: those that hold a filesystem while they work, and those that send nothing."""

import re

import pytest

from tests.process.lab import OCFS2
from tests.real.clients.lab import ClientLab, ClientNode
from tests.real.clients.transcript import Transcript, records_of
from tests.real.clients.volumes import formatting

pytestmark = pytest.mark.process


def test_fsck_holds_the_filesystem_while_it_works(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("fsck")
    transcript, device = Transcript(node, "fsck", vm), node.device(vm)
    with node.shim.stop("write", "UNMOUNT") as stop:
        client = node.begin("fsck.ocfs2", "-y", device)
        stop.wait()
        transcript.note("fsck.ocfs2 -y is about to send UNMOUNT")
        transcript.in_use(vm, [], ["fsck.ocfs2"])
    transcript.ended(client)
    transcript.unused()
    transcript.note("a read-only check sends no request")
    transcript.run("fsck.ocfs2", "-n", device)
    transcript.check()


def test_tunefs_holds_the_filesystem_while_it_works(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("tunefs")
    transcript, device = Transcript(node, "tunefs", vm), node.device(vm)
    transcript.run("tunefs.ocfs2", "-L", "renamed", device)
    transcript.unused()
    transcript.note("a query sends no request")
    transcript.run("tunefs.ocfs2", "-Q", "%V\\n", device)
    transcript.check()


def test_mkfs_over_a_volume_joins_its_group_first(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("mkfs")
    transcript, device = Transcript(node, "mkfs", vm), node.device(vm)
    transcript.run("mkfs.ocfs2", *formatting(vm), device)
    transcript.unused()
    transcript.check()


def test_tools_on_a_mounted_volume_are_told_it_is_mounted(lab: ClientLab, node: ClientNode) -> None:
    """They get 114 and go on to take their own lock, which only a real DLM can refuse."""
    vm = lab.volume("both")
    transcript, device, a = Transcript(node, "fsck_mounted", vm), node.device(vm), node.point("a")
    transcript.run("mount.ocfs2", device, a)
    transcript.run("fsck.ocfs2", "-y", device)
    transcript.in_use(vm, [a], ["ocfs2"])
    transcript.unmount(a)
    transcript.unused()
    transcript.check()


def test_a_second_fsck_is_refused_and_a_mount_is_not(lab: ClientLab, node: ClientNode) -> None:
    """Only one holder of a name is allowed. A refusal affects neither the first nor later clients."""
    vm = lab.volume("twice")
    transcript, device, a = Transcript(node, "fsck_twice", vm), node.device(vm), node.point("a")
    with node.shim.stop("write", "UNMOUNT") as stop:
        first = node.begin("fsck.ocfs2", "-y", device)
        stop.wait()
        transcript.note("fsck.ocfs2 is running")
        transcript.run("fsck.ocfs2", "-y", device)
        transcript.run("mount.ocfs2", device, a)
        transcript.in_use(vm, [a], ["fsck.ocfs2", "ocfs2"])
        transcript.note("it ends")
    transcript.ended(first)
    transcript.in_use(vm, [a], ["ocfs2"])
    transcript.unmount(a)
    transcript.unused()
    transcript.check()


def test_each_tool_reports_a_missing_daemon(lab: ClientLab, node: ClientNode) -> None:
    """The kernel's helper in umount(2) fails then, but umount(2) does not, and the successor finds nothing mounted."""
    vm = lab.volume("nodaemon")
    transcript, device, a = Transcript(node, "no_daemon", vm), node.device(vm), node.point("a")
    assert node.run("mount.ocfs2", device, a).code == 0
    node.kill(OCFS2)
    transcript.note("mounted, and then ocfs2_controld was killed")
    transcript.run("ocfs2_hb_ctl", "-S", "-d", device, "backup")
    transcript.run("ocfs2_hb_ctl", "-K", "-d", device, "backup")
    transcript.run("fsck.ocfs2", "-y", device)
    transcript.run("tunefs.ocfs2", "-L", "renamed", device)
    transcript.run("mkfs.ocfs2", *formatting(vm), device)
    transcript.run("debugfs.ocfs2", "-R", "controld dump")
    transcript.unmount(a)
    node.start(OCFS2)
    node.ready()
    transcript.note("its successor")
    transcript.unused()
    transcript.check()


def test_tool_whose_dlm_fails_leaves_the_group(lab: ClientLab, node: ClientNode) -> None:
    """Without dlmfs, and no DLM in this kernel: MRESULT carries a com_err code, and that is an ordinary failure."""
    vm = lab.volume("nodlm")
    transcript, device = Transcript(node, "fsck_without_dlm", vm), node.device(vm)
    capabilities = node.spaces.sys / "module" / "ocfs2_dlmfs" / "parameters" / "capabilities"
    text = capabilities.read_text()
    capabilities.unlink()
    try:
        transcript.run("fsck.ocfs2", "-y", device)
        transcript.run("tunefs.ocfs2", "-L", "renamed", device)
    finally:
        capabilities.write_text(text)
    transcript.unused()
    transcript.check()


def test_read_only_tools_do_not_contact_the_daemon(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("quiet")
    transcript, device = Transcript(node, "no_contact", vm), node.device(vm)
    transcript.run("mounted.ocfs2", "-d", device)
    transcript.run("mounted.ocfs2", "-f", device)
    transcript.run("o2cluster", "-o", device)
    transcript.run("debugfs.ocfs2", "-R", "stats -h", "/dev/null")
    transcript.check()


def test_the_dump_is_the_daemons_log_in_whole_lines(lab: ClientLab, node: ClientNode) -> None:
    vm = lab.volume("dump")
    for where in ((), (node.device(vm),)):
        ran = node.run("debugfs.ocfs2", "-R", "controld dump", *where)
        assert ran.code == 0
        lines = ran.output.splitlines()
        assert all(re.match(r"\d{4}-\d\d-\d\dT[0-9:.]+Z \w+ +n1 ocfs2_controld \w+", line) for line in lines), (
            ran.output
        )
        assert any(" ocfs2_controld ready " in line for line in lines)

        records = records_of(ran.actions, "read")
        assert records_of(ran.actions, "write") == ["DUMP"]
        assert records[0] == f"ITEMCOUNT {len(records) - 2}"
        assert "".join(record.removeprefix("ITEM ") for record in records[1:-1]) == ran.output
        assert records[-1] == "STATUS 0 OK"
    transcript = Transcript(node, "debugfs")
    transcript.note("unknown arguments; nothing is sent")
    transcript.run("debugfs.ocfs2", "-R", "controld")
    transcript.run("debugfs.ocfs2", "-R", "controld foo")
    transcript.check()
