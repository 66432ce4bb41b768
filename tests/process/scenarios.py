"""The scenarios for node locks and the queue, with real daemons on the sandbox and in guests.

n2 is node B of the scenarios, and everything is observed on n1. Every order is forced, without sleeping. With `strike`,
a daemon of n1 is killed with SIGKILL at the decisive moment and restarted; the kernel calls must then be the same.
"""

import os
import signal
from collections.abc import Callable
from contextlib import suppress
from errno import EBUSY
from typing import Final

from libo2cb.sandbox.homes import NodeSettings
from libo2cb.status.schema import Ocfs2Report
from tests.process.lab import CLUSTER, DAEMONS, O2CB, OCFS2, Daemon, Lab, Volume, until
from tests.process.node import is_stopped

NEW_ADDRESS: Final = "10.0.0.99"
SETTINGS: Final = NodeSettings(fencing="manual", grace=3600.0, join_delay=3600.0)
"""A START after a failure needs the operator's acknowledgement or the node's return, and never happens by itself."""
Strike = Callable[[], None]
Scenario = Callable[[Lab, Strike], None]


def mounted(lab: Lab, label: str, *names: str) -> Volume:
    """A volume that these nodes have mounted. Earlier log lines are ignored from now on."""
    volume = lab.volume(label)
    for name in names:
        lab[name].mount(volume, f"/mnt/{label}")
    numbers = [int(name[1:]) for name in names]
    lab["n1"].group(volume, members=list(names), links=numbers)
    for node in lab.nodes.values():
        node.mark()
    return volume


def link(volume: Volume) -> str:
    """The path of n2's link, relative to the cluster."""
    return f"heartbeat/{volume.uuid}/n2"


def changes(lab: Lab, volume: Volume) -> list[str]:
    """The calls in n1's kernel on n2 and its link, in order, as mkdir, link, unlink and rmdir."""
    words = {
        f"symlink {CLUSTER}/{link(volume)}": "link",
        f"unlink {CLUSTER}/{link(volume)}": "unlink",
        f"rmdir {CLUSTER}/node/n2": "rmdir",
        f"mkdir {CLUSTER}/node/n2": "mkdir",
    }
    return [words[call] for call in lab["n1"].calls("symlink", "unlink", "mkdir", "rmdir") if call in words]


def dies(lab: Lab, volume: Volume) -> None:
    """n2 dies; n1 has stopped the group, and its removal is queued."""
    lab.power_off("n2")
    lab["n1"].event(OCFS2, "group_stopped", fs=volume.uuid)
    lab["n1"].queued("n2")


def to_be_fenced(report: Ocfs2Report) -> bool:
    """Whether n1's daemon waits for the acknowledgement that n2 is off."""
    lost = [each for group in report.groups for each in group.lost if not each.fenced]
    return any(each.name == "n2" for each in (*report.unfenced, *lost))


def n2_joins(report: Ocfs2Report) -> bool:
    """Whether n2 waits to join a group of n1's."""
    return any(join.number == 2 for group in report.groups for join in group.queue)


def fenced(lab: Lab, *, stops: bool = False) -> None:
    """Acknowledge that n2 is off, once n1's daemon waits for that.

    Args:
        lab: the cluster.
        stops: the daemon will be stopped at a resulting call, possibly before it has replied.
    """
    n1 = lab["n1"]
    n1.until_ocfs2("n2 is to be fenced", to_be_fenced)

    def taken() -> bool:
        if n1.tool("hb_ctl", "--fenced", "n2", "--yes-i-am-sure").wait() == 0:
            return True
        # The acknowledgement is refused during the state exchange. It is also refused for the second of two boots of
        # n2, if the one for the first has settled both.
        report = n1.ocfs2()
        if report is None:
            return stops and is_stopped(n1.process(OCFS2).pid)
        return report.ready and not to_be_fenced(report)

    until("n1 accepts the acknowledgement", taken)


def fenced_again(lab: Lab) -> None:
    """Acknowledge again if necessary: a killed daemon may not have handed over who was fenced."""
    if to_be_fenced(lab["n1"].until_ocfs2("it has groups", lambda r: r.ready and bool(r.groups))):
        fenced(lab)


def alone(lab: Lab, *volumes: Volume) -> None:
    """Wait until n1's groups run without n2, and n2 is gone from the kernel."""
    n1 = lab["n1"]
    for volume in volumes:
        n1.group(volume, members=["n1"], links=[1], lost=[])
    until("n2 is gone", lambda: "n2" not in n1.addresses())


def scenario_0(lab: Lab, strike: Strike) -> None:
    """The race as it was originally described."""
    n1, vm = lab["n1"], mounted(lab, "vm", "n1", "n2")
    lab.hold("n1", O2CB)
    lab.power_off("n2")
    n1.event(OCFS2, "group_stopped", fs=vm.uuid)
    assert not n1.lines(O2CB, "node_unwanted")
    lab.release("n1", O2CB)
    assert n1.queued("n2").links == (vm.uuid,)
    assert changes(lab, vm) == ["mkdir", "link"]
    strike()
    n1.queued("n2")
    fenced(lab)
    alone(lab, vm)
    assert changes(lab, vm) == ["mkdir", "link", "unlink", "rmdir"]


def scenario_1(lab: Lab, strike: Strike) -> None:
    """o2cb_controld learns of the failure first."""
    n1, vm = lab["n1"], mounted(lab, "vm", "n1", "n2")
    lab.hold("n1", OCFS2)
    lab.power_off("n2")
    n1.event(O2CB, "change_queued", number=2)
    assert n1.links(vm) == ["n1", "n2"]
    assert not n1.lines(OCFS2, "group_stopped")
    lab.release("n1", OCFS2)
    strike()
    fenced(lab)
    alone(lab, vm)
    assert changes(lab, vm) == ["mkdir", "link", "unlink", "rmdir"]


def scenario_2(lab: Lab, strike: Strike) -> None:
    """ocfs2_controld learns of it first, and has unlinked and unlocked before the removal is wanted."""
    n1, vm = lab["n1"], mounted(lab, "vm", "n1", "n2")
    lab.hold("n1", O2CB)
    lab.power_off("n2")
    n1.event(OCFS2, "group_stopped", fs=vm.uuid)
    fenced(lab)
    n1.event(OCFS2, "lock_closed", number=2)
    assert changes(lab, vm) == ["mkdir", "link", "unlink"]
    lab.release("n1", O2CB)
    strike()
    until("n2 is gone", lambda: "n2" not in n1.addresses())
    assert changes(lab, vm) == ["mkdir", "link", "unlink", "rmdir"]
    fenced_again(lab)
    alone(lab, vm)


def scenario_3(lab: Lab, strike: Strike) -> None:
    """B is back with the same address before START."""
    n1, n2, vm = lab["n1"], lab["n2"], mounted(lab, "vm", "n1", "n2")
    lab.order("n1", O2CB, OCFS2)
    dies(lab, vm)
    strike()
    n1.queued("n2")
    lab.power_on("n2")
    n1.event(OCFS2, "unlinked", number=2)
    n2.ready()
    n1.group(vm, members=["n1"], links=[1])
    n1.event(O2CB, "change_cancelled", number=2)
    n2.mount(vm, "/mnt/vm")
    n1.group(vm, members=["n1", "n2"], links=[1, 2])
    assert changes(lab, vm) == ["mkdir", "link", "unlink", "link"]


def scenario_4(lab: Lab, strike: Strike) -> None:
    """B is back with a new address before START."""
    n1, n2, vm = lab["n1"], lab["n2"], mounted(lab, "vm", "n1", "n2")
    lab.order("n1", O2CB, OCFS2)
    dies(lab, vm)
    strike()
    n1.ready()
    lab.hold("n1", f"{OCFS2}.channel")
    lab.power_on("n2", NEW_ADDRESS)
    until("the new node waits on n1", lambda: (it := n1.tree("n2")) and it.queue and it.wanted and it.tree == "differs")
    assert n1.links(vm) == ["n1", "n2"]
    assert n1.addresses()["n2"] != NEW_ADDRESS
    lab.release("n1", f"{OCFS2}.channel")
    n2.ready()
    n2.mount(vm, "/mnt/vm")
    n1.group(vm, members=["n1", "n2"], links=[1, 2])
    assert changes(lab, vm) == ["mkdir", "link", "unlink", "rmdir", "mkdir", "link"]
    assert n1.addresses()["n2"] == n2.addresses()["n2"] == NEW_ADDRESS


def scenario_5(lab: Lab, strike: Strike) -> None:
    """B is in two filesystems, and one recovers long before the other: the change waits for the second unlink."""
    n1, n3 = lab["n1"], lab["n3"]
    other = mounted(lab, "other", "n1", "n2", "n3")
    vm = mounted(lab, "vm", "n1", "n2")
    n3.kill(OCFS2)
    n1.event(OCFS2, "away", fs=other.uuid)
    dies(lab, vm)
    fenced(lab)
    n1.group(vm, members=["n1"], links=[1])
    witness = n1.process(OCFS2).pid
    strike()
    fenced_again(lab)
    assert n1.queued("n2").links == (other.uuid,)
    assert n1.links(other) == ["n1", "n2", "n3"]
    n3.start(OCFS2)
    if n1.process(OCFS2).pid != witness:
        # No daemon has run all the time, so none can vouch that n3's link is to the boot that was fenced.
        n1.until_ocfs2("n3 is back", lambda r: any(each.name == "n3" for it in r.groups for each in it.members))
        fenced_again(lab)
    n1.group(other, members=["n1", "n3"], links=[1, 3])
    until("n2 is gone", lambda: "n2" not in n1.addresses())
    assert changes(lab, other) == ["mkdir", "link", "unlink", "rmdir"]


def scenario_6(lab: Lab, strike: Strike) -> None:
    """B joins and mounts while o2cb_controld is still adding it: QUEUED, then LOCKED, then links."""
    n1, n2, vm = lab["n1"], lab["n2"], mounted(lab, "vm", "n1")
    lab.power_off("n2")
    until("n2 is gone", lambda: "n2" not in n1.addresses())
    lab.hold("n1", O2CB)
    lab.power_on("n2")
    n2.ready()
    n1.mark()
    mount = n2.begin_mount(vm, "/mnt/vm")
    n1.event(O2CB, "lock_queued", number=2)
    assert "n2" not in n1.addresses()
    lab.release("n1", O2CB)
    strike()
    mount.check()
    n1.group(vm, members=["n1", "n2"], links=[1, 2])
    assert changes(lab, vm) == ["mkdir", "rmdir", "mkdir", "link"]


def scenario_7(lab: Lab, strike: Strike) -> None:
    """ocfs2_controld is killed between unlink and the hint: the lock is gone with it."""
    n1, vm = lab["n1"], mounted(lab, "vm", "n1", "n2")
    dies(lab, vm)
    with n1.stop_at("unlink", link(vm)):
        fenced(lab, stops=True)
        # On a busy host a traced daemon also looks stopped before the unlink.
        until("the link to n2 is gone", lambda: n1.links(vm) == ["n1"])
        n1.frozen(OCFS2)
        # Unlinked, and not closed: the lock alone keeps the node now.
        standing = next(node for node in n1.look_again(2).nodes if node.name == "n2")
        assert standing.queue is not None
        assert "ocfs2_controld holds its node-entry lock" in standing.queue
        assert not standing.links
        assert changes(lab, vm) == ["mkdir", "link", "unlink"]
        n1.kill(OCFS2)
    n1.event(O2CB, "node_removed", number=2)
    n1.start(OCFS2)
    strike()
    fenced_again(lab)
    alone(lab, vm)
    assert changes(lab, vm) == ["mkdir", "link", "unlink", "rmdir"]


def scenario_8(lab: Lab, strike: Strike) -> None:
    """o2cb_controld is killed with a change queued. Its successor finds the difference and the link, and waits."""
    n1, vm = lab["n1"], mounted(lab, "vm", "n1", "n2")
    dies(lab, vm)
    n1.kill(O2CB)
    n1.mark()
    n1.start(O2CB)
    n1.queued("n2")
    strike()
    n1.until_o2cb("it is ready, with a queue", lambda r: r.ready)
    assert n1.links(vm) == ["n1", "n2"]
    fenced(lab)
    alone(lab, vm)
    assert changes(lab, vm) == ["mkdir", "link", "unlink", "rmdir"]


def _both_killed(lab: Lab, strike: Strike, first: Daemon, second: Daemon) -> None:
    n1, vm = lab["n1"], mounted(lab, "vm", "n1", "n2")
    dies(lab, vm)
    for daemon in DAEMONS:
        n1.kill(daemon)
    n1.mark()
    n1.start(first)
    n1.event(first, "engine_up")
    n1.start(second)
    n1.queued("n2")
    n1.group(vm, "stopped")
    strike()
    assert n1.links(vm) == ["n1", "n2"]
    fenced(lab)
    alone(lab, vm)
    assert changes(lab, vm) == ["mkdir", "link", "unlink", "rmdir"]


def scenario_9a(lab: Lab, strike: Strike) -> None:
    """Both are killed while B is dying; o2cb_controld is back first."""
    _both_killed(lab, strike, O2CB, OCFS2)


def scenario_9b(lab: Lab, strike: Strike) -> None:
    """Both are killed while B is dying; ocfs2_controld is back first."""
    _both_killed(lab, strike, OCFS2, O2CB)


def scenario_11(lab: Lab, strike: Strike) -> None:
    """The engine goes down while a change is queued. Nothing is removed under a live mount."""
    n1, vm = lab["n1"], mounted(lab, "vm", "n1", "n2")
    dies(lab, vm)
    lab.hub("engine", node="n1", do="kill")
    for daemon in DAEMONS:
        n1.event(daemon, "engine_down")
    assert n1.links(vm) == ["n1", "n2"]
    n1.mark()
    lab.hub("engine", node="n1", do="start")
    for daemon in DAEMONS:
        n1.event(daemon, "engine_up")
    strike()
    n1.queued("n2")
    assert changes(lab, vm) == ["mkdir", "link"]
    fenced(lab)
    alone(lab, vm)
    assert changes(lab, vm) == ["mkdir", "link", "unlink", "rmdir"]


def scenario_12(lab: Lab, strike: Strike) -> None:
    """The local node goes last, and never while a region exists."""
    n1, vm = lab["n1"], mounted(lab, "vm", "n1")
    strike()
    for daemon in DAEMONS:
        n1.signal(daemon, signal.SIGTERM)
        n1.event(daemon, "signal_refused")
    assert n1.links(vm) == ["n1"]
    n1.umount("/mnt/vm")
    n1.until_ocfs2("no group is left", lambda r: not r.groups)
    for daemon in reversed(DAEMONS):
        n1.signal(daemon, signal.SIGTERM)
        assert n1.exit_code(daemon) == 0
    assert n1.is_empty()
    ends = [call.removeprefix(f"rmdir {CLUSTER}") for call in n1.calls("unlink", "rmdir")]
    assert [end for end in ends if "probe" not in end] == [
        f"unlink {CLUSTER}/heartbeat/{vm.uuid}/n1",
        f"/heartbeat/{vm.uuid}",
        "/node/n2",
        "/node/n1",
        "",
    ]


def scenario_13(lab: Lab, strike: Strike) -> None:
    """B is back with a new address and mounts another filesystem before F's START: no link to the old address."""
    n1, n2, old = lab["n1"], lab["n2"], mounted(lab, "vm", "n1", "n2")
    other = lab.volume("other")
    n1.mount(other, "/mnt/other")
    dies(lab, old)
    strike()
    n1.ready()
    n1.refuse("unlink", link(old), EBUSY)
    lab.power_on("n2", NEW_ADDRESS)
    n2.ready()
    n1.event(OCFS2, "kernel_refused", fs=old.uuid, call="unlink n2")
    mount = n2.begin_mount(other, "/mnt/other")
    n1.until_ocfs2("n2's join waits", n2_joins)
    until("n2 waits for its old link", lambda: (it := n1.tree("n2")) and it.links == (old.uuid,) and it.queue)
    assert n1.links(other) == ["n1"]
    assert not mount.ended()
    n1.allow("unlink", link(old))
    mount.check()
    n1.group(other, members=["n1", "n2"], links=[1, 2])
    assert n1.addresses()["n2"] == NEW_ADDRESS
    assert changes(lab, other) == ["mkdir", "rmdir", "mkdir", "link"]
    assert changes(lab, old) == ["mkdir", "link", "unlink", "rmdir", "mkdir"]


def scenario_14(lab: Lab, strike: Strike) -> None:
    """LOCK, CANCEL and LOCK again in quick succession: the first answer is not taken for the second."""
    n1, n2, vm = lab["n1"], lab["n2"], mounted(lab, "vm", "n1")
    n1.freeze(O2CB)
    first = n2.begin_mount(vm, "/mnt/vm")
    n1.until_ocfs2("n2's join waits for its lock", n2_joins)
    with suppress(ProcessLookupError):
        os.killpg(first.process.pid, signal.SIGKILL)
    n1.until_ocfs2("n2's join is taken back", lambda r: not n2_joins(r))
    second = n2.begin_mount(vm, "/mnt/vm")
    n1.until_ocfs2("n2's second join waits for its lock", n2_joins)
    n1.thaw(O2CB)
    strike()
    second.check()
    n1.group(vm, members=["n1", "n2"], links=[1, 2])
    assert changes(lab, vm) == ["mkdir", "link"]


def scenario_15(lab: Lab, strike: Strike) -> None:
    """o2cb_controld dies between a grant and its receipt. The descriptor is still received, valid and used."""
    n1, n2, vm = lab["n1"], lab["n2"], mounted(lab, "vm", "n1")
    n1.freeze(O2CB)
    mount = n2.begin_mount(vm, "/mnt/vm")
    n1.until_ocfs2("n2's join waits for its lock", n2_joins)
    n1.freeze(OCFS2)
    n1.thaw(O2CB)
    n1.event(O2CB, "lock_granted", number=2)
    n1.kill(O2CB)
    n1.mark()
    n1.start(O2CB)
    n1.thaw(OCFS2)
    n1.event(OCFS2, "lock_held", number=2)
    assert not n1.lines(O2CB, "lock_granted", number=2)
    strike()
    mount.check()
    n1.group(vm, members=["n1", "n2"], links=[1, 2])
    assert changes(lab, vm) == ["mkdir", "link"]


SCENARIOS: Final[dict[str, Scenario]] = {
    name.removeprefix("scenario_"): scenario
    for name, scenario in list(globals().items())
    if name.startswith("scenario_")
}
NODES: Final = {"5": 3, "11": 3}
"""The number of nodes of the scenarios that do not have two."""
