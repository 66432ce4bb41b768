"""The race on a stock kernel, in one screen: a node failure without an order between two listeners, and with ours."""

import re
from collections.abc import Iterator
from datetime import datetime
from typing import Final

from tests.demo.layout import WIDTH, Printer
from tests.demo.narration import Step
from tests.real.vm.lab.corosync import O2CB, OCFS2
from tests.real.vm.lab.dlm_audit import CLUSTER, TREE, calls_of, meaning
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import StockCluster, stock
from tests.real.vm.scenarios import Stage

FILES: Final = 16
"""The kernel finds a lock's master by a hash, so about half of them need n2 for it."""
_CALLS: Final = {
    "stop": (OCFS2, "STOPPED", "control = 0: the lockspace grants no lock"),
    "unlink": (OCFS2, "UNLINKED", "rmdir spaces/vol0/nodes/2"),
    "remove": (O2CB, "REMOVED", "rmdir comms/2: nothing pins it any more"),
    "start": (OCFS2, "STARTED", "control = 1, with n1 alone"),
}


def show(printer: Printer) -> None:
    """Run the demo.

    Raises:
        AssertionError: the run differs from its description.
    """
    printer.text("Two guests boot in QEMU, with Debian's own kernel, corosync and ocfs2-tools, and one shared disk.")
    with stock(emulated("it shows Debian's usual kernel", traced=True)) as cluster:
        printer.text(f"n1 and n2 run Linux {cluster.run(1, 'uname -r').check().strip()}, and mount the volume vol0.")
        _without_order(printer, cluster)
        # That kernel is damaged on purpose, and is not checked.
        while cluster.lives:
            cluster.lives.pop().close()
        cluster.format(0, cluster.rig.label)
        cluster.power_on(1, 2)
        _with_order(printer, Stage(cluster))


def _share(cluster: StockCluster) -> None:
    """Both mount. n2 makes files, and so is the master of their locks; n1 has read some."""
    cluster.mount_all()
    cluster.run(2, f"cd /mnt/0; mkdir p{{1..{FILES}}}; for p in p*; do echo n2 >$p/file; done; sync").check()
    cluster.run(1, f"cd /mnt/0; ls -ld p*; cat p{{1..{FILES // 4}}}/file").check()


def _applications(cluster: StockCluster) -> None:
    """On n1, one process for each file appends to it."""
    script = f"for n in {{1..{FILES}}}; do (echo n1 >>/mnt/0/p$n/file && echo ok) & done; wait"
    cluster.begin(1, f"bash -c '{script}'", "applications")


def _outcomes(cluster: StockCluster) -> list[str]:
    file = cluster.guests[1].out / "applications.output"
    return (
        [line.partition("line 1: ")[2] or line for line in file.read_text().split("\n")[:-1]] if file.exists() else []
    )


def _without_order(printer: Printer, cluster: StockCluster) -> None:
    printer.scenario(
        "Without an order",
        "n2 dies. The node manager is notified first, and removes n2; the lockspace manager stops locking too late. "
        "Our daemons are frozen, and a shell plays both, with a gap of seconds in place of milliseconds.",
    )

    def print_line(who: str, text: str) -> None:
        printer.line(f"  {who:<13} {text}"[:WIDTH])

    def kernel(pattern: str) -> None:
        lines = cluster.until(f"the kernel says {pattern}", lambda: cluster.guests[1].messages(pattern))
        print_line("kernel", re.sub(r"^\(.*?\):\S+ |CPU: \d+ PID: \d+ |\+0x.*| on resource.*", "", lines[0]))

    uuid = cluster.disks[0].uuid
    _share(cluster)
    cluster.run(1, "echo 0 >/proc/sys/kernel/panic_on_oops; pkill -STOP _controld").check()
    cluster.power_off(2)
    cluster.run(1, f"rmdir {TREE}{CLUSTER}comms/2").check()
    print_line("shell", "rmdir comms/2 succeeds, though the lockspace runs with n2")
    _applications(cluster)
    print_line("application", cluster.until("one fails", lambda: [it for it in _outcomes(cluster) if it != "ok"])[0])
    kernel("WARNING: .*midcomms")
    kernel("DLM error")
    cluster.begin(1, "sh -c 'sleep 2; echo 2 >/proc/sys/vm/drop_caches'", "squeeze")
    print_line("shell", "inodes leave the cache, as when memory is short")
    kernel("kernel BUG")
    control = f"{TREE}dlm/{uuid}/control"
    cluster.run(
        1, f"echo 0 >{control} && rmdir {TREE}{CLUSTER}spaces/{uuid}/nodes/2 && echo 1 >{control} && sleep 5"
    ).check()
    print_line("shell", "stops the lockspace, unlinks n2, starts it, and waits for five seconds")
    ended = _outcomes(cluster)
    worked = ended.count("ok")
    print_line(
        "application", f"of {FILES} appends {worked} worked, {len(ended) - worked} failed, {FILES - len(ended)} hang"
    )


def _with_order(printer: Printer, stage: Stage) -> None:
    printer.scenario(
        "With our daemons",
        "New guests, a new volume, writers on both, the same failure. o2cb_controld is again first: ocfs2_controld "
        "is frozen until the same appends have begun. Calls to the kernel are as strace saw them.",
    )
    cluster = stage.cluster
    _share(cluster)
    with stage.death(2):
        zero = float(cluster.run(1, f"pkill -STOP -x {OCFS2}; date +%s.%N").check())
        queued = len(cluster.lines(1, O2CB, "change_queued"))
        cluster.power_off(2)
        cluster.until("the removal is queued", lambda: cluster.lines(1, O2CB, "change_queued")[queued:])
        _applications(cluster)
        cluster.run(1, f"sleep 2; pkill -CONT -x {OCFS2}").check()
    first: dict[str, Step] = {}
    for when, who, verb, text in sorted(_moments(cluster)):
        if when > zero:
            first.setdefault(verb, Step(int(when * 1e9), "n1", who, verb, text))
    printer.steps(first.values(), int(zero * 1e9))
    assert list(first) == ["QUEUED", "STOPPED", "FENCED", "UNLINKED", "REMOVED", "STARTED"]
    printer.line(f"  kernel        {cluster.guests[1].messages('End replay journal')[0]}")
    cluster.until("all appends end", lambda: len(_outcomes(cluster)) == FILES)
    assert set(_outcomes(cluster)) == {"ok"}
    printer.line(f"  application   all {FILES} appends worked")
    output = stage.finish()
    cluster.check_kernel_log()
    printer.line()
    printer.text(output)


def _moments(cluster: StockCluster) -> Iterator[tuple[float, str, str, str]]:
    """When, who, verb and text of what happened on n1."""
    for daemon, event, verb in ((O2CB, "change_queued", "QUEUED"), (OCFS2, "life_fenced", "FENCED")):
        for line in cluster.lines(1, daemon, event):
            yield datetime.fromisoformat(line["time"]).timestamp(), daemon, verb, line["cause"]
    for call in calls_of(cluster.guests[1].out):
        if call.succeeded and (reported := _CALLS.get(meaning(call)[0])):
            yield (call.entry, *reported)
