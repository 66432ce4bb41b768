"""On a healthy GFS2, writeback never uses blocks that have been freed meanwhile."""

from pathlib import Path

import pytest

from tests.real.vm.lab import cache, safe_writes, uml
from tests.real.vm.lab.stock import Rig, stock

pytestmark = pytest.mark.apart
FILES = 30
MOUNT = """set -e; mkfs.gfs2 -qO -p lock_nolock -J 8 /dev/vda; mount --mkdir -t gfs2 /dev/vda /srv/web
    cd /sys/block/ubda/queue; echo 4 >nr_requests; echo 8 >max_sectors_kb"""
"""The disk's queue is often full, as on a busy node."""


def test_a_file_has_what_was_fsynced_although_its_blocks_were_replaced_during_writeback():
    """Only the newest User-Mode Linux has preemption."""
    program = cache.program(Path(__file__).with_name("gfs2_rewrite.c"), "-pthread")
    with stock(Rig(1, 0, 1, 200, suite=uml.FASTEST, control="nobody", packages=("gfs2-utils",))) as cluster:

        def wrong_blocks(how, files):
            return int(cluster.run(1, f"cd /srv/web; {program} {how} {files}", 600).check())

        cluster.run(1, MOUNT).check()
        assert wrong_blocks("upload", 10 * FILES), "the kernel may have been repaired"
        cluster.run(1, "umount /srv/web").check()
        safe_writes.load(cluster, 1)
        cluster.run(1, MOUNT).check()
        assert [wrong_blocks(how, FILES) for how in ("discard", "upload")] == [0, 0]
        cluster.run(1, "umount /srv/web").check()
