"""Stop fencing by the reservation of a disk, also of one that is already gone.

Removes the disk from controld.toml, and restarts the daemons; mounts are kept.
It refuses while a node uses the disk, or a failed node is not fenced yet. Run
it on every node without delay: until then, a node that has dropped the disk
cannot fence one that has not.

I/O to the disk no longer waits for an array that is away. With one iSCSI path,
that changes only with the last fence disk of its target.

The last node releases the reservation, so that other hosts can write to the
disk. If a node was absent, run the command there when it is back. Running it
again on a node that has dropped the disk only tries the release.

One disk has to stay. If the only one is gone, name its successor with
--replacement. For sbd, run `fence setup sbd` with the disks that stay.
"""

import argparse
from typing import Final

from libo2cb.ctl.parser import add_confirmation, nonempty

EXAMPLES: Final = """\
ocfs2_ctl fence drop /dev/disk/by-id/wwn-0x5000
ocfs2_ctl fence drop --replacement /dev/sdc /dev/disk/by-id/wwn-0x5000"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    parser.add_argument("devices", metavar="DEVICE", nargs="+", type=nonempty, help="as it is named in controld.toml")
    parser.add_argument("--replacement", metavar="DEVICE", type=nonempty, help="a disk to add in the same step")
    add_confirmation(parser)
