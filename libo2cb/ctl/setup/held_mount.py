"""Repeats the mount of a GFS2 volume that another node has held back, because it has replayed a journal."""

import time
from contextlib import suppress
from errno import EAGAIN, ETIMEDOUT
from typing import Final

from libo2cb.command import common
from libo2cb.config import Config
from libo2cb.ctl.fsck.daemons import lockspace_of
from libo2cb.ctl.setup import changes
from libo2cb.human import clean
from libo2cb.volumes.index import Volume, type_of

PAUSE: Final = 10.0
PATIENCE: Final = 600.0


def mount_again(config: Config, volume: Volume, mount: changes.Command, began: float) -> bool:
    """Repeat a mount that has failed since `began`, for as long as it is held back. Return whether it has succeeded."""
    until = time.monotonic() + PATIENCE
    while type_of(volume) == "gfs2" and time.monotonic() < until and (why := _refusal(config, volume, began)):
        common.print_result(clean(f"The mount was refused, and is repeated in {PAUSE:.0f} s: {why}"))
        time.sleep(PAUSE)
        began = time.monotonic()
        with suppress(changes.CommandFailed):
            return changes.apply([mount], yes=True)
    return False


def _refusal(config: Config, volume: Volume, began: float) -> str:
    """Why the last attempt was refused, if waiting is the remedy."""
    report = common.facts(config, common.REPORT_TIMEOUT).ocfs2
    if report is None:
        return ""
    for join in report.refused_joins:
        is_ours = join.lockspace == lockspace_of(volume) and join.ago <= time.monotonic() - began
        if is_ours and join.errno in {EAGAIN, ETIMEDOUT} and not join.do:
            return join.why
    return ""
