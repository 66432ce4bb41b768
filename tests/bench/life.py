"""Real daemons in a sandbox: their start-up time, their idle cost, and a complete mount cycle."""

import re
import statistics
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from libo2cb.kernel.tasks.processes import Process
from tests.bench.rounds import bare_cycle, beside, cycle
from tests.process.lab import DAEMONS, Daemon, Lab, Node, until

STARTS = 5
REST_SECONDS = 12.0
"""Longer than the ten-second period of the slowest timer."""
SETTLING_SECONDS = 3.0


def empty_python() -> float:
    """The run time of an empty Python program in seconds, which is the floor for each start."""
    found = []
    for _ in range(STARTS):
        began = time.perf_counter()
        subprocess.run([sys.executable, "-c", "pass"], check=True)
        found.append(time.perf_counter() - began)
    return statistics.median(found)


def _used(process: Process) -> float:
    """The CPU seconds that a process has used since it started."""
    fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / 100


def _start(node: Node, daemon: Daemon) -> tuple[float, float]:
    """Kill and restart a daemon. Return the wall-clock and CPU seconds from its exec to READY."""
    node.kill(daemon)
    node.mark()
    began = time.monotonic_ns()
    process = node.start(daemon)
    ready = node.event(daemon, "ready")
    used = _used(process)
    return (int(ready["mono"]) - began) / 1e9, used


def starts(node: Node) -> dict[str, Any]:
    """The time from exec to ready, compared with an empty Python program."""
    floor = empty_python()
    result: dict[str, Any] = {"floor_empty_python_s": round(floor, 3)}
    for daemon in DAEMONS:
        found = [_start(node, daemon) for _ in range(STARTS)]
        node.ready()
        seconds, used = (statistics.median(each) for each in zip(*found, strict=True))
        result[daemon] = {
            "median_s": round(seconds, 3),
            "processor_s": round(used, 3),
            "ratio_to_floor": round(seconds / floor, 1),
        }
    return result


def _status(path: Path, key: str) -> int:
    found = re.search(rf"^{key}:\s*(\d+)", path.read_text(), re.MULTILINE)
    assert found is not None, (path, key)
    return int(found[1])


def _wakes(process: Process) -> int:
    """How often the threads of a process have gone to sleep, which equals how often they woke up."""
    threads = Path(f"/proc/{process.pid}/task").iterdir()
    return sum(_status(thread / "status", "voluntary_ctxt_switches") for thread in threads)


def rest(node: Node) -> dict[str, Any]:
    """The idle cost of both daemons: memory, and wake-ups of their threads."""
    processes = {daemon: node.process(daemon) for daemon in DAEMONS}
    time.sleep(SETTLING_SECONDS)
    before = {daemon: _wakes(process) for daemon, process in processes.items()}
    time.sleep(REST_SECONDS)
    return {
        daemon: {
            "resident_mb": round(_status(Path(f"/proc/{process.pid}/status"), "VmRSS") / 1024, 1),
            "target_mb": 40,
            "wakeups": _wakes(process) - before[daemon],
            "seconds": REST_SECONDS,
        }
        for daemon, process in processes.items()
    }


def measure(echo: Path) -> dict[str, Any]:
    """Measure start-up, idle cost and mount cycles on one sandbox node, compared with the echo server."""
    with Lab.up(1) as lab:
        node = lab["n1"]
        volume = lab.volume("bench")
        result = {"start_to_ready": starts(node), "at_rest": rest(node)}
        work = cycle(node.home.clients, volume.uuid, str(volume.path), "bench")
        result["sandbox_cycle"] = beside(work, bare_cycle(echo), 3, 5).figures(0.6)
        until("the last leave has finished", lambda: not (report := node.ocfs2()) or not report.groups)
    return result
