"""Both daemons on three real corosync nodes, compared with bare CPG members in the same run.

    python -m tests.bench.corosync [--quick]

- `mount`: from MOUNT to STATUS, one at a time, into groups that another node is in. A join takes four multicast rounds
  (join, locks, stopped, started), so the floor is four successive rounds of a bare member on the same node. Target: a
  median of one millisecond above the floor. Each daemon's CPU time per mount is also shown.
- `node_gone`: a node loses power. Times run from when a bare member on n1 receives NODEDOWN until the last link and the
  node entry are removed from n1's kernel, according to its journal. Fencing is "none", to exclude the device's own
  time. The floor is how much later or sooner another bare member on n1 is notified. Targets: the node is removed within
  5 ms for one group and within 250 ms for a thousand, with linear growth.
- `at_rest`: the CPU time of each idle daemon, compared with corosync's.
"""

import argparse
import json
import os
import statistics
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final

from libo2cb.sandbox.kernel import journal
from tests.process.lab import DAEMONS, Node, until
from tests.real.corosync.cluster import missing
from tests.real.corosync.cpg_listeners import CpgListener
from tests.real.corosync.crowd import uuid_of
from tests.real.corosync.crowds import Crowd
from tests.real.corosync.lab import RealLab, Settings
from tests.support.kernel_journal import read_journal

FULL: Final = {1: 30, 10: 30, 100: 10, 1000: 3}
QUICK: Final = {1: 5, 10: 3, 100: 2}
"""The number of node failures to measure for each number of groups."""
ROUNDS: Final = 4
"""The multicast rounds of a join into a running group."""
MOUNTS: Final = 200
WORD: Final = 150
"""The approximate size of one group's message, in bytes."""
_HERTZ: Final = os.sysconf("SC_CLK_TCK")
REST: Final = 10.0
"""The idle time that is measured, in seconds."""


def measure(*, quick: bool = False) -> dict[str, Any]:
    """Return all figures, or the reason why corosync cannot run here."""
    if why := missing():
        return {"left_out": why}
    with RealLab.of(3, Settings(fencing="none", join_delay=0.0)) as lab:
        result: dict[str, Any] = {"nodes": 3, "mount": mounts(lab), "at_rest": at_rest(lab)}
        result["node_gone"] = [kills(lab, count, times) for count, times in (QUICK if quick else FULL).items()]
    result["node_gone_target_ms"] = {"1": 5, "1000": 250}
    return result


def mounts(lab: RealLab) -> dict[str, Any]:
    """The time from MOUNT to STATUS on n2, compared with the multicast rounds that it needs."""
    with Crowd.on(lab, "n1", MOUNTS):
        before = bare_rounds(lab, "n2")
        processor = {f"{name} {daemon}": lab[name].process(daemon).pid for name in ("n1", "n2") for daemon in DAEMONS}
        ticks = {who: _ticks(pid) for who, pid in processor.items()}
        with Crowd.on(lab, "n2", MOUNTS, at_once=1) as crowd:
            took = crowd.took
            used = {
                who: round(1000 * (_ticks(pid) - ticks[who]) / _HERTZ / MOUNTS, 2) for who, pid in processor.items()
            }
        floor = [ROUNDS * each for each in before + bare_rounds(lab, "n2")]
    lab.restore()
    over = statistics.median(took) - statistics.median(floor)
    return {
        **summary(took),
        "floor_four_rounds": summary(floor),
        "above_floor_ms": round(over / 1e6, 3),
        "target_ms": 1,
        "processor_ms_a_mount": used,
    }


def bare_rounds(lab: RealLab, name: str) -> list[int]:
    """The multicast round times of a bare member on a node, in ns."""
    with CpgListener.on(lab.cluster, lab.number(name), "bare", "--rounds", str(MOUNTS), str(WORD)) as recorder:
        return list(recorder.until("the measurement has finished", lambda output: "rounds" in output)["rounds"])


def kills(lab: RealLab, count: int, times: int) -> dict[str, Any]:
    """Power n3 off `times` times, each time with `count` groups."""
    links: list[int] = []
    nodes: list[int] = []
    floor: list[int] = []
    with ExitStack() as stack:
        for name in ("n1", "n2"):
            stack.enter_context(Crowd.on(lab, name, count))
        for _ in range(times):
            with (
                Crowd.on(lab, "n3", count),
                CpgListener.on(lab.cluster, 1, "bare") as one,
                CpgListener.on(lab.cluster, 1, "bare") as other,
                CpgListener.on(lab.cluster, 3, "bare"),
            ):
                one.members(1, 1, 3)
                other.members(1, 1, 3)
                lab.rest()
                lab.power_off("n3")
                notified_at, other_at = (recorder.lost(3, 0)["mono"] for recorder in (one, other))
            until("n3's node entry is removed", lambda: "n3" not in lab["n1"].addresses())
            link, node = gone(lab["n1"], notified_at, count)
            links.append(link - notified_at)
            nodes.append(node - notified_at)
            floor.append(other_at - notified_at)
            lab.power_on("n3")
            lab["n3"].ready()
    lab.restore()
    floor_summary = summary([abs(each) for each in floor])
    return {
        "groups": count,
        "link_gone": summary(links),
        "node_gone": summary(nodes),
        "floor_other_listener": floor_summary,
    }


def gone(node: Node, since: int, count: int) -> tuple[int, int]:
    """When the last link to n3 was removed after `since`, and when its node entry was."""
    calls = [it for it in journal.effects(read_journal(node.home.log / "kernel.jsonl")) if it["mono"] > since - 10**9]
    ours = {f"demo/heartbeat/{uuid_of(number)}/n3" for number in range(1, count + 1)}
    unlinked = [it["mono"] for it in calls if it["call"] == "unlink" and it["path"] in ours]
    assert len(unlinked) == count, f"{len(unlinked)} of {count} links went"
    (removed,) = (it["mono"] for it in calls if it["call"] == "rmdir" and it["path"] == "demo/node/n3")
    return max(unlinked), removed


def at_rest(lab: RealLab) -> dict[str, Any]:
    """The CPU time of each idle program on n1, in percent of one processor."""
    number = lab.number("n1")
    pids = {"corosync": lab.cluster.process(number).pid} | {d: lab["n1"].process(d).pid for d in DAEMONS}
    lab.rest()
    before = {who: _ticks(pid) for who, pid in pids.items()}
    time.sleep(REST)
    return {f"{who}_percent": round(100 * (_ticks(pid) - before[who]) / _HERTZ / REST, 2) for who, pid in pids.items()}


def _ticks(pid: int) -> int:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return int(fields[11]) + int(fields[12])


def summary(nanoseconds: Sequence[int]) -> dict[str, Any]:
    """Median and maximum, in ms."""
    ordered = sorted(nanoseconds)
    return {
        "n": len(ordered),
        "median_ms": round(statistics.median(ordered) / 1e6, 3),
        "max_ms": round(ordered[-1] / 1e6, 3),
    }


def main() -> int:
    """Run the command."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.corosync")
    parser.add_argument("--quick", action="store_true", help="few kills, and no thousand groups")
    print(json.dumps(measure(quick=parser.parse_args().quick), indent=2))
    return 0


if __name__ == "__main__":
    sys.exit(main())
