"""Say whether the other nodes would keep quorum and their volumes without a node.

The question is about a clean shutdown of that node, now. It changes nothing and
reserves nothing: of two nodes that are each safe to stop, stop only one.

The answer is no if the others would lose quorum, a member has no daemon, a
failed node is not fenced yet, or a volume is recovering. It is also no while
automatic fencing is broken, unless a reboot of that node is the remedy.
A member whose corosync would exit at that change counts as gone too.

The answer is also no if that node's next boot may choose a kernel with which a
module that it needs, ocfs2_safe_writes or gfs2_safe_writes, would not work.

Exit status: 0 yes, 2 no, 3 not known because a daemon or corosync does not
answer, 1 on an error.
"""

import argparse
from typing import Final

from libo2cb.ctl.parser import add_json, nonempty

EXAMPLES: Final = """\
ocfs2_ctl ok-to-stop
ocfs2_ctl ok-to-stop --json n2"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    parser.add_argument("node", metavar="NODE", nargs="?", type=nonempty, help="a name or id (default: this node)")
    add_json(parser)
