"""A fault of the kernel: GFS2 replays half of a transaction that has changed a file during its fsync.

gfs2_ail_flush revokes the journal's copies of the file's metadata, and then flushes the journal. A write in between
puts new copies of those blocks into the same commit, ahead of the revokes. The replay skips them, but not the bitmap.

No cluster takes part. A copy of a paused guest's disk is what a power loss would leave, so one guest gives many trials.
"""

import mmap
import random
import struct
import time
from pathlib import Path

import pytest

from libo2cb.ctl.check.barriers import TURN_OFF
from tests.failures.volumes import Volume
from tests.real.vm.lab import cache
from tests.real.vm.lab.gfs2_journal import BLOCK, DESCRIPTOR, log_headers
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.lab.uml import FASTEST, STABLE

pytestmark = pytest.mark.apart

METADATA, REVOKES = 300, 301
TRIALS = 20_000
ORIGINAL = Volume("gfs2", "/dev/vda", "/mnt/0", ("noatime", TURN_OFF))
"""With barriers a copy can have a gap in its journal. That is another fault, which test_gfs2_fsync.py shows."""
COPY = Volume("gfs2", "/dev/vdb", "/mnt/1")
MOUNT_COPY = f"set -e; blockdev --flushbufs {COPY.device}; {COPY.mount}"
REPLAY_COPY = f"{MOUNT_COPY} --read-only; umount {COPY.point}"
"""Before Linux 7.2 a writable mount can outrun its own replay, and withdraw. test_gfs2_replay.py shows that."""
COUNT_X_IN_OLD_FILES = f"{MOUNT_COPY}; cat /mnt/1/old? | tr -cd x | wc -c; umount /mnt/1"
FREE_BUT_USED = "was 'free', should be data"


def revokes_its_own_blocks(disk):
    """Whether the newest commit does. One that wraps around the journal's end is passed over."""
    previous, newest = log_headers(disk)[-2:]
    listed = {METADATA: set(), REVOKES: set()}
    for at in range(previous, newest, BLOCK):
        if disk[at : at + 8] == DESCRIPTOR:
            kind, _, count = struct.unpack_from(">III", disk, at + 24)
            listed[kind].update(struct.unpack_from(f">{count}Q", disk, at + 72))
    return bool(listed[METADATA] & listed[REVOKES])


def power_losses(guest, image, copy):
    """Each time this yields, `copy` has the disk of a moment after such a commit."""
    chance = random.Random(0)  # noqa: S311 (no secret)
    with image.open("rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as disk:
        for _ in range(TRIALS):
            time.sleep(chance.uniform(0, 0.02))
            if not revokes_its_own_blocks(disk):
                continue
            guest.machine.pause()
            content = disk[:]
            is_still = content == disk[:]  # a write may have been under way
            guest.machine.resume()
            if is_still and revokes_its_own_blocks(content):
                with copy.open("r+b") as target:
                    target.write(content)
                yield


@pytest.mark.parametrize("suite", [STABLE, FASTEST])
def test_a_power_loss_after_a_discard_gives_one_block_to_two_files(suite):
    rig = Rig(nodes=1, volumes=0, blank=2, megabytes=40, kind="uml", suite=suite, packages=("gfs2-utils",))
    writers = cache.program(Path(__file__).with_name("gfs2_revoke.c"))
    with stock(rig) as cluster:
        guest = cluster.guests[1]
        guest.run(f"""
            set -e; mkfs.gfs2 -O -q -K -p lock_nolock -J 8 /dev/vda; {ORIGINAL.mount}
            {writers} /mnt/0 >/out/writers 2>&1 </dev/null
        """).check()
        for _ in power_losses(guest, *(disk.image for disk in cluster.disks)):
            guest.run(REPLAY_COPY).check()
            if FREE_BUT_USED not in guest.run(COPY.fsck).out:
                continue
            guest.run(f"pkill -STOP -f '^{writers}'").check()
            assert int(guest.run(COUNT_X_IN_OLD_FILES).check()) == 0
            # Small writes, because a large one fails while some blocks are still free.
            guest.run(f"{MOUNT_COPY}; tr '\\0' x </dev/zero | dd of=/mnt/1/new bs=4k || sync; umount /mnt/1").check()
            if int(guest.run(COUNT_X_IN_OLD_FILES).check()) >= BLOCK:
                break
            # The new file need not use that block for its data.
            guest.run(f"pkill -CONT -f '^{writers}'").check()
        else:
            pytest.fail(f"no old file showed data of the new one in {TRIALS} trials; the kernel may have been repaired")
