"""After an fsync or a sync, GFS2 leaves nothing to background writeback, and neither may its module.

If the disk refused such a write, GFS2 would withdraw, and its unmount would crash: kernel_faults/test_gfs2_unmount.py.
"""

import pytest

from tests.real.vm.lab import safe_writes
from tests.real.vm.lab.stock import stock
from tests.support.switchable_gfs2 import MOUNT, RIG, VOLUME

pytestmark = pytest.mark.apart

OVERWRITE = "dd if=/bin/dash of=file bs=4k count=1 status=none conv=notrunc"
CHANGES = {
    "fsync": f"{OVERWRITE},fsync",
    "fsync of a folder": "chmod 700 folder; sync folder",
    "sync": f"{OVERWRITE}; sync --file-system .",
}
AWAIT_WRITEBACK = """exec 7>/dev/vdb
    for _ in $(seq 10); do
        before=$(grep nr_written /proc/vmstat); echo >&7
        while grep -qx "$before" /proc/vmstat; do sleep 0.05; done
    done"""
"""Background writeback has had ten turns once it has written a page of another disk as often."""


@pytest.mark.parametrize("with_module", [False, True], ids=["without", "with"])
@pytest.mark.parametrize("change", CHANGES)
def test_a_synced_volume_outlasts_a_short_outage(change, with_module):
    with stock(RIG) as cluster:
        cluster.run(1, "modprobe gfs2").check()
        if with_module:
            safe_writes.load(cluster, 1)
        script = f"""{VOLUME}
            cd /mnt/0; mkdir folder; {OVERWRITE}; cd /; umount /mnt/0; {MOUNT}
            cd /mnt/0; {CHANGES[change]}
            switch error; writeback 1; {AWAIT_WRITEBACK}; writeback 0; switch linear /dev/vda 0
            dmesg"""
        assert "lost async page write" not in cluster.run(1, script).check()
        cluster.run(1, "touch /mnt/0/new && sync /mnt/0/new && umount /mnt/0").check()
