"""kill -9 of Debian's clients at each contact with daemon or kernel: the mount table decides (invariant 12)."""

import pytest

from tests.real.clients.lab import ClientLab, ClientNode

pytestmark = pytest.mark.process


@pytest.mark.parametrize(
    ("word", "needle", "mounted"),
    [
        ("connect", "", False),
        ("write", "MOUNT", False),
        ("read", "STATUS", False),
        ("mount", "", False),
        ("mount", "", True),
        ("write", "MRESULT", True),
        ("close", "", True),
    ],
)
def test_mount_table_decides_the_outcome_of_a_killed_mount(
    lab: ClientLab, node: ClientNode, word: str, needle: str, mounted: bool
) -> None:
    """Each client is stopped before the action or, if its mount is to succeed, right after it."""
    vm = lab.volume(f"k{word}{needle}{mounted}")
    device, a, b = node.device(vm), node.point("a"), node.point("b")
    with node.shim.stop(word, needle, mount=word == "mount" and mounted) as stop:
        client = node.begin("mount.ocfs2", device, a)
        stop.wait()
        client.kill()
    assert [entry.mount_point for entry in node.mounts.entries()] == ([a] if mounted else [])
    if mounted:
        node.in_use(vm, [a], ["ocfs2"])
    else:
        node.unused()
    assert node.run("mount.ocfs2", device, b).code == 0, "the next mount should work"
    node.in_use(vm, [*([a] if mounted else []), b], ["ocfs2"])
    for point in [a] if mounted else []:
        assert node.unmount(point) is None
    umount = node.unmount(b)
    assert umount is not None
    assert umount.code == 0
    node.unused()


@pytest.mark.parametrize(("word", "needle"), [("connect", ""), ("write", "UNMOUNT"), ("read", "STATUS"), ("close", "")])
def test_unmount_counts_although_its_helper_is_killed(lab: ClientLab, node: ClientNode, word: str, needle: str) -> None:
    vm = lab.volume(f"u{word}")
    a = node.point("a")
    assert node.run("mount.ocfs2", node.device(vm), a).code == 0
    with node.shim.stop(word, needle) as stop:
        gone = node.mounts.leave(a, hold=True)
        client = node.begin("ocfs2_hb_ctl", "-K", "-u", vm.uuid)
        stop.wait()
        client.kill()
    node.mounts.release(gone.device)
    node.unused()


@pytest.mark.parametrize(("word", "needle", "held"), [("write", "MRESULT", False), ("close", "", True)])
def test_manual_region_stays_only_if_its_result_was_received(
    lab: ClientLab, node: ClientNode, word: str, needle: str, held: bool
) -> None:
    vm = lab.volume(f"r{word}")
    with node.shim.stop(word, needle) as stop:
        client = node.begin("ocfs2_hb_ctl", "-S", "-d", node.device(vm), "backup")
        stop.wait()
        client.kill()
    if held:
        node.in_use(vm, [], ["backup"])
        assert node.run("ocfs2_hb_ctl", "-K", "-d", node.device(vm), "backup").code == 0
    node.unused()
