"""Set up fencing by SCSI-3 persistent reservations on the shared disks.

Checks that the disks support reservations and that their paths agree, and adds
one device table for all nodes to controld.toml. Disks that are configured
already, or that hold a shared volume known to this node, are included. It then
restarts the daemons. It shows its changes and asks first, and writes no data to
the disks. It needs sg3-utils. Run it on every node. It refuses a disk of tgt.

With multipath or iSCSI, I/O to the disks then waits for 15 minutes while the
array is away, and timeouts.stuck is set if it is missing. A longer wait stays,
and so does a value that you have set for that disk or iSCSI target.

If a disk reports a volatile write cache, the setup asks whether that survives a
crash, and records the answer. --yes alone means no. After a no, a node with a
writable volume resets itself after 25 s without all paths. After a yes, a disk
of another array needs an answer of its own, and --yes alone is refused.
A wait that is in force stays.

If kernel.panic is 0 it is set, so that a fenced node that panics reboots.
"""

import argparse
from typing import Final

from libo2cb.ctl.parser import add_cache_answer, add_confirmation, add_json, nonempty

EXAMPLES: Final = """\
ocfs2_ctl fence setup scsi /dev/disk/by-id/wwn-0x5000
ocfs2_ctl fence setup scsi --dry-run /dev/disk/by-id/dm-uuid-mpath-35000"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    parser.add_argument("devices", metavar="DEVICE", nargs="+", type=nonempty, help="a shared disk, or a volume on it")
    add_cache_answer(parser)
    add_confirmation(parser)
    add_json(parser)
