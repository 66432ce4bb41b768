"""Set up fencing by NVMe reservations on the shared namespaces.

Checks that the disks support reservations, and adds one device table for all
nodes to controld.toml. Disks that are configured already, or that hold a shared
volume known to this node, are included. SCSI disks keep their own table. It then
restarts the daemons. It shows its changes and asks first, and writes no data to
the disks. It needs nvme-cli.
Run it on every node.

If kernel.panic is 0 it is set, so that a fenced node that panics reboots. A udev
rule keeps the kernel from deleting a controller whose path stays down, and
turns fast_io_fail_tmo off, so that I/O waits while the array is away.

If a disk reports a volatile write cache, the setup asks whether that survives a
crash, and records the answer. --yes alone means no. After a no, a node with a
writable volume resets itself after 25 s without all paths. After a yes, a disk
of another array needs an answer of its own, and --yes alone is refused.
"""

import argparse
from typing import Final

from libo2cb.ctl.parser import add_cache_answer, add_confirmation, add_json, nonempty

EXAMPLES: Final = """\
ocfs2_ctl fence setup nvme /dev/nvme1n1 /dev/nvme1n2
ocfs2_ctl fence setup nvme --dry-run /dev/nvme1n1"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    parser.add_argument("devices", metavar="DEVICE", nargs="+", type=nonempty, help="a shared disk, or a volume on it")
    add_cache_answer(parser)
    add_confirmation(parser)
    add_json(parser)
