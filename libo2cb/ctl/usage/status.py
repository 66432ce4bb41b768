"""Show whether I/O can proceed on this node; if not, why, and what to do.

With --details, CHANGE has each condition of a volume's restart, with OK or
WAIT. ENTRY compares a node's entry in the kernel with the nodelist, REFS counts
the volumes that refer to it, and QUEUE says what its change waits for. "signals
refused" counts attempts to end a daemon that was needed, and "protocol
violations" counts bad messages. The table LOCK OF has all waits for locks.

For one VOLUME, the first line is "UUID: N refs", as in ocfs2-tools; it counts
references taken by hand. --count asks the kernel if the daemon does not answer.
--watch redraws in place if the Python package rich is installed.

Exit status: 0 healthy, 1 a change is in progress, 2 I/O is stopped or action
is needed, 3 a daemon does not answer.
"""

import argparse
from typing import Final

from libo2cb.ctl.parser import add_json, nonempty

SECONDS: Final = 2.0
"""The default interval."""
MIN_SECONDS: Final = 0.1
MAX_SECONDS: Final = 3600.0


def seconds(text: str) -> float:
    """Parse the argument of --watch or --lock-time, or raise ArgumentTypeError."""
    try:
        value = float(text)
    except ValueError:
        value = 0.0
    if not MIN_SECONDS <= value <= MAX_SECONDS:
        raise argparse.ArgumentTypeError(f'"{text}" is not a number of seconds from {MIN_SECONDS:g} to {MAX_SECONDS:g}')
    return value


EXAMPLES: Final = """\
ocfs2_ctl status
ocfs2_ctl status --strict --json
ocfs2_ctl status --watch 1
ocfs2_ctl status vm-images"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    volume = parser.add_mutually_exclusive_group()
    volume.add_argument(
        "volume", metavar="VOLUME", nargs="?", type=nonempty, help="show only this one: a label, mount point or UUID"
    )
    volume.add_argument("-d", dest="device", type=nonempty, help="show only the OCFS2 volume on this device")
    volume.add_argument("-u", dest="uuid", type=nonempty, help="the same as VOLUME")
    parser.add_argument(
        "--strict", action="store_true", help="exit with 1 instead of 0 if degraded, or a volume is not mounted"
    )
    parser.add_argument("--details", action="store_true", help="show every volume, and the daemons' internal state")
    parser.add_argument(
        "--lock-time", metavar="SECONDS", type=seconds, help="search this long for waits for locks (default: about 1)"
    )
    form = parser.add_mutually_exclusive_group()
    add_json(form)
    form.add_argument(
        "--count", action="store_true", help="print only how many volumes and other lockspaces this node uses"
    )
    form.add_argument(
        "--watch",
        metavar="SECONDS",
        nargs="?",
        const=SECONDS,
        type=seconds,
        help=f"refresh every SECONDS (default: {SECONDS:g}) until Ctrl-C",
    )
