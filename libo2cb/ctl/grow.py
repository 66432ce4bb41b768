"""Grow a shared logical volume and the OCFS2 or GFS2 filesystem on it.

Run it on one node that has the filesystem mounted. It extends the logical
volume, has every node refresh it, and then grows the filesystem. Without -L or
-l it grows the filesystem to the logical volume's current size. For any other
device, enlarge it, rescan it on every node, and then give --rescanned.
"""

from typing import Final

from libo2cb.tools.grow import INTERRUPTED, add_arguments, run

__all__ = ["EXAMPLES", "INTERRUPTED", "add_arguments", "run"]

EXAMPLES: Final = """\
ocfs2_ctl grow -L +10G /srv/vm
ocfs2_ctl grow -l +100%FREE shared/vm
ocfs2_ctl grow --rescanned /srv/vm"""
