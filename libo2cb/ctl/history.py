"""List past failures and recoveries, and where the time went.

Reads this node's journal (in a sandbox, its log files), or the given logs. Logs
of several nodes are merged.
The phases of a recovery are: detection (until corosync or the daemon gives up
on the node), stop (of the lockspaces), fence, node removal (from the kernel),
lock recovery and journal replay. "-" marks a phase that the logs do not show.

Detection is dated by corosync's log and lock recovery by the kernel's. Both
are in the journal. Without the kernel's log, lock recovery counts only until
every node has started it.
"""

import argparse
import re
import time
from datetime import datetime, timedelta
from pathlib import Path
from typing import Final

from libo2cb.config import ConfigError
from libo2cb.ctl.parser import add_json, nonempty, positive
from libo2cb.history import logs, svg, text
from libo2cb.history.incidents import EVENTS, incidents
from libo2cb.kernel.labels import labels
from libo2cb.status.human import DAY, HOUR, MINUTE
from libo2cb.tools import common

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


def run(options: argparse.Namespace) -> int:
    """Print the incidents."""
    since: float | None = options.since
    paths = list(map(Path, options.logs)) or _sandbox_logs(options.config)
    try:
        # An incident that ends after --since may have begun well before it.
        entries = logs.read(paths, EVENTS, None if since is None else since - DAY)
    except logs.LogError as error:
        raise common.Failure(str(error)) from error
    found = [incident for incident in incidents(entries, labels()) if since is None or incident.end >= since]
    found = found[-options.last :] if options.last else found
    if options.svg:
        _draw(Path(options.svg), svg.draw(found))
    if options.json:
        common.print_result(text.document(found))
    else:
        begin = max(since or 0, entries[0].time if entries else 0)
        period = f" since {text.local_time(begin)}" if begin else ""
        common.print_result("\n".join(text.lines(found)) or f"No failures in the logs{period}.")
    return 0


def _sandbox_logs(option: str | None) -> list[Path]:
    """A sandbox's node logs to files of its own. Without a usable configuration, the journal is read."""
    try:
        home = common.sandbox_home(common.configuration(option))
    except ConfigError:
        return []
    return [home / "log"] if home else []


def _draw(path: Path, picture: str) -> None:
    # In `--svg n1.log n2.log` the picture's name was forgotten.
    if path.suffix.lower() != ".svg" and path.is_file() and path.stat().st_size:
        raise common.Failure(f"{path} exists and is not named *.svg, so it is not overwritten: choose another name")
    path.write_text(picture, "utf-8")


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
