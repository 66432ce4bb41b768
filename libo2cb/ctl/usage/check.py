"""Check that this node can mount, and can recover from another node's failure.

Examines the configuration, the kernel, corosync, the other nodes, fencing, the
volumes and /etc/fstab. It changes nothing. Run it as root on every node.

It compares each peer's nodelist and settings, and tests cluster.port in both
directions with a single SYN. It finds two disks with one UUID, such as a LUN
and its snapshot. The volumes in fstab and in mount units must be mounted, wait
for the cluster, and run no fsck at boot. corosync must be able to store its
ring id, and to start again with the files as they are now.

Exit status: 0 if no check fails, 2 if one does, 1 if it cannot run.
"""

import argparse
from typing import Final

from libo2cb.ctl.parser import add_json

EXAMPLES: Final = "ocfs2_ctl check"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    add_json(parser)
