"""With the plugin's cache mode, a guest's commit does not write what its neighbour has left unflushed."""

import pytest

from tests.real.vm.images.setup import set_up_volume
from tests.real.vm.lab import safe_writes, uml
from tests.real.vm.lab.stock import Rig
from tests.support.proxmox import IMAGE, Host

pytestmark = pytest.mark.slow
NEIGHBOUR_MEGABYTES = 8
COMMIT = f"""set -e; cd /srv/vm; stat=/sys/dev/block/$(mountpoint -d .)/stat
    for image in own other; do qemu-img create -q -f qcow2 $image 64M; done
    qemu-io -c 'write 0 64k' own >/dev/null; sync
    stdbuf -oL qemu-io -t $mode -c 'write 0 {NEIGHBOUR_MEGABYTES}M' -c 'sleep 600000' other >/run/other 2>&1 &
    until grep -q wrote /run/other; do sleep 0.1; done
    cat $stat; qemu-io -t $mode -c 'write 0 4k' -c flush own >/dev/null; cat $stat
    kill $!; wait; rm own other /run/other"""
WRITES, SECTORS = 4, 6
"""Fields of a disk's file stat."""


def test_a_commit_makes_few_requests_beside_a_large_writer(boot, tmp_path):
    cluster = boot(Rig(nodes=1, volumes=0, blank=1, megabytes=1024, suite=uml.FASTEST))
    set_up_volume(cluster, 1, cluster.disks[0].device, "/srv/vm", "--format")
    safe_writes.load(cluster, 1)
    host = Host(tmp_path)
    for name, file in (("working", "parameters/working"), ("version", "version")):
        (tmp_path / name).write_text(cluster.run(1, f"cat /sys/module/{safe_writes.NAME}/{file}").check())

    def commit(**storage):
        """Return the number of the disk's writes during one commit, and their KiB."""
        [option, _] = host.call("cache_mode", qemu_server="9", disk={"file": f"vm:{IMAGE}"}, storage=storage)
        settings = f"mode={option.removeprefix('cache=')}"
        lines = cluster.run(1, f"{settings}; {COMMIT}", 300).check().splitlines()
        before, after = (list(map(int, line.split())) for line in lines[:2])
        return after[WRITES] - before[WRITES], (after[SECTORS] - before[SECTORS]) // 2

    (writes, size), (cached_writes, cached_size) = commit(), commit(**{"ocfs2-writeback": 1})
    print(f"By default {writes} writes of {size} KiB; with writeback {cached_writes} of {cached_size} KiB")
    assert writes <= 8
    assert size <= 64
    assert cached_size > 4 * 64, "the count does not show the fault"  # the kernel has written a part by itself
