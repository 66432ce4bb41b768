"""Prints the results of `ocfs2_ctl check` and `ocfs2_ctl fence test`."""

import json
from collections.abc import Iterable
from dataclasses import asdict

from libo2cb.status.check_line import EXIT_FAILED, CheckLine, Grade
from libo2cb.tools import common


def print_lines(found: Iterable[CheckLine], *, as_json: bool) -> int:
    """Print each line as soon as it is known, or all as one JSON object, and return the exit code."""
    lines = []
    for line in found:
        lines.append(line)
        if not as_json:
            common.print_result(str(line))
    code = EXIT_FAILED if any(line.grade is Grade.WRONG for line in lines) else 0
    if as_json:
        common.print_result(json.dumps({"schema": 1, "exit": code, "lines": [asdict(line) for line in lines]}))
    return code
