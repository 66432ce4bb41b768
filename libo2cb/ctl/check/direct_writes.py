"""Where OCFS2 can lose direct writes without our module. These are notes, because not every file is exposed."""

import os
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final

from libo2cb.human import some
from libo2cb.kernel.disks.superblock import MIN_CLUSTER_BITS, Superblock
from libo2cb.kernel.tasks.open_files import writers
from libo2cb.status.check_line import CheckLine, note
from libo2cb.volumes.fstab import FstabLine
from libo2cb.volumes.index import Seen

_MANUAL: Final = "/usr/share/doc/ocfs2-controld/docs/images.md"
RISK: Final = "if a node fails, OCFS2 can lose its flushed direct writes into sparse or preallocated files"
REMEDY: Final = f"avoid O_DIRECT, and give guests qcow2 disks with cache=writeback: see {_MANUAL}"


def check_layouts(seen: Seen, cluster: str, *, protected: bool = False) -> Iterator[CheckLine]:
    """A note for each unsafe feature, such as append-dio, of each OCFS2 volume of this cluster. Pure.

    Args:
        protected: the module ocfs2_safe_writes works.
    """
    named = set()
    for path, volume in seen.items():
        if not isinstance(volume, Superblock) or volume.cluster not in {"", cluster} or volume.uuid in named:
            continue
        named.add(volume.uuid)
        has = f"{volume.label or volume.uuid[:8]} on {path} has the feature"
        if _loses_appends(volume) and not protected:
            why = "a growing file, such as a qcow2 image with cache=none, loses direct writes without any failure"
            yield note("volumes", f"{has} append-dio, with which {why}", f"convert the volume as {_MANUAL} describes")
        if volume.refcount:
            yield _refcount_note(has, volume, protected=protected)


def _refcount_note(has: str, volume: Superblock, *, protected: bool) -> CheckLine:
    """The module lets cp share nothing, but cannot protect what is shared already."""
    destroys = "an error of the disk during a write can destroy up to 1 MiB of its older data"
    if protected:
        why = f"a file that cp or cat has shared earlier stays exposed: {destroys}"
        replace = "cp -a FILE FILE.new && sync FILE.new && mv FILE.new FILE"
        do = f"stop the users of each such file, and replace it by a copy: {replace}"
        return note("volumes", f"{has} refcount, with which {why}", f"{do}; {_MANUAL} says how to find them")
    why = "a copy by cp or cat can make direct overwrites unsafe, and fsck.ocfs2 abort"
    if _has_large_clusters(volume):
        why += ", and cat can write wrong data"
    why += f"; in a file that is shared like that, {destroys}"
    return note("volumes", f"{has} refcount, with which {why}", f"move to a new volume: see {_MANUAL}")


def _has_large_clusters(volume: Superblock) -> bool:
    """Whether a cluster is more than one page, so that a write or a copy can cover only a part of it."""
    return volume.cluster_size > 1 << MIN_CLUSTER_BITS


def _loses_appends(volume: Superblock) -> bool:
    """Whether a direct write that extends a file can be lost on this volume.

    The fault is in the zeroing of the rest of a new cluster. A cluster of one page has no rest.
    """
    return volume.append_dio and _has_large_clusters(volume)


def check_writers(mounts: Iterable[FstabLine]) -> Iterator[CheckLine]:
    """A note for each program that has files on OCFS2 open for direct writes. A database's processes share one."""
    if not any(mount.fstype == "ocfs2" for mount in mounts):
        return
    pids = defaultdict(list)
    for writer in writers("ocfs2", os.O_DIRECT):
        pids[writer.program, writer.files].append(str(writer.pid))
    for (program, files), numbers in pids.items():
        yield note(
            "volumes", f"{program} (pid {some(numbers)}) has {some(files)} open for direct writes: {RISK}", REMEDY
        )
