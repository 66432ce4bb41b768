"""Test the fence devices without fencing a node.

It calls monitor and status on the other nodes' devices. A program without agent
metadata is never given a target.

Each node needs a device, with a usable agent and secrets. The agent must know
every option, and TOML must not change one, as it does with plug = 1.10. The
device must answer, and must not report a running node as off. If two nodes have
the same controller and plug, the test fails, and that device fences neither.

ocfs2_controld also tests the devices at its start, when a node joins, and every
fencing.test_every. It repeats a failed test after 10 s, and then at doubling
intervals of up to an hour. It does not notice an option that TOML has changed.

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
