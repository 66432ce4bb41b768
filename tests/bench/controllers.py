"""The controllers' CPU time for a mount cycle, measured by repeating the steps of real cycles.

    python -m tests.bench.controllers

A controller is pure, so a repeated step does the same work. The minimum of many runs is the step's own cost, whatever
else the machine does.
"""

import asyncio
import gc
import json
import os
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from libo2cb.kernel.disks.superblock import read_superblock
from libo2cb.sandbox import power
from o2cb_controld.runtime import daemon as o2cb
from ocfs2_controld.runtime import daemon as ocfs2
from tests.bench import rounds, serving

CYCLES = 10
TURNS = 100


def recorded(step: Callable[..., Any], steps: list[tuple[Any, ...]]) -> Callable[..., Any]:
    """Wrap a step function so that its arguments are recorded."""

    def stepped(*arguments: Any) -> Any:
        steps.append(arguments)
        return step(*arguments)

    return stepped


async def steps_of_cycles(home: Path) -> dict[str, list[tuple[Any, ...]]]:
    """The arguments of all steps that both controllers take in a few cycles."""
    found: dict[str, list[tuple[Any, ...]]] = {"o2cb_controld": [], "ocfs2_controld": []}
    for daemon, steps in zip((o2cb, ocfs2), found.values(), strict=True):
        daemon.step = recorded(daemon.step, steps)
    serve = asyncio.create_task(serving.serve(home, os.pipe()[0]))
    while not (home / "log").exists() or (home / "log").read_text().count('"event":"ready"') < len(found):
        assert not serve.done()
        await asyncio.sleep(0.05)
    device = home / "volume.img"
    device.write_bytes(Path(power.__file__).with_name("volume.img").read_bytes())
    work = rounds.cycle(home / "c.sock", read_superblock(str(device)).uuid, str(device), "bench")
    await asyncio.to_thread(work)
    for steps in found.values():
        steps.clear()
    for _ in range(CYCLES):
        await asyncio.to_thread(work)
    return {daemon: list(steps) for daemon, steps in found.items()}


def least(step: Callable[..., Any], steps: list[tuple[Any, ...]]) -> float:
    """The sum of the minimum times of these steps, in seconds."""
    best = [float("inf")] * len(steps)
    for _ in range(TURNS):
        for number, arguments in enumerate(steps):
            began = time.perf_counter()
            step(*arguments)
            best[number] = min(best[number], time.perf_counter() - began)
    return sum(best)


def main() -> None:
    """Measure, and print."""
    controllers = {"o2cb_controld": o2cb.step, "ocfs2_controld": ocfs2.step}
    with tempfile.TemporaryDirectory(prefix="ocfs2b") as name:
        steps = asyncio.run(steps_of_cycles(Path(name)))
    gc.disable()
    result = {}
    for daemon, step in controllers.items():
        taken = least(step, steps[daemon])
        count = len(steps[daemon])
        result[daemon] = {
            "steps_a_cycle": count / CYCLES,
            "least_us_a_step": round(taken / count * 1e6, 1),
            "least_us_a_cycle": round(taken / CYCLES * 1e6, 1),
        }
    sys.stdout.write(json.dumps(result, indent=2) + "\n")


if __name__ == "__main__":
    main()
