"""Checks for copies of a volume: snapshots, clones and replicas. Pure."""

import shlex
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import combinations
from uuid import UUID

from libo2cb.kernel.disks.superblock import Superblock
from libo2cb.status.check_line import CheckLine, failed, note
from libo2cb.volumes import copies
from libo2cb.volumes.fstab import FstabLine
from libo2cb.volumes.index import Volume, tags_of
from protocol.backing import Backing, SameDisks, difference


def find_duplicates(
    volumes: Mapping[str, Volume], disks: Mapping[str, Sequence[str]], named: Mapping[str, FstabLine]
) -> dict[str, CheckLine]:
    """By path, a line for each volume that shares its UUID or its lockspace with another device of this node.

    Args:
        volumes: by the first path of each UUID.
        disks: for each UUID, one path of every device that has it.
        named: the entries of fstab, by `tag_of` their source.
    """
    tables: defaultdict[str, list[str]] = defaultdict(list)
    for volume in volumes.values():
        if not (isinstance(volume, Superblock) or volume.local):
            tables[volume.label] += disks[volume.uuid]
    found = {}
    for path, volume in volumes.items():
        if len(paths := disks[volume.uuid]) > 1:
            what = f"{' and '.join(paths)} have the same UUID {UUID(volume.uuid)}"
            do = "if they are paths to one disk, start multipathd; if one is a copy, hide it, or run"
        elif not isinstance(volume, Superblock) and not volume.local and len(paths := tables[volume.label]) > 1:
            what = f"{path} has the lock table {volume.label}, like {' and '.join(p for p in paths if p != path)}"
            do = "hide the copy, or run"
        else:
            continue
        do += f" {_separate(volume, tables)} on the copy, while no node has it mounted;"
        do += f" to read files from it, follow {copies.TO_RESTORE}"
        entries = [named[tag] for tag in tags_of(volume) if tag in named]
        if entries:
            found[path] = failed("volumes", f"{what}: {entries[0].origin} may mount a different one on each node", do)
        else:
            found[path] = note("volumes", f"{what}: mounting different ones on two nodes corrupts both", do)
    return found


def _separate(volume: Volume, tables: Mapping[str, object]) -> str:
    """The command that makes a copy a volume of its own. With only a new UUID, GFS2 would still share its locks."""
    if isinstance(volume, Superblock):
        return "tunefs.ocfs2 --cloned-volume"
    table = copies.free_lock_table(volume.cluster, volume.label.partition(":")[2], tables)
    rename = "" if volume.local else f" -o {shlex.quote(f'locktable={table}')}"
    return f"tunegfs2 -U $(cat /proc/sys/kernel/random/uuid){rename}"


def check_backings(
    backings: Mapping[str, Mapping[int, tuple[Backing, ...]]], names: Mapping[int, str], same: SameDisks
) -> Iterator[CheckLine]:
    """A line for each lockspace whose members have mounted different disks.

    Args:
        backings: by lockspace and node.
    """
    for fs, nodes in sorted(backings.items()):
        for one, other in combinations(sorted(nodes.keys() & names.keys()), 2):
            if found := difference(nodes[one], nodes[other], same):
                what = f"{fs} is mounted from different disks: {copies.which_disks(found, names[one], names[other])}"
                yield failed(
                    "volumes", what, f"stop writing to it, and unmount the copy now. Then {copies.remedy(found)}"
                )
                break
