"""python -m tests.demo: run the scenarios, check the invariants, and print the result in the last line."""

import argparse
import os
import signal
import sys
import time
import traceback
from collections.abc import Mapping
from pathlib import Path
from types import FrameType
from typing import Final

from libo2cb.status.screens import wants_colour
from tests.demo.dlm_scenarios import DlmPlay
from tests.demo.layout import Printer
from tests.demo.scenarios import Play, RacePlay
from tests.demo.stage import Stage
from tests.invariants import check_invariants, report
from tests.invariants.loading import load
from tests.process.lab import KEEP

KEPT: Final = "demo: no invariant was violated"
SHORT: Final = {"links": RacePlay, "dlm": DlmPlay}
ALL: Final = {"links": Play, "dlm": DlmPlay}


def main(arguments: list[str] | None = None) -> int:
    """Run the demo.

    Returns:
        0 if all invariants hold; 1 if one was violated, or a scenario went wrong; 130 if interrupted.
    """
    parser = argparse.ArgumentParser(prog="python -m tests.demo", description="Demonstrates a cluster of three nodes.")
    parser.add_argument("--plain", action="store_true", help="no colours, also on a terminal")
    parser.add_argument("--keep", action="store_true", help="keep the logs")
    parser.add_argument("--all", action="store_true", help="also play the remaining scenarios with the links driver")
    parser.add_argument("--driver", choices=ALL, help="play all scenarios of this driver only")
    options = parser.parse_args(arguments)
    signal.signal(signal.SIGTERM, _interrupted)
    colour = not options.plain and wants_colour(os.environ, terminal=sys.stdout.isatty())
    printer = Printer(sys.stdout, colour=colour)
    if options.keep:
        os.environ[KEEP] = "1"
    plays = {options.driver: ALL[options.driver]} if options.driver else ALL if options.all else SHORT
    try:
        return _run(printer, plays, keep=options.keep)
    except KeyboardInterrupt:
        printer.line("demo: interrupted; everything is stopped and removed")
        return 130
    except Exception as failure:  # noqa: BLE001 (print the traceback, and then a summary)
        traceback.print_exc()
        printer.line()
        printer.text(f"demo: a scenario failed: {'; '.join([str(failure), *getattr(failure, '__notes__', ())])}")
        return 1


def _interrupted(_number: int, _frame: FrameType | None) -> None:
    raise KeyboardInterrupt


def _run(printer: Printer, plays: Mapping[str, type[Play]], *, keep: bool) -> int:
    begun, last = time.monotonic(), KEPT
    printer.text(
        "Three nodes on this machine. The daemons are real processes; corosync and the kernel are simulated. "
        "Every line comes from the nodes' logs."
    )
    for driver, play in plays.items():
        if (last := _play(printer, driver, play, keep=keep)) != KEPT:
            break
    printer.line()
    printer.line(f"Finished after {time.monotonic() - begun:.1f} s.")
    printer.line(last)
    return 0 if last == KEPT else 1


def _play(printer: Printer, driver: str, play: type[Play], *, keep: bool) -> str:
    """Run the scenarios of one driver. Returns the same as `show_verdict`."""
    with Stage.up(driver) as stage:
        printer.line()
        printer.text(f"Started a cluster with the {driver} driver. Directory: {stage.root}")
        try:
            play(stage, printer).run()
            last = show_verdict(stage.root, printer)
        except Exception as failure:
            os.environ[KEEP] = "1"
            failure.add_note(f"everything is stopped, and the logs are kept in {stage.root}")
            raise
        if last != KEPT:
            os.environ[KEEP] = "1"
    if keep or last != KEPT:
        printer.line(f"The logs are kept in {stage.root}; to check them again: python -m tests.invariants {stage.root}")
    return last


def show_verdict(root: Path, printer: Printer) -> str:
    """Check the invariants on what was recorded in a sandbox, and show the verdict.

    Returns:
        The last line: KEPT, or the violations.
    """
    history = load(root, at_rest=True)
    verdicts = check_invariants(history)
    broken = [verdict for verdict in verdicts if not verdict.kept]
    printer.text(f"Checked {len(verdicts)} invariants against {len(history)} logged events.")
    if not broken and not history.problems:
        return KEPT
    printer.line(report(history, verdicts))
    if not broken:
        return f"demo: the logs cannot be checked: {history.problems[0]}"
    invariants = "invariant" if len(broken) == 1 else "invariants"
    return f"demo: {len(broken)} {invariants} violated: {'; '.join(f'{v.invariant}, {v.title}' for v in broken)}"


if __name__ == "__main__":
    sys.exit(main())
