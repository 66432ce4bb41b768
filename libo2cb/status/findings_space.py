"""Findings about volumes that have no room left, and about the containers that this has stopped. Pure."""

import shlex
from collections.abc import Iterator
from typing import Final

from libo2cb.status.facts import Facts, Space
from libo2cb.status.finding import Finding, finding_for
from libo2cb.status.reason import action

MIN_FREE_PERCENT: Final = 1
MIN_FREE_BYTES: Final = 256 << 20
"""A volume is full below both limits."""
GROUP_BYTES: Final = 4 << 20
"""A small volume is also full below this. A write fails if OCFS2 cannot get such a group for its metadata."""


def is_full(space: Space) -> bool:
    """Whether writes that need new blocks fail, or are about to."""
    return space.free < max(GROUP_BYTES, min(MIN_FREE_BYTES, space.size * MIN_FREE_PERCENT // 100))


def space_findings(facts: Facts) -> Iterator[Finding]:
    """The volumes that are full, and the images whose filesystem has become read-only."""
    for space in facts.spaces:
        if is_full(space) and not space.waiver:
            found = _about(facts, space, "has no room left")
            now = "writes that need new space fail: virtual machines pause, and containers can become read-only"
            then = "resume the paused guests, and restart each container that has had write errors"
            yield found.plus(("now", now), ("then", then), _how_to_waive(space))
    for image in facts.read_only_images:
        why = "I/O to the image has failed, as on a full volume; after a failed write to its journal, ext4 is read-only"
        do = "make room if the volume or its array is full; then restart its container, or mount the image again"
        yield finding_for(action("image_read_only", why, do), f"the filesystem in {image} has had errors")


def filling_up(facts: Facts, space: Space) -> Finding:
    """The cause and the remedy for a volume that is nearly full. Status does not report that yet."""
    return _about(facts, space, f"is {int(space.percent)} % full").plus(_how_to_waive(space))


def waived_notes(facts: Facts) -> Iterator[str]:
    """A note for each volume that would have a finding without its waiver."""
    for space in facts.spaces:
        if is_full(space) and space.waiver:
            yield f"{space.mount_point} is full by design; to have that reported: rm {shlex.quote(space.waiver)}"


def _about(facts: Facts, space: Space, state: str) -> Finding:
    why = f"{_size(space.free)} of {_size(space.size)} are free"
    grow = f"ocfs2_ctl grow --rescanned {shlex.quote(space.mount_point)}"
    do = f"delete or move files, or trim the guests' disks; or enlarge the disk, rescan it on all nodes, and run {grow}"
    found = finding_for(action("volume_full", why, do), f"{space.mount_point} {state}")
    return found.about((facts.fs_name(space.lockspace),), space.lockspace) if space.lockspace else found


def _how_to_waive(space: Space) -> tuple[str, str]:
    return "but", f"if it is full by design: ocfs2_ctl waive volume_full {shlex.quote(space.mount_point)}"


def _size(size: int) -> str:
    return f"{size >> 30} GiB" if size >= 10 << 30 else f"{size >> 20} MiB"
