"""Confirm that a failed node is powered off, so that recovery can start.

Make sure that the node really is off. If it is still running and writes to a
volume after the others have recovered it, the volume will be corrupted.

The command refuses while the node's kernel answers on the DLM's port. It cannot
see a node that is paused, or behind a broken network.
"""

import argparse
from typing import Final

from libo2cb.ctl.parser import nonempty

EXAMPLES: Final = "ocfs2_ctl fence ack n3"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    parser.add_argument("node", metavar="NODE", type=nonempty, help="the failed node's name or id")
    parser.add_argument("--yes-i-am-sure", dest="sure", action="store_true", help="do not ask for confirmation")
    parser.add_argument(
        "--cut-off-from-storage",
        dest="cut_off",
        action="store_true",
        help="the node still runs, but you have cut it off from all shared disks until it has rebooted",
    )
