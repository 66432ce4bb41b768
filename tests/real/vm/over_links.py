"""The design of 2007 under a mounted OCFS2: heartbeat symlinks are all that the kernels know of each other.

The volume has the stack o2cb, so it runs on o2net and o2dlm, but no disk heartbeat is started. The module for tests
(lab/links.c) reports a node as up or down when its link comes or goes. Our mount helper refuses such a volume, for the
reason that docs/other-drivers.md gives, so the guests make its three steps through the Python API.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime
from typing import Final

from libo2cb.kernel.disks.superblock import read_superblock
from tests.demo.layout import Printer
from tests.demo.narration import Step
from tests.real.vm.lab import station
from tests.real.vm.lab.classic import DEVICE, POINT, Classic
from tests.real.vm.lab.corosync import CLASSIC, DEADLINE, LINKS, NAME, O2CB, OCFS2, TREE, Cluster, SharedDisk
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.trace import audit
from tests.real.vm.lab.writers import Writers

_EVENTS: Final = (
    (O2CB, "change_queued", "QUEUED"),
    (OCFS2, "group_stopped", "STOPPED"),
    (OCFS2, "life_fenced", "FENCED"),
    (OCFS2, "group_started", "STARTED"),
)
_NO_OTHER_MEMBERSHIP: Final = f"! pgrep o2hb- && ! grep . {TREE}/{NAME}/heartbeat/*/dev && [ ! -d /sys/module/dlm ]"


def show(printer: Printer) -> None:
    """Play the scene.

    Raises:
        AssertionError: the run differs from its description.
    """
    printer.text(
        "Two guests boot in QEMU, with corosync, one shared disk, and a module that accepts heartbeat symlinks."
    )
    with VmLab.up() as lab, Cluster.up(lab, (1, 2), replace(LINKS, modules=CLASSIC.modules), "links") as cluster:
        Classic(cluster).make()
        cluster.disks = [SharedDisk(lab.disk, DEVICE, POINT, read_superblock(str(lab.disk)).uuid)]
        writers = Writers(cluster)
        _mount(printer, cluster)
        writers.begin()
        _lose_a_node(printer, cluster)
        writers.go_on(1)
        writers.end()
        files = writers.check(1)
        cluster.guests[1].call("libo2cb.tools.umount", "main", [POINT], seconds=DEADLINE).check()
        cluster.until("no region is left", lambda: not Classic(cluster).regions(1))
        assert not audit(cluster.traced(1)).violations
        cluster.fsck()
        printer.line()
        printer.text(f"n1 went on writing. All {files} files that n1 and n2 had synced are whole, and fsck is clean.")


def _mount(printer: Printer, cluster: Cluster) -> None:
    printer.scenario(
        "Mounting",
        "Each node sends MOUNT, gets its STATUS once all members have linked it, calls mount(2), and sends MRESULT. "
        "No disk heartbeat runs: these symlinks tell n1's kernel who is alive.",
    )

    def mount(number: int) -> None:
        cluster.run(number, "echo Y >/sys/module/ocfs2_nodemanager/parameters/links_tell").check()
        cluster.guests[number].call(station.__name__, "mount_over_links", DEVICE, POINT, seconds=DEADLINE).check()
        cluster.run(number, _NO_OTHER_MEMBERSHIP).check()

    cluster.each(mount, cluster.on)
    assert cluster.links(1, cluster.disks[0].uuid) == ["n1", "n2"]
    for link in cluster.run(1, f"find {TREE}/{NAME} -type l -printf '%P -> %l\\n' | sort").check().splitlines():
        printer.line(f"  {link}")


def _lose_a_node(printer: Printer, cluster: Cluster) -> None:
    printer.scenario(
        "n2 loses power while both write",
        "Its symlink pins n2 in n1's kernel, so o2cb_controld queues the removal. The fence device is held back until "
        "the status has been read. Calls to the kernel are as strace saw them.",
    )
    cluster.fences.clear()
    zero = float(cluster.run(1, "date +%s.%N").check())
    cluster.power_off(2)
    cluster.until("the removal waits", lambda: {"QUEUED", "STOPPED"} <= _steps(cluster, zero).keys())
    status = cluster.guests[1].call("libo2cb.ctl.hb_ctl", "main", ["-I", "--details"], seconds=DEADLINE)
    waiting = _steps(cluster, zero)
    printer.steps(waiting.values(), int(zero * 1e9))
    printer.screen("n1# ocfs2_hb_ctl -I --details", status.out.splitlines(), status.code)
    assert waiting.keys() == {"QUEUED", "STOPPED"}
    assert not cluster.guests[1].messages("replay journal")

    cluster.fences.set()
    cluster.until("n2 is removed", lambda: {"REMOVED", "STARTED"} <= _steps(cluster, zero).keys())
    steps = _steps(cluster, zero)
    printer.steps((step for verb, step in steps.items() if verb not in waiting), int(zero * 1e9))
    ordered = ["STOPPED", "FENCED", "UNLINKED", "REMOVED"]
    assert [verb for verb in steps if verb in ordered] == ordered
    replayed = cluster.until("the replay", lambda: cluster.guests[1].messages("End replay journal"))
    printer.line(f"  kernel: {replayed[0]}")


def _steps(cluster: Cluster, since: float) -> dict[str, Step]:
    """The first step of each kind on n1 after this time, by its verb and in their order."""
    first: dict[str, Step] = {}
    for when, who, verb, text in sorted(_moments(cluster)):
        if when > since:
            first.setdefault(verb, Step(int(when * 1e9), "n1", who, verb, text))
    return first


def _moments(cluster: Cluster) -> Iterator[tuple[float, str, str, str]]:
    for daemon, event, verb in _EVENTS:
        for line in cluster.lines(1, daemon, event):
            yield datetime.fromisoformat(line["time"]).timestamp(), daemon, verb, line.get("cause", "with n1 alone")
    calls = {"unlink": (OCFS2, "UNLINKED"), "rmdir": (O2CB, "REMOVED")}
    for call in cluster.traced(1):
        if call.succeeded and call.name in calls and call.path.endswith("/n2"):
            yield call.entry, *calls[call.name], f"{call.name} {call.path.removeprefix(f'{NAME}/')}"
