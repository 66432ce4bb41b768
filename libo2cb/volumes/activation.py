"""Decides which logical volumes of a shared group ocfs2-lvm@GROUP activates, and in which mode. Pure."""

from collections.abc import Collection, Sequence
from enum import StrEnum
from typing import Final

from libo2cb.volumes.fstab import CLUSTER_TYPES, FstabLine
from libo2cb.volumes.lvm import Content, LogicalVolume

TAG: Final = "ocfs2_shared"
"""With this LVM tag the administrator has a volume activated in shared mode, whatever it holds."""


class Mode(StrEnum):
    """The argument of `lvchange --activate`."""

    SHARED = "sy"
    EXCLUSIVE = "ey"


def wanted_mode(
    volume: LogicalVolume, content: Content | None, entries: Sequence[FstabLine], recorded: Collection[str] = ()
) -> Mode | None:
    """The mode in which the unit activates a volume; None if it is not the unit's to activate.

    Args:
        content: what it holds; None if that cannot be read.
        entries: those that mount it.
        recorded: the UUIDs of the volumes that this node's record lists (lvm_record.py).
    """
    if TAG in volume.tags:
        return Mode.SHARED
    for_one_node = any(not entry.is_cluster_volume or entry.lockless for entry in entries)
    if (content and content.local) or for_one_node:
        # Such an entry has always been mounted at boot. The exclusive lock keeps that to one node.
        asked = any(entry.automatic and volume.group in entry.started_groups for entry in entries)
        return Mode.EXCLUSIVE if asked else None
    return Mode.SHARED if content and (entries or volume.uuid in recorded) else None


def may_share_active(content: Content | None, entries: Sequence[FstabLine]) -> bool:
    """Whether an exclusive lock may become shared: only that of a cluster volume, which lvcreate leaves exclusive."""
    clustered = content is not None and content.fstype in CLUSTER_TYPES and not content.local
    return clustered and bool(entries) and not any(entry.lockless for entry in entries)
