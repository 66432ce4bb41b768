"""Where OCFS2 can lose direct writes (docs/images.md). These are notes, because not every file is exposed."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final

from libo2cb.kernel.open_files import direct_writers
from libo2cb.kernel.superblock import MIN_CLUSTER_BITS, Superblock
from libo2cb.status.check_line import CheckLine, note
from libo2cb.status.human import some
from libo2cb.volumes.fstab import FstabLine
from libo2cb.volumes.index import Seen

_MANUAL: Final = "/usr/share/doc/ocfs2-controld/docs/images.md"
RISK: Final = "if a node fails, OCFS2 can lose its flushed direct writes into sparse or preallocated files"
REMEDY: Final = f"choose a mode that uses the page cache, such as cache=writeback: see {_MANUAL}"


def check_layouts(seen: Seen, cluster: str) -> Iterator[CheckLine]:
    """A note for each volume on which a growing file loses direct writes, unless another cluster owns it. Pure."""
    named = set()
    for path, it in seen.items():
        if isinstance(it, Superblock) and _loses_appends(it) and it.cluster in {"", cluster} and it.uuid not in named:
            named.add(it.uuid)
            what = f"{it.label or it.uuid[:8]} on {path} has the feature append-dio"
            why = "a growing file, such as a qcow2 image with cache=none, loses direct writes without any failure"
            yield note("volumes", f"{what}, with which {why}", f"convert the volume as {_MANUAL} describes")


def _loses_appends(volume: Superblock) -> bool:
    """The fault is in the zeroing of the rest of a new cluster. A cluster of one page has no rest."""
    return volume.append_dio and volume.cluster_size > 1 << MIN_CLUSTER_BITS


def check_writers(mounts: Iterable[FstabLine]) -> Iterator[CheckLine]:
    """A note for each program that has files on OCFS2 open for direct writes. A database's processes share one."""
    if not any(mount.fstype == "ocfs2" for mount in mounts):
        return
    pids = defaultdict(list)
    for writer in direct_writers("ocfs2"):
        pids[writer.program, writer.files].append(str(writer.pid))
    for (program, files), numbers in pids.items():
        yield note(
            "volumes", f"{program} (pid {some(numbers)}) has {some(files)} open for direct writes: {RISK}", REMEDY
        )
