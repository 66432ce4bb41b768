"""Set up fencing by sbd, with a small shared disk and a watchdog.

Prepares the disk if it is blank, writes /etc/default/sbd and a unit for sbd,
starts sbd, adds one device table for all nodes to controld.toml, and restarts
the daemons. It shows its changes and asks first, and never overwrites a disk
that holds data. Run it on every node, one after the other, while corosync runs.

On a virtual machine the first setup asks separately, and --yes alone means no.
A paused node outlasts its watchdog, and then writes after its fence.

An sbd disk is kept, unless its time-outs are unsafe. sbd's use of Pacemaker is
turned off. At boot sbd starts msgwait late, and corosync after it. Options in
SBD_OPTS that override this are removed, such as -P, -T, -w and -d.

/etc/systemd/system/sbd.service replaces Debian's unit. That one stops sbd with
corosync, after which a node with mounts could not be fenced.
"""

import argparse
from typing import Final

from libo2cb.ctl.parser import add_confirmation, add_json, nonempty

WATCHDOG_SECONDS: Final = 15
MULTIPATH_WATCHDOG_SECONDS: Final = 60
"""A node resets when it cannot read the disk for this long, so it must outlast the failover of a path."""
EXAMPLES: Final = """\
ocfs2_ctl fence setup sbd /dev/sdc
ocfs2_ctl fence setup sbd --watchdog /dev/watchdog1 /dev/mapper/sbd"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    parser.add_argument(
        "devices", metavar="DEVICE", nargs="+", type=nonempty, help="one to three shared disks of 4 MiB"
    )
    parser.add_argument("--watchdog", metavar="DEVICE", default="", help="default: /dev/watchdog, or else softdog")
    parser.add_argument(
        "--watchdog-timeout",
        metavar="SECONDS",
        type=int,
        help="a node that cannot read the disk for this long resets "
        f"(default: {WATCHDOG_SECONDS}, with multipath {MULTIPATH_WATCHDOG_SECONDS})",
    )
    parser.add_argument("--never-paused", action="store_true", help="this virtual machine's host never pauses it")
    add_confirmation(parser)
    add_json(parser)
