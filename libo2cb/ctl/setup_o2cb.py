"""Add shared LVM and GFS2 to a running O2CB cluster, without corosync.

DEVICE is the control volume: a small classic OCFS2 volume that all nodes see,
and that holds nothing else. This replaces controld.toml, adds the volume to
fstab, turns on LVM's use_lvmlockd, and starts the daemons. It shows its changes
and asks first, and keeps the old files. Mounted volumes are not disturbed.
Run it on every node.
"""

import argparse
import os
import shlex
from pathlib import Path
from typing import Final

from libo2cb.config import DEFAULT_PATH
from libo2cb.ctl.parser import COMMAND, nonempty
from libo2cb.ctl.setup import changes
from libo2cb.ctl.setup.o2cb import DEFAULT_MOUNT_POINT, plan
from libo2cb.tools import common

EXAMPLES: Final = """\
ocfs2_ctl setup o2cb /dev/disk/by-id/wwn-0x5001
ocfs2_ctl setup o2cb --dry-run --mount-point /srv/control /dev/sdb"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    parser.add_argument("device", metavar="DEVICE", type=nonempty, help="the control volume")
    default = f"default: as in fstab, or {DEFAULT_MOUNT_POINT}"
    parser.add_argument("--mount-point", metavar="DIRECTORY", type=nonempty, help=f"where to mount it ({default})")
    changes.add_arguments(parser)


def run(options: argparse.Namespace) -> int:
    """Plan, ask, and change."""
    if options.config is not None and Path(options.config) != DEFAULT_PATH:
        raise common.UsageError(f"the services read {DEFAULT_PATH}, so this does not take another --config")
    point = Path(os.path.abspath(options.mount_point)) if options.mount_point else None  # noqa: PTH100 (removes "..")
    device = str(Path(options.device).absolute())
    if changes.apply(plan(DEFAULT_PATH, device, point), yes=options.yes, dry_run=options.dry_run):
        common.print_result(
            f"\nOn every other node:   {COMMAND} setup o2cb {shlex.quote(device)}\n"
            f"Then on every node:    {COMMAND} check\n"
            "For shared LVM:        vgcreate --shared GROUP DISK on one node; systemctl start ocfs2-lvm@GROUP on all"
        )
    return 0
