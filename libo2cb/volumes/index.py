"""Finds the OCFS2 and GFS2 volumes that a source in fstab or a mount unit may mean. Pure."""

import re
from collections import defaultdict
from collections.abc import Mapping
from typing import TypeAlias

from libo2cb.kernel.disks.gfs2_superblock import Gfs2Superblock
from libo2cb.kernel.disks.superblock import Superblock, SuperblockError
from libo2cb.volumes import fstab

Volume: TypeAlias = Superblock | Gfs2Superblock
Seen: TypeAlias = Mapping[str, Volume | SuperblockError]
"""What each device holds, by path."""


def type_of(volume: Volume) -> str:
    """The type with which it is mounted."""
    return "ocfs2" if isinstance(volume, Superblock) else "gfs2"


def tag_of(source: str) -> str:
    """One spelling for all the ways to name a label or a UUID. Any other source is returned as it is."""
    path = fstab.device_path(source)
    return re.sub(r"^/dev/disk/by-uuid/(.*)", lambda found: f"UUID={found[1].replace('-', '').upper()}", path)


def tags_of(volume: Volume) -> list[str]:
    """Its UUID and its label, as `tag_of` spells them."""
    return [f"UUID={volume.uuid}", *([fstab.udev_link("LABEL", volume.label)] if volume.label else [])]


class VolumeIndex:
    """The volumes on some devices, by their paths, labels and UUIDs."""

    def __init__(self, seen: Seen) -> None:
        self.seen = seen
        self._named: defaultdict[str, dict[str, Volume]] = defaultdict(dict)
        self._groups: defaultdict[str, set[str]] = defaultdict(set)
        for path, it in seen.items():
            if isinstance(it, Volume):
                self._groups[it.uuid] |= {fstab.group_of(path)} - {""}
                for name in (path, *tags_of(it)):
                    self._named[name][it.uuid] = it

    def matching(self, source: str) -> list[Volume]:
        """The volumes that a source may mean. Copies of one volume count as one."""
        return list(self._named.get(tag_of(source), {}).values())

    def group_of(self, volume: Volume) -> str:
        """The volume group that the paths to a volume name; empty unless there is exactly one."""
        groups = self._groups[volume.uuid]
        return next(iter(groups)) if len(groups) == 1 else ""
