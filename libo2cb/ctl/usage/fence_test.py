"""Test the fence devices without fencing a node.

Exit status: 0 if every device passes, 2 otherwise.
"""

import argparse
from typing import Final

from libo2cb.ctl.parser import add_json, nonempty

EXAMPLES: Final = """\
ocfs2_ctl fence test
ocfs2_ctl fence test n2"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    parser.add_argument(
        "node",
        metavar="NODE",
        nargs="?",
        type=nonempty,
        help="test only this node's devices (default: all other nodes)",
    )
    add_json(parser)
