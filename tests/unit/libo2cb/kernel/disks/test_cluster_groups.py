"""New groups are byte for byte what mkfs.ocfs2 writes."""

import os
import shutil
import subprocess

import pytest

from libo2cb.kernel.disks.cluster_groups import new_group, read_geometry
from libo2cb.kernel.disks.superblock import read_superblock

NEXT_GROUP = slice(0x18, 0x20)


@pytest.mark.skipif(not shutil.which("mkfs.ocfs2"), reason="ocfs2-tools are not installed")
@pytest.mark.parametrize(
    ("block", "cluster", "megabytes", "features", "used"),
    [
        (4096, 4096, 300, "nometaecc", 1),
        (4096, 4096, 1030, "metaecc", 2),  # holds a backup superblock
        (4096, 4096, 1024, "metaecc", 1),  # ends just before it
        (4096, 4096, 1030, "nobackup-super", 1),
        (4096, 262_144, 16_400, "metaecc", 2),
        (2048, 65_536, 1030, "metaecc", 2),
        (1024, 4096, 4100, "nometaecc", 2),  # more groups than chains
        (512, 4096, 400, "nometaecc", 1),
    ],
)
def test_group_descriptor_matches_the_one_from_mkfs(block, cluster, megabytes, features, used, tmp_path):  # noqa: PLR0917
    path = tmp_path / "image"
    path.touch()
    os.truncate(path, megabytes << 20)
    options = f"-q -F -M local -N 1 -J size=8M -b {block} -C {cluster} --fs-features={features}"
    subprocess.run(["mkfs.ocfs2", *options.split(), path], check=True, stdin=subprocess.DEVNULL, capture_output=True)
    with path.open("rb") as image:
        geometry = read_geometry(read_superblock(path), lambda number: os.pread(image.fileno(), block, number * block))
        total = (megabytes << 20) // cluster
        clusters = total % geometry.clusters_per_group
        group = new_group(geometry, total - clusters, clusters)
        expected = bytearray(os.pread(image.fileno(), block, group.block * block))
    expected[NEXT_GROUP] = bytes(8)  # the kernel links a new group
    assert group.descriptor == expected
    assert (group.clusters, group.free) == (clusters, clusters - used)
