"""Grow an OCFS2 or GFS2 volume on a LUN or on a shared logical volume.

Run it on one node that has the filesystem mounted. For a LUN or any other
device, first enlarge it, rescan it on every node, and then give --rescanned.

For a logical volume, it extends that, has every node refresh it, and then grows
the filesystem. Without -L or -l it grows the filesystem to the logical volume's
current size.

The filesystem grows only if every node confirms the new size. A node refuses
while it has 16 requests queued.

A mounted OCFS2 cannot grow past 16 TiB. Nor can it grow from exactly 4, 16, 64,
256 or 1024 GiB, where a backup superblock belongs, so those sizes are avoided.
To grow it unmounted, run tunefs.ocfs2 with --fs-features=nobackup-super, then
with -S, and then with --fs-features=backup-super. -S alone leaves the new
backup superblocks unreserved, and this command refuses such a volume.
"""

import argparse
from typing import Final

from libo2cb.ctl.parser import nonempty

EXAMPLES: Final = """\
ocfs2_ctl grow -L +10G /srv/vm
ocfs2_ctl grow -l +100%FREE shared/vm
ocfs2_ctl grow --rescanned /srv/vm"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments that ocfs2_grow and `ocfs2_ctl grow` share."""
    size = parser.add_mutually_exclusive_group()
    size.add_argument("-L", "--size", type=nonempty, help="new size, as for lvextend; +10G adds 10 GiB")
    size.add_argument("-l", "--extents", type=nonempty, help="new size in extents, as for lvextend")
    size.add_argument(
        "--rescanned", action="store_true", help="it is not a logical volume, and you have rescanned it everywhere"
    )
    parser.add_argument("target", metavar="MOUNTPOINT", type=nonempty, help="a mount point, label, device or VG/LV")
