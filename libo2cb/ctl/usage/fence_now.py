"""Fence a node now, with the configured fence devices.

Use it to prove that fencing works, to remove a node that has lost its disk,
and to fence a node when quorum comes only from lowered expected votes. The
node is powered off or cut off from the storage, even if it is healthy.
"""

import argparse
from typing import Final

from libo2cb.ctl.parser import nonempty

EXAMPLES: Final = "ocfs2_ctl fence now n3"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    parser.add_argument("node", metavar="NODE", type=nonempty, help="the node's name or id")
    parser.add_argument("--yes-i-am-sure", dest="sure", action="store_true", help="do not ask for confirmation")
