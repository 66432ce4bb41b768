"""The on-disk format of OCFS2's cluster groups, as far as it is needed to add one. No I/O.

A volume is divided into groups of equal size; only the last may be shorter. A group's first block is its descriptor, a
header and a bitmap of its clusters. The groups are linked round-robin into the chains of the global bitmap's inode.
The layout is that of the kernel's fs/ocfs2/ocfs2_fs.h.
"""

import struct
import zlib
from collections.abc import Callable
from typing import Final

from libo2cb.kernel.disks.superblock import SUPERBLOCK_BLOCK, Superblock
from protocol.frozen import frozen

_FEATURES: Final = struct.Struct("<220xII36xQ")
"""Superblock fields: compatible features, incompatible features, and the block of the first group's descriptor."""
_COMPAT_BACKUP_SUPER: Final = 0x1
_INCOMPAT_META_ECC: Final = 0x800
_BACKUP_OFFSETS: Final = tuple(1 << bits for bits in range(30, 41, 2))
"""Backup superblocks lie at 1 GiB, 4 GiB and so on, up to 1 TiB."""

_HEADER: Final = struct.Struct("<8sHHHHI12xQQ16x")
"""Signature, bytes of the bitmap, clusters, free clusters, chain, generation, the bitmap's inode, its own block."""
_SIGNATURE: Final = b"GROUP01\0"
_CHECK: Final = struct.Struct("<IH")
_CHECK_OFFSET: Final = 0x30
_CHAINS_OFFSET: Final = 0xD0
_CHAIN_BYTES: Final = 16


@frozen
class Geometry:
    """What all groups of a volume have in common. None of it changes while the volume is mounted.

    Attributes:
        block_size: in bytes.
        cluster_size: in bytes.
        generation: a random number by which the volume recognizes its own metadata.
        bitmap_inode: the block of the global bitmap's inode.
        backups: the clusters for backup superblocks, those beyond the volume's end included.
        checksums: whether metadata has them (the feature metaecc).
    """

    block_size: int
    cluster_size: int
    generation: int
    bitmap_inode: int
    backups: tuple[int, ...]
    checksums: bool

    @property
    def blocks_per_cluster(self) -> int:
        """A power of two."""
        return self.cluster_size // self.block_size

    @property
    def clusters_per_group(self) -> int:
        """As many as a descriptor has bits."""
        return (self.block_size - _HEADER.size) * 8


@frozen
class Group:
    """A new group.

    Attributes:
        block: where it begins.
        clusters: its size.
        free: how many of them files can use.
        chain: the chain that it joins.
        descriptor: the contents of its first block.
    """

    block: int
    clusters: int
    free: int
    chain: int
    descriptor: bytes


def read_geometry(volume: Superblock, read_block: Callable[[int], bytes]) -> Geometry:
    """Complete the superblock's figures with those of the first group. The kernel checks them in each new group."""
    compat, incompat, first_group = _FEATURES.unpack_from(read_block(SUPERBLOCK_BLOCK))
    *_, generation, bitmap_inode, _ = _HEADER.unpack_from(read_block(first_group))
    backups = tuple(offset // volume.cluster_size for offset in _BACKUP_OFFSETS if compat & _COMPAT_BACKUP_SUPER)
    checksums = bool(incompat & _INCOMPAT_META_ECC)
    return Geometry(volume.block_size, volume.cluster_size, generation, bitmap_inode, backups, checksums)


def new_group(geometry: Geometry, start: int, clusters: int) -> Group:
    """The empty group that begins at cluster `start`, the end of a full group."""
    used = {0, *(backup - start for backup in geometry.backups if start <= backup < start + clusters)}
    free = clusters - len(used)
    block = start * geometry.blocks_per_cluster
    chain = start // geometry.clusters_per_group % ((geometry.block_size - _CHAINS_OFFSET) // _CHAIN_BYTES)
    bitmap = sum(1 << bit for bit in used).to_bytes(geometry.block_size - _HEADER.size, "little")
    fields = (len(bitmap), clusters, free, chain, geometry.generation, geometry.bitmap_inode, block)
    descriptor = bytearray(_HEADER.pack(_SIGNATURE, *fields) + bitmap)
    if geometry.checksums:
        # The kernel's CRC-32 lacks the final inversion of zlib's.
        _CHECK.pack_into(descriptor, _CHECK_OFFSET, zlib.crc32(descriptor) ^ 0xFFFFFFFF, _hamming_parity(descriptor))
    return Group(block, clusters, free, chain, bytes(descriptor))


def _hamming_parity(data: bytearray) -> int:
    """XOR of the positions of all set bits in the code word, where positions count from 1 and skip the powers of 2."""
    parity, bits = 0, int.from_bytes(data, "little")
    while bits:
        number = bits.bit_length()
        bits ^= 1 << (number - 1)
        parity ^= number + (number + number.bit_length()).bit_length()
    return parity
