"""The finding writes_refused, and paused guests, on a thin pool that runs full."""

import json
from contextlib import contextmanager

import pytest

from tests.real.vm.images.image import Image, Qemu
from tests.real.vm.images.setup import set_up_volume
from tests.real.vm.images.vm import Vm
from tests.real.vm.lab import safe_writes, uml
from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.lab.stock import Rig, stock
from tests.support.stock_guests import typed

pytestmark = pytest.mark.slow
POOL = "--table '0 {} thin-pool /dev/vdb /dev/vda 128 0 1 error_if_no_space'"
CREATE = f"""modprobe -a dm_thin_pool loop; export DM_DISABLE_UDEV=1; dmsetup create pool {POOL.format(256 << 11)}
for n in 0 1; do
    dmsetup message pool 0 "create_thin $n"; dmsetup create lun$n --table "0 1400000 thin /dev/mapper/pool $n"
done
dd if=/dev/zero of=/dev/mapper/lun0 bs=64k count=1 conv=fsync"""
"""A full pool fails even a flush while the first block is unallocated, and OCFS2 then aborts its journal."""
FILL = "! dd if=/dev/zero of=/dev/mapper/lun1 bs=1M oflag=direct"
EXTEND = f"dmsetup load pool {POOL.format(512 << 11)}; dmsetup --noudevsync resume pool"


@contextmanager
def thin_volume(*, remote):
    """Behind a loop device the pool is as hidden as an array's, and the block layer logs what it does for a LUN."""
    with stock(Rig(1, 0, 2, 1024, kind="uml", suite=uml.FASTEST, packages=("dmsetup",))) as cluster:
        typed(cluster, 1, CREATE + ("; losetup -o 1M --direct-io=on /dev/loop0 /dev/mapper/lun0" if remote else ""))
        set_up_volume(cluster, 1, "/dev/loop0" if remote else "/dev/mapper/lun0", "/srv/vm", "--format")
        yield cluster


def findings(cluster):
    report = json.loads(cluster.run(1, "ours ocfs2_ctl status --json").out)["ocfs2"]
    return [it for it in report["kernel_problems"] if it["kind"] == "writes_refused"]


@pytest.mark.long
def test_status_asks_for_the_operator_until_the_finding_is_waived():
    with thin_volume(remote=True) as cluster:
        typed(cluster, 1, f"fallocate -l 8M /srv/vm/image; sync; {FILL}")
        assert not findings(cluster)
        typed(cluster, 1, "dd if=/bin/dash of=/srv/vm/image bs=1M seek=4 conv=notrunc,fsync", fails=True)
        typed(cluster, 1, EXTEND)
        cluster.until("it is found", lambda: findings(cluster))
        cluster.stop(1, OCFS2)
        cluster.start(1, OCFS2)
        [found] = cluster.until("the next daemon has it", lambda: findings(cluster))
        assert found["needs_operator"]
        assert "do not resume" in typed(cluster, 1, "ours ocfs2_ctl status", fails=True)
        typed(cluster, 1, f"ours {found['do'].rpartition(': ')[2]}")
        cluster.until("status is OK", lambda: cluster.run(1, "ours ocfs2_ctl status").code == 0)


def paused_guest(cluster, image):
    """A guest whose write the pool has refused. The pool has space again."""
    image.create(cluster.guests[1])
    machine = Vm(cluster, 1, image)
    machine.await_flushes(2)
    machine._ask("stop")
    typed(cluster, 1, FILL)
    machine._ask("cont")
    cluster.until("the guest is paused", lambda: is_paused(machine))
    cluster.until("it is found", lambda: findings(cluster))
    typed(cluster, 1, EXTEND)
    return machine


def is_paused(machine):
    return machine._ask("query-status")["status"] == "io-error"


def assert_that_a_stop_loses_nothing(cluster, machine, image):
    machine.quit()
    image.add_ledger(machine.ledger)
    typed(cluster, 1, "sync; echo 1 >/proc/sys/vm/drop_caches")  # refused pages can still be there, marked clean
    assert image.damage(cluster.guests[1]) == []
    assert image.flushed


@pytest.mark.apart
@pytest.mark.parametrize("remote", [False, True])
def test_a_paused_guest_that_is_stopped_has_all_its_flushed_writes(remote):
    with thin_volume(remote=remote) as cluster:
        image = Image.new("/srv/vm/disk", "qcow2", 256, Qemu(suite="trixie"))
        assert_that_a_stop_loses_nothing(cluster, paused_guest(cluster, image), image)


@pytest.mark.apart
def test_with_the_module_a_resumed_guest_is_paused_again_and_loses_nothing():
    with thin_volume(remote=False) as cluster:
        safe_writes.load(cluster, 1)
        image = Image.new("/srv/vm/disk", "qcow2", 256, Qemu("writeback", "io_uring", "trixie"))
        machine = paused_guest(cluster, image)
        machine._ask("cont")
        cluster.until("the guest is paused again", lambda: is_paused(machine))
        assert_that_a_stop_loses_nothing(cluster, machine, image)
