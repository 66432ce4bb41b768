"""Asks whether a write cache survives a crash of the array, for the key fencing.cache_survives."""

import argparse
import sys
from collections.abc import Sequence

from libo2cb.command import common
from libo2cb.ctl.check.volumes import shared_volume_groups
from libo2cb.ctl.setup import changes
from libo2cb.human import clean, some
from libo2cb.volumes import table
from libo2cb.volumes.write_cache import COST_OF_NO, NO_FLAG, YES_FLAG


def is_new_node(own_group: str = "") -> bool:
    """Whether this node uses no shared storage yet.

    Args:
        own_group: the volume group of the volume that is being set up. It has to be started before that setup.
    """
    entries = (*table.read_table(), *table.mounted().values())
    other_groups = set(shared_volume_groups()) - {own_group, "global"}  # lvmlockd's global lock looks like a group
    return not other_groups and not any(entry.is_cluster_volume for entry in entries)


def answer(
    options: argparse.Namespace, recorded: bool | None, disks: Sequence[str], *, is_new: bool, resets: bool = True
) -> bool | None:
    """Return the value that the key is to have; None if it stays absent.

    Args:
        options: a typed answer is stored there, so that a plan which is made anew does not ask again.
        recorded: its present value.
        disks: those that report a volatile cache, and for which the answer changes something.
        is_new: see `is_new_node`. On any other node, a script that is repeated must not begin to cause resets.
        resets: after a no, an outage of these disks resets this node. Otherwise only GFS2 needs the answer.
    """
    if not disks or (options.wait_for_array is None and recorded is not None):
        return recorded
    what = f"A volatile write cache is reported for {some(disks)}"
    if options.wait_for_array is not None:
        return bool(options.wait_for_array)
    cost = COST_OF_NO if resets else "GFS2 can lose data there, and no new GFS2 volume is created"
    if options.yes or options.dry_run or sys.stdin is None or not sys.stdin.isatty():
        if not resets:
            return None
        if is_new:
            text = (
                f"Note: {what}. It is taken not to survive a crash, so {cost}. If it does, repeat this with {YES_FLAG}"
            )
        else:
            do = f"If it does, repeat this with {YES_FLAG}. Otherwise use {NO_FLAG}; then {cost}"
            text = f"WARNING: {what}, and it is not known whether that survives a crash. {do}"
        common.print_result(f"{clean(text)}\n")
        return False if is_new else None
    text = f"{what}. Say yes only if it survives a crash and a power loss, as with a battery: a wrong yes loses data."
    common.print_result(clean(f"{text} After a no, {cost}."))
    try:
        changes.confirm("Does that cache survive a crash of the array?")
        options.wait_for_array = True
    except common.Failure:
        options.wait_for_array = False
    return bool(options.wait_for_array)


def flags(survives: bool | None) -> tuple[str, ...]:
    """Return the flag with which a setup on another node gives the same answer."""
    return () if survives is None else (YES_FLAG if survives else NO_FLAG,)
