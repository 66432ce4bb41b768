"""A fault of the kernel: with barriers, GFS2's commit record overtakes its transaction even on one iSCSI connection.

The record is small, and travels with its command. Most of a large write is sent only when the target asks for it.
The disk here reports no write cache, so no flush delays the record.
"""

import mmap

import pytest

from libo2cb.ctl.check import barriers
from tests.real.vm.lab.gfs2_journal import LOG_HEADER, log_headers
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.lab.uml import FASTEST
from tests.real.vm.scsi.lab import Storage
from tests.support.waiting import until

pytestmark = pytest.mark.apart

FILES = 500
SLOW_LINK = "tc qdisc add dev eth1 root tbf rate 10mbit burst 32k limit 4m"
"""It keeps the order of the packets, and leaves the test time to cut the power. A much slower one times out."""


def has_newer_header(disk, previous):
    """The search can return an old header that a block of the transaction has replaced meanwhile."""
    newest = log_headers(disk)[-1]
    return newest != previous and disk[newest : newest + len(LOG_HEADER)] == LOG_HEADER


@pytest.mark.parametrize(("option", "has_gap"), [("rw", True), (barriers.TURN_OFF, False)])
def test_a_node_loses_power_as_soon_as_its_commit_record_is_on_the_disk(option, has_gap):
    packages = ("gfs2-utils",)
    rig = Rig(
        1, volumes=0, blank=1, megabytes=64, suite=FASTEST, control="nobody", packages=packages, storage=Storage()
    )
    with stock(rig) as cluster:
        (disk,) = cluster.disks
        cluster.guests[1].run(f"""
            set -e; echo temporary write through | tee /sys/class/scsi_disk/*/cache_type
            mkfs.gfs2 -O -q -K -p lock_nolock -J 16 {disk.device}
            mount -t gfs2 -o noatime,commit=3600,{option} {disk.device} /mnt/0
            touch /mnt/0/{{1..{FILES}}}; {SLOW_LINK}
        """).check()
        with disk.image.open("rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as live:
            before = log_headers(live)
            cluster.begin(1, f"sync /mnt/0/{FILES}", "commit")
            until("the commit record arrives", lambda: has_newer_header(live, before[-1]), step=0.01)
            cluster.power_off(1)
        cluster.boot(1)  # the new login ends all commands of the old one
        after = log_headers(disk.image.read_bytes())
        assert after[-1] != before[-1]
        # mkfs has filled the journal with headers, and each block of the transaction replaces one.
        arrived = len(before) - len(after)
        assert (arrived < FILES) == has_gap
        if not has_gap:
            files = cluster.run(1, f"mount -t gfs2 {disk.device} /mnt/0 && ls /mnt/0 && umount /mnt/0").check()
            assert len(files.split()) == FILES
            cluster.run(1, f"fsck.gfs2 -n {disk.device}").check()
