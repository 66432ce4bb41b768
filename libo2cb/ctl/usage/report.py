"""Write one archive for a bug report.

It holds status, check, history, configuration, logs, versions and kernel
state. It works while a volume is frozen or a daemon is dead: whatever does not
answer in time is noted in index.txt and skipped. Run it as root on each node.

Passwords and keys are left out or masked. Host names, addresses, and the names
of disks and mount points are not.

Secrets files and corosync's key are never included. The arguments of a fence
command, unknown keys, and the options of fence agents other than addresses,
plugs and timeouts become REDACTED, in the logs too.
"""

import argparse
from pathlib import Path
from typing import Final

from libo2cb.ctl.parser import nonempty, positive

EXAMPLES: Final = """\
ocfs2_ctl report
ocfs2_ctl report --days 30 -o /root/n1.tar.gz"""
DIRECTORY: Final = Path("/var/tmp")  # noqa: S108 (the file is created exclusively)
"""Not the working directory, which may be on the frozen volume."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    parser.add_argument(
        "-o", "--output", metavar="FILE", type=nonempty, help=f"default: {DIRECTORY}/ocfs2-report-HOST-TIME.tar.gz"
    )
    parser.add_argument("--days", metavar="N", type=positive, default=7, help="days of logs (default: %(default)s)")
    parser.add_argument(
        "--timeout", metavar="SECONDS", type=positive, default=60, help="how long to wait (default: %(default)s)"
    )
