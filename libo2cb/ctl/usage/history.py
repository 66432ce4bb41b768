"""List past failures and recoveries, and where the time went.

Reads this node's journal (in a sandbox, its log files), or the given logs. Logs
of several nodes are merged.
The phases of a recovery are: detection (until corosync or the daemon gives up
on the node), stop (of the lockspaces), fence, node removal (from the kernel),
lock recovery and journal replay. "-" marks a phase that the logs do not show.

Detection is dated by corosync's log and lock recovery by the kernel's. Both
are in the journal. Without the kernel's log, lock recovery counts only until
every node has started it.

The fence includes delays, retries and the wait for an operator. The phase
"waiting" is a stop that ends without a fence, or with this node's own.

Why a node went down shows only in its own log: it lost its links, was paused,
lost its disks, or ended without a word. That needs a persistent journal.

Problems of the kernel and other stops of 5 s or more are listed too. The
failure of a node with nothing mounted is not. log.level must be info or debug,
and the lines of corosync and the kernel need an ISO 8601 or Unix time.
"""

import argparse
import re
import time
from datetime import datetime, timedelta
from typing import Final

from libo2cb.ctl.parser import add_json, nonempty, positive
from libo2cb.human import DAY, HOUR, MINUTE

EXAMPLES: Final = """\
ocfs2_ctl history --since yesterday
ocfs2_ctl history --last 1 --svg failure.svg n1.log n2.log n3.log"""
_UNITS: Final = {"s": 1, "m": MINUTE, "min": MINUTE, "h": HOUR, "d": DAY, "w": 7 * DAY}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    parser.add_argument(
        "logs",
        metavar="FILE",
        nargs="*",
        type=nonempty,
        help="a log of ocfs2_controld, a syslog file, the output of `journalctl -o json` (each may be gzipped),"
        " a journal file or directory, a sandbox directory, or - for stdin",
    )
    parser.add_argument(
        "--since", metavar="TIME", type=_time, help='such as 12h, 7d, today, yesterday or "2026-03-01 18:00"'
    )
    parser.add_argument("--last", metavar="N", type=positive, help="show only the last N incidents")
    parser.add_argument("--svg", metavar="FILE", type=nonempty, help="also draw a timeline with a lane per node")
    add_json(parser)


def _time(argument: str) -> float:
    if ago := re.fullmatch(r"-?(\d{1,4}) ?(s|m|min|h|d|w)(?: ago)?", argument):
        return time.time() - int(ago[1]) * _UNITS[ago[2]]
    try:
        if argument in {"today", "yesterday"}:
            day = datetime.now().astimezone().date() - timedelta(days=argument == "yesterday")
            argument = day.isoformat()
        return datetime.fromisoformat(argument).timestamp()
    except (ValueError, OverflowError):
        examples = '12h, 7d, today, yesterday or "2026-03-01 18:00"'
        raise argparse.ArgumentTypeError(f'"{argument}" is not a time such as {examples}') from None
