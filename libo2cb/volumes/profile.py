"""The layout and the mount options with which OCFS2 keeps what programs have flushed (docs/images.md). Pure.

Whatever creates a volume, writes its line in fstab, or advises either, takes them from here.
"""

import shlex
from collections.abc import Collection
from typing import Final

from libo2cb.volumes import mount_options
from libo2cb.volumes.fstab import FstabLine

FEATURES: Final = "--fs-features=noappend-dio,norefcount"
"""With append-dio a growing file loses direct writes. With refcount, cp and cat share extents unasked: fsync then
misses a direct overwrite, and fsck.ocfs2 aborts on a file that has one extent twice."""
BLOCK_BYTES: Final = 4096
"""Left to itself, mkfs.ocfs2 gives a small disk blocks that are smaller than the sectors of some arrays."""
BARRIER: Final = mount_options.BARRIER

_VMSTORE_BYTES_PER_SLOT: Final = 512 << 20
"""Four times a journal of `-T vmstore`. mkfs.ocfs2 refuses that type below 2 GiB."""
_IMAGE_CLUSTER_BYTES: Final = 64 << 10
"""That of qcow2. The first write into a cluster zeroes all of it, so larger ones cost more."""
_MAX_CLUSTER_BYTES: Final = 1 << 20
_IMAGE_DISK_BYTES: Final = 512 << 20
"""A smaller disk holds no images, and keeps small clusters."""


def layout(disk_bytes: int, slots: int, *, small_files: bool) -> list[str]:
    """The options of mkfs.ocfs2 for a disk of this size."""
    # Without block64 the journals cannot address more than 16 TiB.
    options = ["-N", str(slots), "-b", str(BLOCK_BYTES), "-J", "block64", FEATURES]
    if not small_files and disk_bytes >= _IMAGE_DISK_BYTES:
        options += ["-C", str(_cluster_bytes(disk_bytes))]
        if disk_bytes >= slots * _VMSTORE_BYTES_PER_SLOT:
            options += ["-T", "vmstore"]
    return options


def _cluster_bytes(disk_bytes: int) -> int:
    """OCFS2 counts clusters in 32 bits. A huge disk gets larger ones, so that it can still double its size."""
    return min(max(_IMAGE_CLUSTER_BYTES, 1 << (disk_bytes >> 31).bit_length()), _MAX_CLUSTER_BYTES)


def mkfs_advice(stack: str, cluster: str, device: str, *options: str) -> str:
    """The command for an operator to type, where `setup volume --format` cannot make the volume."""
    membership = (f"--cluster-stack={stack}", f"--cluster-name={cluster}")
    return shlex.join(("mkfs.ocfs2", *options, FEATURES, *membership, device))


def missing_options(*entries: FstabLine) -> list[str]:
    """The mount options that a setup adds for an OCFS2 volume; none if its entries already set `barrier`.

    The package's wrapper of mount.ocfs2 would add them too, but the line also has to be safe without that.
    """
    return [] if any(entry.values("barrier") for entry in entries) else [BARRIER]


def advised_options(ordering: str, entry: FstabLine, replaced: Collection[str] = ()) -> str:
    """The options to advise for an entry, in place of its present ones. It keeps all of those but `replaced`."""
    own = (option for option in entry.options if option not in {"", "defaults", *replaced})
    barrier = missing_options(entry) if entry.fstype == "ocfs2" else []
    return ",".join(dict.fromkeys((*ordering.split(","), *own, *barrier)))
