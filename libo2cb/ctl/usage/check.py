"""Check that this node can mount, and can recover from another node's failure.

Examines the configuration, the kernel, corosync, the other nodes, fencing, the
volumes and /etc/fstab. It changes nothing. Run it as root on every node.

Exit status: 0 if no check fails, 2 otherwise.
"""

import argparse
from typing import Final

from libo2cb.ctl.parser import add_json

EXAMPLES: Final = "ocfs2_ctl check"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    add_json(parser)
