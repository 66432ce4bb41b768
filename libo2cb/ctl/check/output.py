"""Prints the results of `ocfs2_ctl check` and `ocfs2_ctl fence test`."""

import json
import sys
from collections import Counter
from collections.abc import Iterable
from dataclasses import asdict, replace

from libo2cb.command import common
from libo2cb.human import counted
from libo2cb.status.check_line import EXIT_FAILED, CheckLine, Grade
from libo2cb.wording import one_line


def print_lines(found: Iterable[CheckLine], *, as_json: bool) -> int:
    """Print each line as soon as it is known, or all as one JSON object, and return the exit code.

    Only a terminal gets the remedies on lines of their own, and a verdict: scripts expect one line for each result.
    """
    lines, at_terminal = [], sys.stdout.isatty()
    for line in found:
        lines.append(line)
        if not as_json:
            common.print_result(_with_remedy_below(line) if at_terminal else str(line))
    code = EXIT_FAILED if any(line.grade is Grade.WRONG for line in lines) else 0
    if as_json:
        common.print_result(json.dumps({"schema": 1, "exit": code, "lines": [asdict(line) for line in lines]}))
    elif at_terminal:
        common.print_result(_verdict(lines))
    return code


def _with_remedy_below(line: CheckLine) -> str:
    return str(replace(line, do="")) + (f"\n{'':8}{'do':9}{one_line(line.do)}" if line.do else "")


def _verdict(lines: Iterable[CheckLine]) -> str:
    count = Counter(line.grade for line in lines)
    parts = {
        Grade.WRONG: f"{count[Grade.WRONG]} to fix",
        Grade.FINE: f"{count[Grade.FINE]} ok",
        Grade.NOTE: counted(count[Grade.NOTE], "note"),
        Grade.SKIPPED: f"{count[Grade.SKIPPED]} not checked",
    }
    word = "FAILED" if count[Grade.WRONG] else "INCOMPLETE" if count[Grade.SKIPPED] else "PASSED"
    return f"{word}: {', '.join(text for grade, text in parts.items() if count[grade])}"
