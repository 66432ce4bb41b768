"""Check and repair an OCFS2 or GFS2 volume of this cluster, with its own fsck.

First run `systemctl stop MOUNTPOINT` on every node. This refuses without
quorum, and while any node has the volume, is still trying to mount it, or may
be writing unseen. No node can mount it until this has ended.

The first pass only reads, and ends early at a journal that has to be replayed.
Unless the volume is clean, you are asked whether to repair it, which can delete
damaged files. --yes begins with the repair. Each repair is followed by another
pass, and only a clean one ends the findings volume_damaged and crash_loop, on
all nodes. --dry-run neither repairs nor ends a finding.

Status shows the check on all nodes. A repair that does not end with a clean
pass is remembered as volume_damaged. A signal takes effect once a pass that
writes has ended. If this is killed, mounts keep failing until it is run again
on the same node.

A volume of O2CB's own lock manager is locked by fsck.ocfs2 itself, for each
pass but that of --dry-run. Its first pass also replays the journals.

Exit codes: 0 clean; 1 refused or failed; 2 faults remain.
"""

import argparse
from typing import Final

from libo2cb.ctl.parser import add_confirmation, nonempty

EXAMPLES: Final = """\
ocfs2_ctl fsck /dev/disk/by-id/wwn-0x5000
ocfs2_ctl fsck --yes /dev/vg/vm"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    parser.add_argument("device", metavar="DEVICE", type=nonempty, help="or the volume's mount point in fstab")
    add_confirmation(parser)
