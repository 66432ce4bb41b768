"""Looks for signs that a machine outside this cluster has an OCFS2 volume mounted.

A volume knows its cluster only by name, so two clusters of one name can both mount it. Each mount takes an entry in the
volume's slot map, which shows such a user. But a crash leaves its entries there too, so only the operator can decide.
"""

import re
from typing import Final

from libo2cb.config import Config
from libo2cb.ctl.setup import changes
from libo2cb.kernel.superblock import Superblock
from libo2cb.programs import run_program
from libo2cb.status.human import clean, listed
from libo2cb.tools import common

READ_SECONDS: Final = 60.0
QUESTION: Final = "Are you sure that no other machine has this volume mounted?"


def warn(config: Config, device: str, volume: Superblock, *, ask: bool) -> None:
    """Warn if the volume has a user although no member of this cluster has it mounted.

    Raises:
        Failure: the operator was asked, and is not sure.
    """
    if not (sign := _sign_of_use(device)):
        return
    # Asked after the disk was read, since a member joins the group before it takes a slot.
    group = common.facts(config, common.REPORT_TIMEOUT).group(volume.uuid)
    if group and group.members:
        return
    lines = (
        f"WARNING: another machine may have {device} mounted. No member of this cluster has, but {sign}.",
        f"If that machine is in another cluster named {volume.cluster}, a mount here destroys the volume.",
        "Run corosync-quorumtool -s on every machine that sees the disk: all must list the same nodes.",
        "If the volume's last user has crashed, or this is a copy of a mounted volume, it is safe to go on.",
    )
    common.print_result("\n".join(map(clean, lines)) + "\n")
    if ask:
        changes.confirm(QUESTION)


def _sign_of_use(device: str) -> str:
    """debugfs.ocfs2 reads past the page cache. It exits with 0 even if it fails, so its table's heading counts."""
    try:
        done = run_program(("debugfs.ocfs2", "-R", "slotmap", "--", device), READ_SECONDS)
    except OSError as error:
        return f"its slot map cannot be read ({error.strerror or error})"
    if "Slot#" not in done.stdout:
        return f"its slot map cannot be read ({' '.join(done.stderr.split())})"
    users = re.findall(r"(?m)^\s*\d+\s+(-?\d+)$", done.stdout)
    return f"its slot map shows {listed([f'node {number}' for number in users])}" if users else ""
