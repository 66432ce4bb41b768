"""End a finding about a volume, without a check or an unmount.

  volume_damaged   on all nodes: for a volume that was restored, removed, or
                   checked by other means than `ocfs2_ctl fsck`
  crash_loop       on this node: lets it mount the volume again, if power cuts
                   or resets have ended its last boots, and not the volume
  writes_refused   on this node: once the array accepts writes again, and this
                   node's guests and programs have been restarted
  volume_full      on this node: for a mounted volume that is full by design;
                   also ends the mails at 85 % and 95 %
  cure_lapsed      on this node: accepts that our module lacks a cure with some
                   kernel, for all volumes of a type; VOLUME can be ocfs2 or gfs2

This repairs nothing, and prints what it has waived. The last two stay waived
until you undo that. The others return if the kernel reports the fault again.
"""

import argparse
from typing import Final

from libo2cb.ctl.parser import nonempty

EXAMPLES: Final = """\
ocfs2_ctl waive volume_damaged /srv/vm
ocfs2_ctl waive writes_refused /dev/mapper/mpatha"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    codes = ("volume_damaged", "crash_loop", "writes_refused", "volume_full", "cure_lapsed")
    parser.add_argument("code", choices=codes, help="the code that status shows")
    parser.add_argument("volume", metavar="VOLUME", type=nonempty, help="its device, mount point, label or UUID")
