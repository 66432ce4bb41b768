"""A fault of Linux 6.12: the unmount of a GFS2 volume hangs or crashes after a refused write has made it withdraw.

Neither a cluster nor our module takes part.
"""

import pytest

from tests.real.vm.lab.guest import GuestDied
from tests.real.vm.lab.stock import stock
from tests.support.switchable_gfs2 import RIG, VOLUME

pytestmark = pytest.mark.apart

OUTAGE = """switch error; writeback 1
    until dmesg | grep -q 'lost async page write'; do sleep 0.1; done
    switch linear /dev/vda 0"""
"""The disk fails while committed blocks are written in place."""
NOTICE = "sync --file-system /mnt/0 || true; dmesg | grep withdraw"
UNMOUNT = """umount /mnt/0 &>/dev/null &
    while sleep 0.5; kill -0 $!; do
        grep -qs io_schedule /proc/[0-9]*/stack && grep -Eqx ' *0 +0' /sys/block/dm-0/inflight && echo waits && break
    done"""
"""It hangs if some thread waits for a block while the disk has no request."""


def test_the_unmount_hangs_if_the_next_commit_has_blocks():
    script = f"""{VOLUME}; echo text >/mnt/0/file; echo text >/mnt/0/other; sync /mnt/0/other
        {OUTAGE}; touch /mnt/0/new; {NOTICE}"""
    with stock(RIG) as cluster:
        cluster.run(1, script).check()
        said = cluster.run(1, UNMOUNT).out
        cluster.power_off_unchecked(1)
    assert "waits" in said, "the kernel may have been repaired"


def test_the_unmount_crashes_if_the_next_commit_has_only_revokes():
    """So does generic/484 of xfstests, if background writeback happens to run while its disk fails."""
    script = f"""{VOLUME}; dd if=/bin/dash of=/mnt/0/file bs=4k count=1 conv=fsync
        {OUTAGE}; {NOTICE}"""
    with stock(RIG) as cluster:
        cluster.run(1, script).check()
        with pytest.raises(GuestDied):
            cluster.run(1, "umount /mnt/0")
        console = cluster.guests[1].machine.serial.read_text(errors="replace")
        cluster.power_off_unchecked(1)
    assert "gfs2_jindex_free" in console
