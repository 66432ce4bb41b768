"""Scenarios on the stock kernel in which a request is refused, and the reason must be reported."""

import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Final

from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.lab.guest import Done
from tests.real.vm.scenarios import Stage

IMPATIENT: Final = "grace = 600\njoin_delay = 600\njoin = 5\nmount = 5"


def _fails(done: Done, *words: str) -> None:
    assert done.code, done
    assert all(word in done.out for word in words), done


def _bare_mount(stage: Stage, number: int, volume: int) -> str:
    """The errno of a mount(2) without prior admission; "" if it works."""
    cluster, disk = stage.cluster, stage.cluster.disks[volume]
    command = f"strace -e trace=mount busybox mount -i -t ocfs2 -o cluster_stack={cluster.rig.label}"
    done = cluster.run(number, f"{command} {disk.device} {disk.point}")
    found = re.search(r"^mount\(.* = (?:0|-1 (\w+))", done.out, re.MULTILINE)
    assert found, done
    return found[1] or ""


def _why_refused(stage: Stage, number: int, volume: int) -> str:
    """The reason in the log, which status must show too."""
    cluster = stage.cluster

    def causes() -> list[str]:
        lines = cluster.lines(number, OCFS2, "lockspace_answered", fs=cluster.disks[volume].uuid)
        return [line["cause"] for line in lines[-1:] if line["errno"]]

    why = cluster.until("the log says why", causes)[0].partition("; do: ")[0]
    status = stage.status(number)
    assert why in status, (why, status)
    return why


@contextmanager
def _impatient(stage: Stage, number: int) -> Iterator[None]:
    cluster, rig = stage.cluster, stage.cluster.rig

    def configure(timeouts: str) -> None:
        cluster.rig = replace(rig, timeouts=timeouts, why_patient="only the mount is to time out")
        cluster.configure(number)
        cluster.stop(number, OCFS2, "USR1")
        cluster.start(number, OCFS2)

    configure(IMPATIENT)
    yield
    configure(rig.timeouts)


def no_slot(stage: Stage) -> None:
    """Volume 1 has one journal, and n1 has it."""
    cluster = stage.cluster
    cluster.format(1, cluster.rig.label, slots=1)
    cluster.mount(1, 1).check()
    _fails(cluster.mount(2, 1, ours=True), "no journal slot is free", "tunefs.ocfs2 -N")
    cluster.umount(1, 1).check()


def other_label(stage: Stage) -> None:
    """Volume 1 has another cluster stack than volume 0."""
    cluster = stage.cluster
    cluster.format(1, "cman" if cluster.rig.label == "pcmk" else "pcmk")
    _fails(cluster.mount(2, 1, ours=True), "one stack at a time")


def refused_mounts(stage: Stage) -> None:
    """Three nodes, three volumes, manual fencing: an unresponsive member, no quorum, a pending fence."""
    cluster = stage.cluster
    cluster.mount(3, 2).check()
    cluster.mount(2, 1).check()
    with _impatient(stage, 3):
        cluster.run(2, f"pkill -STOP -x {OCFS2}").check()
        assert _bare_mount(stage, 3, 1) == "ETIMEDOUT"
        assert "n2" in _why_refused(stage, 3, 1)
        cluster.run(2, f"pkill -CONT -x {OCFS2}").check()
        cluster.umount(2, 1).check()

        cluster.cut([3], [1, 2])
        stage.stopped(1, 2, 3)
        cluster.until("n3 knows that it has no quorum", lambda: "no quorum" in stage.status(3).lower())
        assert _bare_mount(stage, 3, 1) == "ENOTCONN"
        _fails(cluster.mount(3, 1, ours=True), "gave up", "quorum (1/3")
        assert "no quorum" in _why_refused(stage, 3, 1)

        # n3 may still write on volume 2. While a mount of that waits on n1, another volume comes and goes there.
        assert _bare_mount(stage, 1, 2) == "EAGAIN"
        assert "n3" in _why_refused(stage, 1, 2)
        disk = cluster.disks[2]
        waiting = cluster.begin(1, f"sh -c 'ours mount.ocfs2 {disk.device} {disk.point}; echo exit $?'", "waiting")
        cluster.event(1, OCFS2, "mount_asked", fs=disk.uuid)
        cluster.mount(1, 1).check()
        cluster.umount(1, 1).check()
        assert "exit" not in waiting.read_text()
        cluster.heal()
        cluster.until("the mount that waited ends", lambda: re.search(r"exit \d+\n", waiting.read_text()))
        assert waiting.read_text().endswith("exit 0\n"), waiting.read_text()
    cluster.each(lambda number: cluster.umount(number, 2).check(), (1, 3))


def cut_links(stage: Stage) -> None:
    """The kernels use the first of two corosync links. Writers survive losing the second; status names the first."""
    cluster = stage.cluster
    log = cluster.guests[1].out / "log" / "corosync.log"

    def link(number: int, *, up: bool) -> None:
        command = f"corosync-cfgtool -n | grep -q 'LINK: {number} .* connected'"
        cluster.run(1, f"{'until' if up else 'while'} {command}; do sleep 0.5; done").check()

    with stage.load():
        link(1, up=True)
        cluster.cut([1], [2], link=1)
        link(1, up=False)
        stage.writers.go_on(files=10)
        cluster.heal()
        link(1, up=True)
        cluster.cut([1], [2], link=0)
        begin = time.monotonic()
        cluster.until("status names the cause", lambda: "link 0 to n2 is down" in stage.status(1))
        print(f"status has named the cut first link after {time.monotonic() - begin:.1f} s")
        cluster.heal()
    cluster.until("status no longer reports the link", lambda: "to n2 is down" not in stage.status(1))
    assert not cluster.fenced, log.read_text()
