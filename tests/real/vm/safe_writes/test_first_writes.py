"""Direct writes into OCFS2's holes: many are on their way together, and none shows a deleted file."""

import pytest

from tests.real.vm.images.durability import CLUSTER, PUNCH_HOLE
from tests.real.vm.images.volatile_disk import BLOCK
from tests.real.vm.lab import safe_writes, uml
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.safe_writes import scenes as in_guest

pytestmark = [pytest.mark.apart, pytest.mark.parametrize("suite", ["bookworm", uml.STABLE, uml.FASTEST])]
EMPTY = ("hole", "preallocated")


def play(suite, scenes, **more):
    return in_guest.play("first_writes", suite, "images", list(scenes), **more)


def test_they_are_on_their_way_together_and_each_cluster_is_written_once(suite):
    expected = {("together", how, place, 8): 8 for how in ("aio-direct", "io_uring-direct") for place in EMPTY}
    expected["together_as_qcow2", 8] = 8
    expected["together_beyond_the_end", 8] = [8, 0]
    expected["cost",] = [CLUSTER // BLOCK, 0]
    assert play(suite, expected) == expected


def test_nothing_else_disturbs_one_that_is_on_its_way(suite):
    well = {"both are stored": True, "shows a deleted file": False, "is durable at once": True}
    ways = [("aio-direct", "fdatasync"), ("aio-direct", "O_DSYNC"), ("io_uring-direct", "RWF_DSYNC")]
    ways += [("direct", "fsync"), ("buffered", "fdatasync"), ("buffered", "O_DSYNC"), ("mmap", "fsync")]
    expected = {("beside", *way): well for way in ways} | {("extension",): False, ("defragmentation",): True}
    assert play(suite, expected) == expected


def test_fallocate_still_waits_for_a_write_that_it_could_disturb(suite):
    expected = {
        ("reservation", PUNCH_HOLE, CLUSTER, "hole"): True,
        ("reservation", PUNCH_HOLE, CLUSTER, "written"): True,
        ("reservation", 0, 4 * CLUSTER, "hole"): True,  # it has to zero the rest of the last cluster
        ("reservation", 0, 4 * CLUSTER, "written"): False,
    }
    assert play(suite, expected) == expected


def test_a_guest_that_keeps_reading_cannot_hold_up_its_discard(suite):
    expected = {("read_beside_a_discard",): [False, True]}
    assert play(suite, expected) == expected


def test_one_that_fails_leaves_zeroes_and_can_be_repeated(suite):
    well = {"write": "EIO", "repeated": ["ok", "ok"], "shows a deleted file": False, "is stored then": True}
    expected = {("refusal", place, part): well for place in EMPTY for part in ("data", "zeroes")}
    expected["refusal_beyond_the_end",] = [False, True, True]
    # In Linux 6.1, ocfs2_dio_wr_get_block() turns every error into EIO.
    expected |= {("full_volume", clusters): ["EIO" if suite == "bookworm" else "ENOSPC", 0] for clusters in (5, 7)}
    assert play(suite, expected, logs_errors=True) == expected


def test_without_the_module_those_scenes_show_a_deleted_file_or_lose_a_write(suite):
    scenes = [("refusal", "hole", "zeroes"), ("extension",), ("beside", "buffered", "fdatasync")]
    refusal, extension, beside = play(suite, scenes, with_module=False, logs_errors=True).values()
    assert refusal["shows a deleted file"]
    assert extension
    assert not beside["is durable at once"]


def test_blocks_that_are_smaller_than_a_page_show_no_deleted_file(suite):
    """The second file is mapped meanwhile, and so gets most of its zeroes through the page cache."""
    write = "dd if=/bin/dash bs=512 seek=131 count=3 conv=notrunc,fsync status=none"
    while_mapped = "import mmap, os, sys; it = mmap.mmap(os.open('mapped', os.O_RDWR), 0); os.system(sys.argv[1])"
    script = f"""set -e; mkfs.ocfs2 -qF --nodiscard -M local -J size=4M -b 1024 -C {{}} /dev/vda >/dev/null
        mount --mkdir -t ocfs2 /dev/vda /srv/vm; cd /srv/vm; truncate -s 1M plain mapped /run/right
        {write} of=/run/right; {write} of=plain oflag=direct
        python3 -ISc "{while_mapped}" '{write} of=mapped oflag=direct'
        cd /; umount /srv/vm; mount -t ocfs2 /dev/vda /srv/vm
        for name in plain mapped; do cmp -l /run/right /srv/vm/$name | wc -l; done; umount /srv/vm"""
    with stock(Rig(1, 0, 1, 64, suite=suite, control="nobody")) as cluster:

        def wrong_bytes(cluster_size):
            cluster.disks[0].image.write_bytes(b"deleted " * (64 << 17))
            return [int(it) for it in cluster.run(1, script.format(cluster_size), 120).check().split()[-2:]]

        assert all(wrong_bytes("4K")), "the kernel may have been repaired"
        safe_writes.load(cluster, 1)
        assert wrong_bytes("4K") == wrong_bytes("64K") == [0, 0]
