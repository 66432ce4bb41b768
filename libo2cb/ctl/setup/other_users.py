"""Looks for signs that a machine outside this cluster has an OCFS2 volume mounted.

A volume knows its cluster only by name, so two clusters of one name can both mount it. Each mount takes an entry in the
volume's slot map, which shows such a user. But a crash leaves its entries there too, so only the operator can decide.
"""

import re
import sys
from typing import Final

from libo2cb.command import common
from libo2cb.command.common import Failure
from libo2cb.config import Config
from libo2cb.ctl.setup import changes
from libo2cb.human import clean, listed
from libo2cb.kernel.disks.superblock import Superblock
from libo2cb.programs import run_program

READ_SECONDS: Final = 60.0
QUESTION: Final = "Are you sure that no other machine has this volume mounted?"


def warn(config: Config, device: str, volume: Superblock, *, yes: bool, dry_run: bool) -> None:
    """Warn if the volume has a user that is no member of its mount group, and ask whether to go on.

    Raises:
        Failure: the operator is not sure, or has given --yes, which does not answer this question.
    """
    if not (sign := _sign_of_use(config, device, volume)):
        return
    lines = (
        f"WARNING: another machine may have {device} mounted: {sign}.",
        f"If that machine is in another cluster named {volume.cluster}, a mount here destroys the volume.",
        "Run corosync-quorumtool -s on every machine that sees the disk: all must list the same nodes.",
        "If the volume's last user has crashed, or this is a copy of a mounted volume, it is safe to go on.",
    )
    common.print_result("\n".join(map(clean, lines)) + "\n")
    if dry_run:
        return
    if yes or sys.stdin is None or not sys.stdin.isatty():
        do = "if you are sure that none has, run this at a terminal without --yes, and answer its question"
        raise Failure(f"{device} is not set up, because another machine may have it mounted; {do}")
    changes.confirm(QUESTION)


def _sign_of_use(config: Config, device: str, volume: Superblock) -> str:
    # A member joins the group before it takes a slot, and leaves it after it has freed the slot.
    before = _members(config, volume)
    users, trouble = _slot_map(device)
    members = before | _members(config, volume)
    if trouble:
        return "" if members else f"no member of this cluster has, and its slot map cannot be read ({trouble})"
    others = [f"node {number}" for number in users if number not in members]
    return f"its slot map shows {listed(others)}, of which this cluster knows no mount" if others else ""


def _members(config: Config, volume: Superblock) -> set[int]:
    """The nodes of this cluster that may have a slot. A failed one keeps it until it is recovered."""
    group = common.facts(config, common.REPORT_TIMEOUT).group(volume.uuid)
    return {it.number for it in group.members} | {it.number for it in group.lost} if group else set()


def _slot_map(device: str) -> tuple[list[int], str]:
    """The nodes that have a slot, or why that is unknown.

    debugfs.ocfs2 reads past the page cache. It exits with 0 even if it fails, so its table's heading counts.
    """
    try:
        done = run_program(("debugfs.ocfs2", "-R", "slotmap", "--", device), READ_SECONDS)
    except OSError as error:
        return [], str(error.strerror or error)
    if "Slot#" not in done.stdout:
        return [], " ".join(done.stderr.split()) or "debugfs.ocfs2 prints nothing"
    # It prints large node ids as negative numbers.
    return [int(number) % (1 << 32) for number in re.findall(r"(?m)^\s*\d+\s+(-?\d+)$", done.stdout)], ""
