"""Both real daemons on the sandbox's fs/dlm, with our tools. The invariants are checked after each test."""

import fcntl
import json
import os
import shutil
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from libo2cb.sandbox import power
from libo2cb.sandbox.homes import NodeSettings
from libo2cb.sandbox.kernel import journal
from libo2cb.sandbox.kernel.dlm import programs
from libo2cb.sandbox.kernel.dlm.fs import SandboxDlm
from libo2cb.sandbox.kernel.home import clear_stop, set_stop
from libo2cb.tools.mount import PAUSE
from tests.invariants import check_invariants
from tests.invariants.loading import load
from tests.process.conftest import Up
from tests.process.lab import DAEMONS, O2CB, OCFS2, Daemon, Lab, Node, Tool, Volume, until
from tests.support.dlm_claim import would_start
from tests.support.kernel_journal import read_journal

pytestmark = pytest.mark.process
DLM = NodeSettings(driver="dlm", fencing="manual", grace=300.0, join=120.0)


def everywhere(lab: Lab, label: str) -> Volume:
    volume = lab.volume(label)
    for mount in [node.begin_mount(volume, f"/{label}") for node in lab.nodes.values()]:
        mount.check()
    lab.rest()
    return volume


def members(node: Node, lockspace: str) -> list[int]:
    """The members with which the kernel runs a lockspace; none if it is stopped or does not exist."""
    space = node.dlm.spaces.get(lockspace)
    return [member.number for member in space.members] if space and space.running else []


def changes(node: Node) -> list[str]:
    """The changes to fs/dlm so far."""
    done = journal.effects(read_journal(node.home.log / "dlm.jsonl"))
    return [f"{e['call']} {e['path']}" for e in done if e["call"] != "open_monitor"]


def ends(tool: Tool, code: int) -> str:
    """Check a command's exit code, and return its output with whitespace collapsed."""
    assert tool.wait() == code, tool.printed()
    return " ".join(tool.printed().split())


def violated_without(lab: Lab, copy: Path, words: str) -> set[int]:
    """The invariants that would be violated without n1's last call that contains these words."""
    for record in lab.sandbox.root.rglob("*.jsonl"):
        (to := copy / record.relative_to(lab.sandbox.root)).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(record, to)
    lines = (path := copy / "n1/log/dlm.jsonl").read_text().splitlines(keepends=True)
    lines.remove([line for line in lines if words in line][-1])
    path.write_text("".join(lines))
    return {verdict.invariant for verdict in check_invariants(load(copy, at_rest=True)) if not verdict.kept}


def test_restarts_do_not_touch_the_kernel_and_a_dead_node_is_removed_before_the_start(up: Up, tmp_path: Path) -> None:
    lab = up(2, DLM)
    n1, n2 = lab["n1"], lab["n2"]
    vm = everywhere(lab, "vm")
    before = changes(n1), changes(n2)
    for daemon in DAEMONS:
        n1.kill(daemon)
    n2.event(OCFS2, "away")
    assert members(n1, vm.uuid) == members(n2, vm.uuid) == [1, 2]
    assert not would_start(n1.home.run / "dlm_controld.pid")
    for daemon in DAEMONS:
        n1.start(daemon)
    lab.rest()
    assert (changes(n1), changes(n2)) == before

    lab.power_off("n2")
    n1.group(vm, "stopped", lost=["n2"])
    n1.queued("n2")
    n1.kill(O2CB)
    n1.fenced("n2")
    until("n2 is unlinked", lambda: "2" not in n1.dlm.links[vm.uuid])
    output = ends(n1.tool("hb_ctl", "-I", "--details"), 3)
    assert "fencing n2 OK | node removal WAIT" in output
    assert "the removal of n2 from the kernel" in output
    assert f"LOCKSPACE LINKS {vm.uuid} 1 " in output
    assert members(n1, vm.uuid) == []
    n1.start(O2CB)
    lab.rest()
    assert members(n1, vm.uuid) == [1]

    assert 19 in violated_without(lab, tmp_path, '"rmdir","path":"kernel/config/dlm/cluster/comms/2"')
    assert 20 in violated_without(lab, tmp_path, "event_done")


@pytest.mark.long
def test_cluster_stack_and_slots_are_enforced_and_lockspace_owners_reported(up: Up) -> None:
    lab = up(2, DLM)
    n1, n2 = lab["n1"], lab["n2"]
    suse, ours = lab.volume("suse", stack="pcmk", slots=1), lab.volume("ours")
    n1.mount(suse, "/suse")
    output = ends(n1.begin_mount(ours, "/ours"), 32)
    assert 'stack is "cman", and the kernel uses one stack at a time: now "pcmk", for /suse' in output
    output = ends(n2.begin_mount(suse, "/suse"), 32)
    assert "no journal slot is free: it has 1 slot, and is mounted on n1" in output
    assert f"tunefs.ocfs2 -N 2 {suse.path}" in output
    n2.mount(ours, "/ours")
    for name in ("lvm_global", "mine"):
        n1.begin_lockspace("join", name).check()
    lab.rest()
    found = json.loads(ends(n1.tool("hb_ctl", "-I", "--json"), 0))["lockspaces"]
    owners = {suse.uuid: "OCFS2", ours.uuid: "OCFS2", "lvm_global": "LVM", "mine": "tool"}
    assert {each["name"]: each["owner"] for each in found} == owners


@pytest.mark.long
def test_without_quorum_a_join_is_refused_a_mount_waits_outside_and_a_leave_is_answered(up: Up) -> None:
    lab = up(3, DLM)
    n1, vm, late = lab["n1"], lab.volume("vm"), lab.volume("late")
    n1.mount(vm, "/vm")
    admitted = n1.begin_mount(late, "/late", {PAUSE: "after-status"})
    admitted.stopped()
    lab.hub("cut", groups=[["n1"]])
    n1.until_ocfs2("no quorum", lambda report: not report.engine.quorate)
    admitted.process.send_signal(signal.SIGCONT)
    assert "ocfs2_controld refused the join: no quorum (1/3" in ends(admitted, 32)
    output = ends(n1.tool("hb_ctl", "-I", "--details"), 2)
    assert output.startswith("FROZEN")
    assert "frozen n1 - /vm" in output
    assert f"join of {late.uuid[:8]} refused" in output

    waiting = n1.begin_mount(late, "/late")
    until(
        "the mount reports what it waits for", lambda: " s: quorum (1/3 nodes present); gives up" in waiting.printed()
    )
    n1.umount("/vm")
    assert not n1.dlm.spaces
    lab.hub("heal")
    waiting.check()


@pytest.mark.long
def test_daemons_yield_to_dlm_controld_block_mounts_at_a_new_address_and_exit_cleanly(up: Up) -> None:
    lab = up(1, DLM, daemons=False)
    n1 = lab["n1"]
    with (n1.home.run / "dlm_controld.pid").open("w") as theirs:
        fcntl.lockf(theirs, fcntl.LOCK_EX)
        for daemon in DAEMONS:
            assert f"pid {os.getpid()} holds" in ends(n1.start_again(daemon), 1)
        assert "dlm_controld is running" in ends(n1.tool("hb_ctl", "-I"), 3)
    assert changes(n1) == []
    for daemon in DAEMONS:
        n1.start(daemon)
    n1.ready()
    n1.begin_lockspace("join", "lvm_vg").check()
    assert "lockspace lvm_vg" in dict(lab.hub("ask_shutdown", node="n1", timeout=60.0)["vetoes"])[O2CB]
    n1.begin_lockspace("leave", "lvm_vg").check()
    lab.rest()
    n1.signal(O2CB, signal.SIGTERM)
    assert "ocfs2_controld is running" in n1.event(O2CB, "signal_refused")["cause"]
    assert lab.hub("ask_shutdown", node="n1", timeout=60.0)["allowed"]
    lab.hub("engine", node="n1", do="start")
    lab.rest()
    before = changes(n1)
    lab.hub("readdress", node="n1", address="10.0.0.21")
    n1.until_o2cb("the change waits", lambda report: "both daemons are restarted" in (report.nodes[0].queue or ""))
    assert changes(n1) == before
    assert "address was changed to 10.0.0.21" in ends(n1.begin_mount(lab.volume("vm"), "/vm"), 32)
    for daemon in (OCFS2, O2CB):
        n1.signal(daemon, signal.SIGTERM)
        assert n1.exit_code(daemon) == 0
    assert not n1.dlm.comms
    assert would_start(n1.home.run / "dlm_controld.pid")


@pytest.mark.long
def test_without_a_descriptor_store_lockspaces_stop_and_are_restarted(up: Up) -> None:
    lab = up(2, DLM, daemons=False)
    for node in lab.nodes.values():
        for daemon in DAEMONS:
            node.start(daemon, parks=False)
    lab.rest()
    n1, vm = lab["n1"], everywhere(lab, "vm")
    n1.kill(OCFS2)
    until("the kernel stops it", lambda: not members(n1, vm.uuid))
    n1.start(OCFS2, parks=False)
    until("it runs again", lambda: all(members(node, vm.uuid) == [1, 2] for node in lab.nodes.values()))


@pytest.mark.long
def test_checkers_detect_a_lost_store_and_a_call_that_crashes_the_kernel() -> None:
    with Lab.up(1, DLM) as lab:
        n1, vm = lab["n1"], everywhere(lab, "vm")
        power.end(process for program, process in power.live_processes(n1.home) if program in {"store", OCFS2})
        until("the kernel stops it", lambda: not members(n1, vm.uuid))
        assert "1 invariant violated" in lab.violations()
        assert "invariant 5," in lab.violations()
        SandboxDlm(n1.home.root).rmdir("kernel/config/dlm/cluster/comms/1")
        assert "invariant 21," in lab.violations()


@contextmanager
def killed_after(node: Node, daemon: Daemon, call: str, path: str) -> Iterator[None]:
    """Kill a daemon right after the block makes it do this call, before it sees the result, and restart it."""
    set_stop(node.home.root, call, path)
    yield
    node.frozen(daemon)
    node.kill(daemon)
    clear_stop(node.home.root, call, path)
    node.start(daemon)


JOIN = (("write", "*/id"), ("mkdir", "*/nodes/*"), ("write", "*/control"), ("write", "*/event_done"))
LEAVE = (("write", "*/control"), ("rmdir", "*/nodes/1"), ("rmdir", "*/nodes/2"), ("write", "*/event_done"))


@pytest.mark.long
@pytest.mark.parametrize(("name", "joins", "leaves"), [("n2", JOIN, LEAVE), ("n1", JOIN[1:3], LEAVE[::2])])
def test_join_and_leave_survive_a_daemon_kill_at_each_step(
    up: Up, name: str, joins: tuple[tuple[str, str], ...], leaves: tuple[tuple[str, str], ...]
) -> None:
    lab = up(2, DLM)
    n1, n2, vm = lab["n1"], lab["n2"], lab.volume("vm")
    n1.mount(vm, "/vm")
    for join, leave in zip(joins, leaves, strict=True):
        with killed_after(lab[name], OCFS2, *join):
            mount = n2.begin_mount(vm, "/vm")
        if mount.wait():
            assert "ocfs2_controld refused the join" in mount.printed()
            n2.mount(vm, "/vm")
        lab.rest()
        assert members(n1, vm.uuid) == members(n2, vm.uuid) == [1, 2], join
        with killed_after(lab[name], OCFS2, *leave):
            umount = n2.tool("umount", "/vm")
        umount.check()
        lab.rest()
        assert (members(n1, vm.uuid), len(n2.dlm.spaces), len(n2.dlm.links)) == ([1], 0, 0), leave


@pytest.mark.long
def test_recovery_survives_a_kill_of_either_daemon_at_each_step(up: Up) -> None:
    lab = up(2, DLM)
    n1, n2 = lab["n1"], lab["n2"]
    volumes = [everywhere(lab, label) for label in ("vm", "backup")]
    with killed_after(n1, OCFS2, "write", "*/control"):
        lab.power_off("n2")
    n1.group(volumes[0], "stopped")
    with killed_after(n1, O2CB, "rmdir", "*/comms/2"), killed_after(n1, OCFS2, "rmdir", "*/nodes/2"):
        lab.power_on("n2")  # its new boot proves that the old one has ended
    lab.rest()
    assert [members(n1, volume.uuid) for volume in volumes] == [[1], [1]]
    n2.mount(volumes[0], "/vm")


@pytest.mark.long
def test_mount_killed_inside_the_kernel_leaves_the_lockspace(up: Up) -> None:
    lab = up(2, DLM)
    n1, n2, vm = lab["n1"], lab["n2"], lab.volume("vm")
    n1.mount(vm, "/vm")
    lab.rest()
    lab.hold("n1", OCFS2)
    mount = n2.begin_mount(vm, "/vm")
    n2.event(OCFS2, "lockspace_asked", what="join")
    mount.process.kill()
    mount.wait()
    lab.release("n1", OCFS2)
    n2.event(OCFS2, "lockspace_answered", what="leave")
    lab.rest()
    assert (members(n1, vm.uuid), len(n2.dlm.spaces)) == ([1], 0)


def test_gfs2_journal_is_replayed_after_a_withdraw_but_not_after_an_unmount(up: Up) -> None:
    lab = up(2, DLM)
    n1, n2 = lab["n1"], lab["n2"]
    programs.join(n1.home.root, "shop", gfs2=True)
    for withdraw, replayed in ((False, ()), (True, (2,))):
        programs.join(n2.home.root, "shop", gfs2=True)
        until("both run", lambda: members(n1, "shop") == [1, 2])
        programs.leave(n2.home.root, "shop", withdraw=withdraw)
        until("n1 runs alone", lambda: members(n1, "shop") == [1])
        assert n1.dlm.spaces["shop"].to_replay == replayed
    programs.leave(n1.home.root, "shop")
