"""`python -m tests.bench`: timings and their baselines (floors), from one run on one machine, as JSON.

A floor is the cost of the same kind of work without any of our code. The ratio to it is meaningful on any machine; a
time alone is not. A ratio of 0.6 means 0.6 times as many round trips per second as a bare echo server.
"""

import argparse
import json
import platform
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from libo2cb.kernel.disks.superblock import read_superblock
from libo2cb.sandbox import power
from protocol import client
from tests.bench import corosync, failure, floods, life, plocks, rounds, stock
from tests.support.waiting import until

VOLUME = Path(power.__file__).with_name("volume.img")


def serving(home: Path) -> subprocess.Popen[bytes]:
    """Start tests/bench/serving.py, and wait until it is ready."""
    command = [sys.executable, "-m", "tests.bench.serving", str(home)]
    process = subprocess.Popen(command, stdin=subprocess.PIPE)
    until("the echo server listens", (home / "e.sock").exists)
    until("the daemons are ready", lambda: (home / "log").read_text().count('"event":"ready"') == 2)
    return process


def in_process(home: Path) -> dict[str, Any]:
    """Measure the client server on the engine model, and the echo server in the same process."""
    daemon, echo = home / "c.sock", home / "e.sock"
    device = home / "volume.img"
    device.write_bytes(VOLUME.read_bytes())
    uuid = read_superblock(str(device)).uuid
    result = {"list_clusters": rounds.queries(daemon, echo).figures(0.6)}
    first = rounds.cycle(daemon, uuid, str(device), "bench")
    result["first_service_cycle"] = rounds.beside(first, rounds.bare_cycle(echo), 10).figures(0.6)
    with rounds.connect(daemon) as holder:
        for word in (
            client.Mount("ocfs2", uuid, "demo", str(device), "holder"),
            client.MountResult("ocfs2", uuid, 0, "holder"),
        ):
            rounds.exchange(holder, client.encode(word))
        further = rounds.cycle(daemon, uuid, str(device), "bench", (114,))
        result["further_service_cycle"] = rounds.beside(further, rounds.bare_cycle(echo), 20).figures(0.6)
    return result


def main() -> int:
    """Measure, and print."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench", description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--quick", action="store_true", help="few kills, no thousand groups, one round in guests")
    options = parser.parse_args()
    result: dict[str, Any] = {"python": platform.python_version(), "machine": platform.machine()}
    with tempfile.TemporaryDirectory(prefix="ocfs2b") as name:
        process = serving(Path(name))
        try:
            result |= in_process(Path(name))
            result |= life.measure(Path(name) / "e.sock")
        finally:
            process.kill()
            process.communicate()
    command = [sys.executable, "-m", "tests.bench.controllers"]
    result["controllers"] = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)
    result["failure_change"] = [failure.change(1000, 254, 8), failure.change(1000, 3, 3), failure.change(10, 254, 254)]
    result["failure_change_target_ms"] = 100
    result["posix_locks"] = plocks.measure(plocks.SIZES[:2] if options.quick else plocks.SIZES)
    result["recovery_under_flood"] = floods.measure(1 if options.quick else 5)
    result["corosync"] = corosync.measure(quick=options.quick)
    runs = 1 if options.quick else 10
    result["beside_dlm_controld"] = stock.measure(stock.Plan(runs=runs))
    result["beside_dlm_controld_counted"] = stock.measure(stock.Plan(runs=runs, counted=True))
    print(json.dumps(result, indent=2))
    return 0


if __name__ == "__main__":
    sys.exit(main())
