"""What `setup volume` does for disk images, on a real kernel. The first test is the scene for CI."""

import re
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from tests.real.vm.images.image import Image, Qemu
from tests.real.vm.images.setup import set_up_volume
from tests.real.vm.lab import cache, uml
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import NEWEST, Rig, stock
from tests.support.stock_guests import typed

pytestmark = pytest.mark.slow
HERE = Path(__file__).parent
DIRECT = Qemu("none", "native")
FLUSHES = """flushes() { read -a field < <(cat /sys/block/*da/stat); echo ${field[15]}; }; before=$(flushes)
for i in {1..10}; do dd if=/bin/dash of=/srv/vm/$i conv=fsync status=none; done; echo $(($(flushes) - before))"""


def append_dio(path):
    return f"{cache.program(HERE / 'append_dio.c', '-pthread')} {path}"


@contextmanager
def volume(nodes, megabytes=600, rig=Rig, suite=uml.STABLE):
    """A cluster with /srv/vm, and what the setup has said on its first node."""
    with stock(rig(nodes=nodes, volumes=0, blank=1, megabytes=megabytes, suite=suite)) as cluster:
        said = set_up_volume(cluster, 1, "/dev/vda", "/srv/vm", "--format")
        for node in cluster.on[1:]:
            set_up_volume(cluster, node, "/dev/vda", "/srv/vm")
        yield cluster, said


@pytest.mark.long
def test_a_new_volume_keeps_a_growing_image_even_with_direct_writes_and_flushes_its_disk():
    with volume(1) as (cluster, said):
        assert "images.md" in said
        image = Image.new("/srv/vm/image", "qcow2", 128, DIRECT)
        image.write(cluster.guests[1], 1500)
        assert image.damage(cluster.guests[1]) == []
        assert image.flushed > 1200
        typed(cluster, 1, append_dio("/srv/vm/grown"))
        assert int(typed(cluster, 1, FLUSHES)) >= 10

        limit = "cat /sys/block/*da/bdi/strict_limit"
        cluster.until("dirty data is limited", lambda: int(cluster.run(1, limit).out))
        typed(cluster, 1, "(cd /srv/vm; head -c 1M /dev/urandom >a; cat a a >b); umount /srv/vm")
        cluster.until("the limit is removed", lambda: not int(cluster.run(1, limit).out))
        cluster.fsck()


@pytest.mark.apart
def test_check_notes_an_image_on_gfs2_and_a_kernel_without_the_dirty_limit():
    with stock(Rig(1, 0, 2, 600, kind="uml", suite="bookworm", packages=("gfs2-utils",))) as cluster:
        assert "no strict_limit" in set_up_volume(cluster, 1, "/dev/vda", "/srv/vm", "--format")
        assert "disk images are" not in set_up_volume(cluster, 1, "/dev/vdb", "/srv/g", "--format", "--type", "gfs2")
        typed(cluster, 1, "truncate -s 1M /srv/g/disk; qemu-nbd --fork -f raw -k /run/nbd /srv/g/disk &>/dev/null")
        assert "/srv/g/disk: disk images are written on GFS2" in cluster.run(1, "ours ocfs2_ctl check").out


@pytest.mark.apart
def test_flushed_writes_into_holes_outlive_their_node_with_the_cache_mode_of_the_manual():
    with volume(2) as (cluster, _):
        typed(cluster, 2, "umount /srv/vm; mount -o barrier=1,commit=600 /dev/vda /srv/vm")  # for a slow host
        safe, direct = (Image.new(f"/srv/vm/{it.cache}", "raw", 32, it) for it in (Qemu(), DIRECT))
        safe.write(cluster.guests[2], 100)
        direct.create(cluster.guests[2])
        typed(cluster, 2, f"dd if=/bin/dash of={direct.path} bs=64k count=1 seek=9 oflag=direct conv=notrunc,fsync")
        cluster.power_off(2)
        cluster.replayed(2)
        assert safe.damage(cluster.guests[1]) == []
        typed(cluster, 1, f"cmp -n 64k /bin/dash {direct.path} 0 576k", fails=True)  # so the warnings are still due


@pytest.mark.apart
def test_gfs2_has_neither_fault_of_direct_writes():
    with stock(Rig(2, 0, 1, 600, suite="", packages=("gfs2-utils",))) as cluster:
        set_up_volume(cluster, 1, "/dev/vda", "/srv/vm", "--format", "--type", "gfs2")
        set_up_volume(cluster, 2, "/dev/vda", "/srv/vm")
        typed(cluster, 2, f"{append_dio('/srv/vm/grown')}; truncate -s 32M /srv/vm/image; sync")
        typed(cluster, 2, "dd if=/bin/dash of=/srv/vm/image bs=64k count=1 seek=9 oflag=direct conv=notrunc,fsync")
        cluster.power_off(2)
        typed(cluster, 1, "cmp -n 64k /bin/dash /srv/vm/image 0 576k")


@pytest.mark.apart
def test_check_names_direct_writers_and_missing_barriers_while_the_volume_is_frozen():
    with volume(2) as (cluster, _):
        typed(cluster, 1, "umount /srv/vm; mount /dev/vda /srv/vm; truncate -s 1M /srv/vm/{open,hidden,cached}")
        for name, cache_mode, where in (
            ("open", "none", ""),
            ("hidden", "none", "unshare -m"),
            ("cached", "writeback", ""),
        ):
            typed(
                cluster,
                1,
                f"{where} qemu-nbd --fork -f raw --cache={cache_mode} -k /run/{name} /srv/vm/{name} &>/dev/null",
            )
        typed(cluster, 2, "touch /srv/vm/*")  # a stat on n1 now needs a lock that n2 holds
        cluster.fences.clear()
        cluster.power_off(2)
        cluster.until("it is frozen", lambda: "FROZEN" in cluster.run(1, "ours ocfs2_ctl status").out)
        stat = cluster.begin(1, "stat /srv/vm/open", "stat")
        said = cluster.run(1, "ours ocfs2_ctl check").out
        assert not stat.read_text()
        assert sorted(re.findall(r"(?m)^note .*qemu-nbd \(pid \d+\) has /srv/vm/(\w+) open", said)) == [
            "hidden",
            "open",
        ]
        assert re.search(r"(?m)^note .*/srv/vm: OCFS2 has no barriers", said), said
        cluster.fences.set()
        cluster.until("the stat returns", stat.read_text)


@pytest.mark.apart
@pytest.mark.parametrize("suite", ["bookworm", uml.STABLE, uml.FASTEST])
def test_the_reproducers_show_both_faults_and_their_controls_do_not(suite):
    with stock(Rig(1, 0, 1, kind="uml", suite=suite, control="nobody")) as cluster:
        for layout, loses in (("128K", True), ("64K", True), ("4K", False), ("128K --fs-features=noappend-dio", False)):
            typed(cluster, 1, "dd if=/dev/zero of=/dev/vda bs=1M count=1 status=none")
            typed(cluster, 1, f"mkfs.ocfs2 -F -q -M local -b 4096 -C {layout} /dev/vda; mount /dev/vda /mnt/0")
            assert "lost: " in typed(cluster, 1, append_dio("/mnt/0/a"), fails=loses)
            typed(cluster, 1, f"{append_dio('/mnt/0/b')} quiet; umount /mnt/0")
        assert cluster.run(1, f"modprobe loop; sh {HERE}/direct_fsync.sh").code == 1
        typed(cluster, 1, f"sh {HERE}/direct_fsync.sh buffered")


@pytest.mark.apart
def test_a_direct_write_of_32_mib_over_alternating_extents_has_enough_journal_credits():
    """This kernel lacks the repair for "wants too many credits". Each cluster is an extent of its own."""
    with volume(1, 2100, partial(emulated, "no User-Mode Linux has this version"), f"{NEWEST}/6.17.13") as (cluster, _):
        writes = " ".join(f"-c 'write -q {at}k 64k'" for at in range(0, 32 << 10, 128))
        typed(cluster, 1, f"fallocate -l 32M /srv/vm/image; qemu-io -t none -f raw {writes} /srv/vm/image; sync")
        typed(cluster, 1, "dd if=/dev/zero of=/srv/vm/image bs=32M count=1 oflag=direct conv=notrunc,fsync")
