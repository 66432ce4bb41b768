"""Add shared LVM and GFS2 to a running O2CB cluster, without corosync.

DEVICE is the control volume: a small classic OCFS2 volume that all nodes see,
and that holds nothing else. This replaces controld.toml, adds the volume to
fstab, turns on LVM's use_lvmlockd, and starts the daemons. It shows its changes
and asks first, and keeps the old files. Mounted volumes are not disturbed.
Run it on every node.
"""

import argparse
from pathlib import Path
from typing import Final

from libo2cb.ctl.parser import add_confirmation, add_json, nonempty

DEFAULT_MOUNT_POINT: Final = Path("/srv/ocfs2-control")
EXAMPLES: Final = """\
ocfs2_ctl setup o2cb /dev/disk/by-id/wwn-0x5001
ocfs2_ctl setup o2cb --dry-run --mount-point /srv/control /dev/sdb"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    parser.add_argument("device", metavar="DEVICE", type=nonempty, help="the control volume")
    default = f"default: as in fstab, or {DEFAULT_MOUNT_POINT}"
    parser.add_argument("--mount-point", metavar="DIRECTORY", type=nonempty, help=f"where to mount it ({default})")
    add_confirmation(parser)
    add_json(parser)
