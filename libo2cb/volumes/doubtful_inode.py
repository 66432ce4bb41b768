"""Linux 7.2 logs the same line for a destroyed inode and for a sound, deleted file. So it gets a note, and no alarm."""

import re
from typing import Final

from libo2cb.kernel.log_prefixes import OCFS2_ERROR

LOGGED: Final = re.compile(rf"{OCFS2_ERROR}Invalid dinode #\d+: Corrupt state")
WHAT: Final = (
    'in this boot OCFS2 has logged an inode with a "Corrupt state": either it is destroyed, or it belongs to a deleted'
    " file, which recent kernels report in error"
)
DO: Final = "if a file has become unreadable, check its volume with ocfs2_ctl fsck"
NOTE: Final = f"{WHAT}; {DO}"
