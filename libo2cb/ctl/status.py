"""Show whether I/O can proceed on this node; if not, why, and what to do.

Exit status: 0 healthy, 1 a change is in progress, 2 I/O is stopped or action
is needed, 3 a daemon does not answer.
"""

import argparse
from typing import Final

from libo2cb.ctl.parser import COMMAND, add_json, nonempty
from libo2cb.tools import common, info, watch

EXAMPLES: Final = """\
ocfs2_ctl status
ocfs2_ctl status --strict --json
ocfs2_ctl status --watch 1
ocfs2_ctl status -d /dev/mapper/vm-images"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    volume = parser.add_mutually_exclusive_group()
    volume.add_argument("-d", dest="device", type=nonempty, help="show only the OCFS2 volume on this device")
    volume.add_argument("-u", dest="uuid", type=nonempty, help="show only the OCFS2 volume with this UUID")
    parser.add_argument("--strict", action="store_true", help="exit with 1 instead of 0 if the cluster is degraded")
    form = parser.add_mutually_exclusive_group()
    add_json(form)
    form.add_argument("--count", action="store_true", help="print only the number of lockspaces in use on this node")
    form.add_argument(
        "--watch",
        metavar="SECONDS",
        nargs="?",
        const=watch.SECONDS,
        type=watch.seconds,
        help=f"refresh every SECONDS (default: {watch.SECONDS:g}) until Ctrl-C",
    )


def run(options: argparse.Namespace) -> int:
    """Show the status."""
    if (options.json or options.count) and (options.device or options.uuid):
        raise common.UsageError("--json and --count cover the whole node and do not take -d or -u")
    if options.strict and (options.count or options.device or options.uuid):
        raise common.UsageError("--strict judges the whole cluster and does not take --count, -d or -u")
    return info.show(COMMAND, options)
