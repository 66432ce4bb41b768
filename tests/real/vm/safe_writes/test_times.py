"""A direct overwrite changes the file's time of modification on the disk, by which a backup finds it."""

import shlex

import pytest

from tests.real.vm.images.failover import Failover, entries
from tests.real.vm.lab import safe_writes, uml
from tests.real.vm.lab.gfs2 import mkfs_gfs2
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.safe_writes import scenes

pytestmark = pytest.mark.apart
KERNELS = ["bookworm", uml.STABLE, uml.FASTEST]
both_filesystems = pytest.mark.parametrize("volume", ["images", "gfs2"])
LONGEST_LAG = 60
DATABASE = """import mmap, os, signal, sys, time
files = [os.open(path, os.O_RDWR | os.O_DIRECT) for path in sys.argv[1:]]
for _ in range(20):
    time.sleep(0.1)
    for file in files:
        os.pwrite(file, mmap.mmap(-1, 4096), 0)
        os.fdatasync(file)
print("WROTE", time.time(), flush=True)
signal.pause()"""


@both_filesystems
@pytest.mark.parametrize("suite", KERNELS)
def test_the_time_is_stored_and_no_flush_commits_it(suite, volume):
    expected = {("closed", how): True for how in ("direct", "aio-direct", "io_uring-direct", "fcntl")}
    expected |= {("other_change", how): True for how in ("direct", "buffered", "mmap")}
    expected |= {("chosen",): True, ("read",): True, ("flush_beside_a_large_writer",): 1}
    if volume == "gfs2" and suite != "bookworm":  # OCFS2 cannot be frozen; see kernel_faults/test_gfs2_thaw.py too
        expected["frozen",] = True
    assert scenes.play("times", suite, volume, list(expected)) == expected


@both_filesystems
def test_without_the_module_it_is_not(volume):
    scene = ("closed", "direct")
    assert scenes.play("times", uml.FASTEST, volume, [scene], with_module=False) == {scene: False}


def test_a_backup_on_another_node_sees_the_last_write_to_a_file_that_stays_open():
    """The other node has nothing in its cache, so it reads the time from the disk."""
    files = "/mnt/0/table /mnt/gfs2/table"
    with stock(Rig(blank=1, suite=uml.FASTEST, packages=("gfs2-utils",)), Failover) as cluster:
        cluster.shell(f"{mkfs_gfs2('times', journals=2)} -K -r 32 /dev/vdb")
        cluster.mount_all()
        for node in (1, 2):
            cluster.run(node, "modprobe gfs2 && mount --mkdir -t gfs2 /dev/vdb /mnt/gfs2").check()
        safe_writes.load(cluster, 1, 2)
        cluster.shell(f"head -c 1M /dev/zero | tee {files} >/dev/null; touch -d @1000 {files}; sync")
        output = cluster.begin(1, f"python3 -ISc {shlex.quote(DATABASE)} {files}", "database")
        cluster.await_lines(output, "WROTE")
        [last_write] = map(float, entries(output, "WROTE"))

        def times():
            said = cluster.run(2, f"sleep 1; echo 3 >/proc/sys/vm/drop_caches; stat -c %.3Y {files}").check()
            return [float(it) for it in said.split()]

        cluster.until("both times are later than the last write", lambda: min(times()) > last_write, 5 * LONGEST_LAG)
        assert max(times()) < last_write + LONGEST_LAG
        cluster.shell("pkill -f '^python3 -ISc import mmap'; while pgrep -f '^python3 -ISc import mmap'; do :; done")
        for node in (1, 2):
            cluster.wait(node, "umount /mnt/gfs2")
        cluster.umount_all()
