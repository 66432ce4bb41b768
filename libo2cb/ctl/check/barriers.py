"""Where OCFS2 needs barriers, and where GFS2 is safer without them. For `check` and `setup volume`.

Without barrier=1 OCFS2 never flushes the disk's cache, not even for fsync. Our wrapper of mount.ocfs2 adds it.

With barriers GFS2 sends a commit record without waiting for the blocks that it commits. The record can overtake them,
even on a single path, and a failure of the node then leaves a journal with a gap. Without barriers GFS2 waits, but
does not flush the disk's cache. That costs no safety on a disk without a volatile cache, which gets no flush anyway.
"""

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from libo2cb.human import some
from libo2cb.status.check_line import CheckLine, note
from libo2cb.volumes import mount_wrapper, table
from libo2cb.volumes.fstab import CLUSTER_TYPES, FstabLine
from libo2cb.volumes.profile import BARRIER
from libo2cb.volumes.write_cache import NO_BARRIERS, volatile_cache

TURN_OFF: Final = "barrier"
"""gfs2_parse_param() reads this option the wrong way round. On a repaired kernel, our mount.gfs2 keeps that meaning."""
WHY: Final = (
    f"Note: the option {TURN_OFF} turns GFS2's barriers off, in spite of its name. That keeps its journal in order."
    " It needs a disk whose write cache is off, or survives a crash."
)
_MANUAL: Final = "/usr/share/doc/ocfs2-controld/docs/gfs2.md"


def are_off(mount: FstabLine) -> bool:
    """Whether a mount, as the kernel lists it, has no write barriers. OCFS2 has none by default."""
    if mount.fstype == "ocfs2":
        return mount.values("barrier")[-1:] in ([], ["0"])
    return NO_BARRIERS in mount.options


def is_undecided(entry: FstabLine | None) -> bool:
    """Whether a setup may add the mount option that turns GFS2's barriers off.

    It leaves the operator's own choice alone, and never rewrites a mount unit.
    """
    return entry is None or (not entry.unit and {TURN_OFF, NO_BARRIERS}.isdisjoint(entry.options))


def _risk(mount: FstabLine, device: Path, *, cache_survives: bool) -> tuple[str, str] | None:
    """What can go wrong with this mount, and what to do."""
    cache = None if cache_survives else volatile_cache(device)
    if mount.fstype == "ocfs2":
        what = "OCFS2 has no barriers, so it never flushes a write cache"
        change = "remove any barrier=0 from" if mount_wrapper.is_installed() else f"put {BARRIER} into"
        do = f"{change} its options in fstab or its mount unit; then unmount it, and mount it again"
        return (f"{what}, and {cache.what}", do) if cache and are_off(mount) else None
    if are_off(mount):
        return (f"GFS2 has no barriers, and {cache.what}", cache.turn_off) if cache else None
    what = "GFS2 has barriers, so a node's failure can damage its journal"
    first = f"make sure that {cache.name} is off or survives a power loss; then " if cache else ""
    return what, f"{first}turn barriers off as {_MANUAL} describes"


def check_barriers(mounts: Iterable[FstabLine], *, cache_survives: bool = False) -> Iterator[CheckLine]:
    """A note for each mount whose barriers are unsafe for its filesystem and disk.

    Only mounts count: fstab may be newer, and kernels differ on GFS2's option.
    """
    points: dict[tuple[str, str], list[str]] = {}
    for mount in mounts:
        device = table.device_of(mount.source) if mount.fstype in CLUSTER_TYPES and "ro" not in mount.options else None
        if device and (risk := _risk(mount, device, cache_survives=cache_survives)):
            points.setdefault(risk, []).append(mount.mount_point)
    for (what, do), affected in points.items():
        yield note("volumes", f"{some(affected)}: {what}", do)
