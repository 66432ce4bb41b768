"""Failures on the O2CB engine, under writers on GFS2 and on classic OCFS2, both on shared logical volumes.

    python -m tests.real.vm.o2cb.series [--nodes 3] [--heartbeat global] [--systemd] [--minutes 10] EVENT...

An EVENT is one of:

    power    a node loses power
    cut      a node is cut off from the network
    hang     a node's heartbeat disk hangs, while its data disk works
    quick    a node loses power, and boots before its reset can be proved
    cold     all nodes lose power
    alone    all nodes lose power, one boots, and the operator acknowledges the others
    reboot   a node is shut down cleanly
    kill     a node's daemons are killed, and started again
    pin      they are killed, and root tries to stop the heartbeat under GFS2; not with systemd
    damage   a record of the log is damaged, and the operator does what status says
    switch   a node's daemons are restarted with corosync as their engine, and must refuse; not with systemd
    grow     both logical volumes grow, with their filesystems
    agents   from here on fence_dummy fences, in place of the heartbeat; not with systemd
    pause    a node's virtual machine is paused, so that it cannot reset itself; only after `agents`

No node may run when it is reported fenced. Each event prints a line that starts with RESULT. In the end every fsynced
file must be intact, and fsck clean.
"""

import argparse
import re
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import takewhile
from typing import Final

import pytest

from tests.real.vm.lab.corosync import NAME
from tests.real.vm.lab.writers import Writers
from tests.real.vm.o2cb.lab import CONTROL, GFS2_VOLUME, OCFS2_VOLUME, O2cbCluster, o2cb_cluster
from tests.real.vm.o2cb.systemd import SystemdCluster

EVENTS: Final = re.findall(r"(?m)^    (\w+)  ", __doc__)


class Series:
    """Injects failures into one cluster repeatedly. Nodes that are off return before an event that needs them."""

    def __init__(self, cluster: O2cbCluster) -> None:
        self._cluster = cluster
        self._writers = [Writers(cluster, volume, rest=1000) for volume in (GFS2_VOLUME, OCFS2_VOLUME)]
        self._count = 0
        cluster.make_volumes()
        self._begin_writers(*cluster.on)

    def strike(self, event: str) -> str:
        """Cause one event, check the recovery, and return a line about it."""
        cluster = self._cluster
        # Of three nodes, a second one fails before the first is back: the last node must go on alone.
        if len(cluster.on) < 2:
            self._restore()
        self._count += 1
        # Of two nodes that cannot reach each other, O2CB resets the one with the higher number.
        target = cluster.on[-1 if event == "cut" else self._count % len(cluster.on)]
        nodes, began = len(cluster.on), time.monotonic()
        detail = getattr(self, f"_{event}")(target)
        self.go_on()
        seconds = time.monotonic() - began
        return f"{event} (n{target}, {nodes} nodes up): {detail}; all writers had gone on after {seconds:.0f} s"

    def go_on(self) -> None:
        """Wait for two more files of each writer: the first may have been written before the event."""
        self._cluster.each(lambda index: self._writers[index].go_on(files=2), range(len(self._writers)))

    def finish(self) -> str:
        """Run fsck, and check all files on a new mount."""
        cluster = self._cluster
        for writers in self._writers:
            writers.end()
        gfs2_clean = cluster.check_volumes()
        files = sum(writers.check(cluster.on[0], again=True) for writers in self._writers)
        # A node that dies inside a create leaks a block of GFS2, also with dlm_controld. Only the report can tell.
        assert gfs2_clean, f"{files} fsynced files are intact, but fsck.gfs2 complains: see its report above"
        return f"{files} fsynced files are intact, and both filesystems are clean"

    def _begin_writers(self, *nodes: int) -> None:
        for writers in self._writers:
            writers.begin(*nodes)

    def _restore(self) -> None:
        cluster = self._cluster
        if off := sorted(set(cluster.members) - set(cluster.on)):
            cluster.heal()
            cluster.power_on(*off)
            cluster.restore_volumes(*off)
            self._begin_writers(*off)

    def _forget_writers(self, node: int) -> None:
        for writers in self._writers:
            writers.cut_off(node)

    def _await_fence(self, target: int) -> str:
        times = self._cluster.await_fence(target)
        self._forget_writers(target)
        return times

    # The events.

    def _power(self, target: int) -> str:
        self._cluster.power_off(target)
        return self._await_fence(target)

    def _cut(self, target: int) -> str:
        self._cluster.cut([target], set(self._cluster.on) - {target})
        return self._await_fence(target)

    def _hang(self, target: int) -> str:
        self._cluster.hang_heartbeat_disk(target)
        return self._await_fence(target)

    def _quick(self, target: int) -> str:
        self._cluster.power_off(target)
        self._forget_writers(target)
        self._restore()
        return "booted at once"

    def _cold(self, _target: int) -> str:
        self._power_off_all()
        self._restore()
        return "all booted, without an operator"

    def _alone(self, target: int) -> str:
        cluster = self._cluster
        self._power_off_all()
        cluster.power_on(target)
        with ThreadPoolExecutor() as pool:
            mounted = pool.submit(cluster.restore_volumes, target)
            cluster.until("status says why it waits", lambda: "does not prove" in cluster.status(target))
            cluster.log(cluster.status(target))
            for name in (f"n{node}" for node in cluster.members if node != target):
                assert not mounted.done()
                cluster.do(target, f"{cluster.tools}ocfs2_ctl fence ack --yes-i-am-sure {name}")
            mounted.result()
        self._begin_writers(target)
        return "mounted only after the acknowledgement"

    def _power_off_all(self) -> None:
        for node in self._cluster.on:
            self._cluster.power_off(node)
            self._forget_writers(node)

    def _reboot(self, target: int) -> str:
        cluster, life = self._cluster, self._cluster.life(target)
        cluster.do(target, "pkill -x writer; while pgrep -x -r R,S,D writer >/dev/null; do sleep 0.2; done")
        self._forget_writers(target)
        cluster.shut_down(target)
        self.go_on()
        assert not any(cluster.has_logged(node, "fence_begun", life) for node in cluster.on)
        return "shut down, and not fenced"

    def _kill(self, target: int) -> str:
        self._cluster.stop_daemons(target, "KILL")
        self.go_on()
        self._cluster.start_daemons(target)
        self._await_status_ok()
        return "the writers went on"

    def _pin(self, target: int) -> str:
        cluster = self._cluster
        cluster.stop_daemons(target, "KILL")
        region = f"/sys/kernel/config/cluster/{NAME}/heartbeat/{cluster.disks[0].uuid}"
        assert "busy" in cluster.do(target, f"umount {CONTROL} && rmdir {region}", check=False)
        cluster.do(target, f"test -d {region}; mountpoint -q {CONTROL} && exit 1; mount -t ocfs2 /dev/vda {CONTROL}")
        cluster.start_daemons(target)
        self._await_status_ok()
        return "the heartbeat could not be stopped"

    def _damage(self, target: int) -> str:
        cluster, log = self._cluster, f"{CONTROL}/controld"
        cluster.do(target, f"until ln -s garbage {log}/$(($(ls {log} | sort -n | tail -1) + 1)); do :; done")
        for node in cluster.on:
            cluster.until("status names the record", lambda node=node: "is damaged" in cluster.status(node), 60)
        cluster.log(cluster.status(target))
        cluster.do(target, f"mv {log} {log}.damaged{self._count}")
        cluster.replace_daemons()
        self._await_status_ok()
        return "reported, and repaired under the mounts"

    def _switch(self, target: int) -> str:
        cluster = self._cluster
        cluster.stop_daemons(target, "USR1")
        cluster.do(target, "sed -i '1c engine.kind = \"corosync\"' /etc/ocfs2/controld.toml")
        with pytest.raises(AssertionError, match="differs from what runs in the kernel") as refusal:
            cluster.start_daemons(target)
        cluster.configure(target)
        cluster.start_daemons(target)
        self._await_status_ok()
        return str(refusal.value).strip().splitlines()[-1]

    def _grow(self, target: int) -> str:
        cluster, sizes = self._cluster, "df --output=size -B1M /mnt/1 /mnt/2 | tail -2"
        before = [int(word) for word in cluster.do(target, sizes).split()]
        cluster.do(target, f"for point in /mnt/1 /mnt/2; do {cluster.tools}ocfs2_grow -L +64M $point; done")
        for node in cluster.on:

            def has_grown(node: int = node) -> bool:
                return all(
                    int(new) > old for new, old in zip(cluster.run(node, sizes).out.split(), before, strict=True)
                )

            cluster.until(f"n{node} sees the new sizes", has_grown)
        return f"from {before} MiB"

    def _agents(self, _target: int) -> str:
        self._cluster.use_agents()
        self._await_status_ok()
        return "the daemons were replaced under the mounts"

    def _pause(self, target: int) -> str:
        self._cluster.guests[target].machine.ask("stop", {})
        return self._await_fence(target)

    def _await_status_ok(self) -> None:
        cluster = self._cluster

        def wait(node: int) -> None:
            cluster.until(f"status is OK on n{node}", lambda: cluster.status(node).startswith("OK"), 90)

        cluster.each(wait, cluster.on)


def main() -> None:
    """Run a series."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("events", metavar="EVENT", nargs="+", choices=EVENTS)
    parser.add_argument("--nodes", type=int, choices=(2, 3), default=2)
    parser.add_argument("--heartbeat", choices=("local", "global"), default="local")
    parser.add_argument(
        "--systemd", action="store_true", help="boot Debian with systemd and our package, as in the manual"
    )
    parser.add_argument("--first", type=int, default=0, help="O2CB's number for n1; the others follow")
    parser.add_argument("--minutes", type=float, default=float("inf"), help="begin no event after this time")
    options = parser.parse_args()
    deadline = time.monotonic() + 60 * options.minutes
    kind = SystemdCluster if options.systemd else O2cbCluster
    with o2cb_cluster(options.nodes, options.heartbeat, kind, options.first) as cluster:
        series = Series(cluster)
        cluster.log(cluster.status(1))
        failed = []
        for event in takewhile(lambda _: time.monotonic() < deadline, options.events):
            try:
                cluster.log(f"RESULT {series.strike(event)}")
            except AssertionError as error:
                failed.append(event)
                cluster.log(f"RESULT {event} FAILED: {error}")
                cluster.show_status()
                series.go_on()
        cluster.log(f"RESULT {series.finish()}")
        assert not failed, failed


if __name__ == "__main__":
    main()
