"""Fence a node now, with the configured fence devices.

Use it to prove that fencing works, to remove a node that has lost its disk,
and to fence a node when quorum comes only from lowered expected votes. The
node is powered off or cut off from the storage, even if it is healthy.
"""

import argparse
from typing import Final

from libo2cb.ctl.parser import nonempty
from libo2cb.tools import common, fence_now

EXAMPLES: Final = "ocfs2_ctl fence now n3"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    parser.add_argument("node", metavar="NODE", type=nonempty, help="the node, as status names it")
    parser.add_argument("--yes-i-am-sure", dest="sure", action="store_true", help="do not ask for confirmation")


def run(options: argparse.Namespace) -> int:
    """Ask the daemon for the fence, and wait for its result."""
    return fence_now.fence_now(common.configuration(options.config), options.node, sure=options.sure)
