"""What is said about a copy of a volume: a snapshot, a clone or a replica. Pure.

No sentence says which of two disks is the copy, because the copy may have been mounted first.
"""

import json
from collections.abc import Collection
from itertools import count
from typing import Final

from protocol.backing import Difference

RECIPES: Final = "/usr/share/doc/ocfs2-controld/docs/copies.md"
TO_RESTORE: Final = f'"Restoring files from a snapshot" in {RECIPES}'
IF_REPLICA: Final = f'for a replica, or after a crash, follow "Taking over a replica" in {RECIPES}'
_MAX_GFS2_NAME: Final = 30


def which_disks(found: Difference, here: str, there: str) -> str:
    """A phrase that names the different disks on which two nodes have one volume."""
    return f"{here} has it on {found.here}, and {there} on {found.there}: a copy and its original destroy each other"


def remedy(found: Difference) -> str:
    """The advice for two nodes that have one volume on different disks."""
    do = f"use one of them on all nodes; to mount both, follow {TO_RESTORE}"
    if found.identifiers:
        key = f"same_disks = {json.dumps([sorted(found.identifiers)])}"
        do += f". Only if they really are one disk, write {key} under [cluster] in controld.toml on all nodes"
    return do


def free_lock_table(cluster: str, name: str, taken: Collection[str]) -> str:
    """A GFS2 lock table with this name, or a similar one if a volume has that. The name alone selects the lockspace."""
    suffixes = ("" if number == 0 else "-copy" if number == 1 else f"-copy{number}" for number in count())
    tables = (f"{cluster}:{name[: _MAX_GFS2_NAME - len(suffix)]}{suffix}" for suffix in suffixes)
    return next(table for table in tables if table not in taken)
