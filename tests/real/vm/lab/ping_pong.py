"""CTDB's ping_pong, with which Samba's users find out whether a cluster filesystem is fit for them."""

import re
from pathlib import Path

from tests.real.vm.lab import cache
from tests.real.vm.lab.stock import StockCluster


def _increments(output: Path) -> list[int]:
    """By how much a byte has grown since the process last saw it. ping_pong prints that whenever it changes."""
    return (
        [int(each) for each in re.findall(r"data increment = (\d+)\n", output.read_text())] if output.exists() else []
    )


def _rate_reports(output: Path) -> int:
    return output.read_text().count("locks/sec")


def check_coherence(cluster: StockCluster, mode: str) -> None:
    """Run it on each node in /mnt/0. Each process adds 1 under a lock, so all must see as many as there are."""
    name = f"ping_pong{mode}"
    command = f"{cache.unpacked('ctdb')}/usr/bin/ping_pong {mode} /mnt/0/{name} {len(cluster.on) + 1}"
    outputs: list[Path] = []
    try:
        for node in cluster.on:
            outputs.append(cluster.begin(node, command, name))
            cluster.until(
                "each writer sees all increments",
                lambda: all(_increments(each)[-1:] == [len(outputs)] for each in outputs),
            )
        before = {output: (_increments(output), _rate_reports(output)) for output in outputs}
        cluster.until(
            "all writers continue", lambda: all(_rate_reports(each) > before[each][1] + 2 for each in outputs)
        )
        for output in outputs:
            assert _increments(output) == before[output][0], "an update was lost"
            assert "failed" not in output.read_text()
    finally:
        end = "pkill -x ping_pong; while pgrep -x -r R,S,D ping_pong; do sleep 0.1; done"
        cluster.each(lambda node: cluster.run(node, end), cluster.on)
