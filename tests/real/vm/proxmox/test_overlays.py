"""Overlays, as the volume chains of Proxmox VE make them, through a node's power loss and their merge."""

import pytest

from tests.real.vm.images.image import AS_GUESTS_DO, template, whole_lines
from tests.real.vm.images.setup import set_up_volume
from tests.real.vm.lab import safe_writes, uml
from tests.real.vm.lab.stock import Rig

pytestmark = pytest.mark.slow
LIKE_PROXMOX = "-o extended_l2=on,cluster_size=128k"


def test_an_overlay_loses_no_flushed_write_and_leaves_its_snapshot_alone(boot):
    cluster = boot(Rig(nodes=2, volumes=0, blank=1, megabytes=1024, suite=uml.FASTEST))
    set_up_volume(cluster, 1, cluster.disks[0].device, "/srv/vm", "--format")
    set_up_volume(cluster, 2, cluster.disks[0].device, "/srv/vm")
    safe_writes.load(cluster, 1, 2)
    survivor, victim = cluster.guests[1], cluster.guests[2]
    chains = []
    for qemu in AS_GUESTS_DO:
        snapshot = template(victim, f"/srv/vm/snap-{qemu.cache}", 32, qemu)
        overlay = snapshot._copy(f"/srv/vm/{qemu.cache}")
        overlay._after(f"create -q -f qcow2 {LIKE_PROXMOX} -F qcow2 -b {snapshot.path} {overlay.path}")
        overlay.begin(victim)
        chains.append((snapshot, overlay))
    cluster.until("both write", lambda: all(len(whole_lines(overlay.ledger)) > 400 for _, overlay in chains), 300)
    cluster.power_off(2)
    cluster.replayed(2)

    for snapshot, overlay in chains:
        assert overlay.damage(survivor) + snapshot.damage(survivor) == []
        assert overlay.flushed
        print(f"{overlay.path} has all its {overlay.flushed} flushed writes")
        merge = f"{overlay.qemu.program('qemu-img')} commit -q {overlay.path} && mv {snapshot.path} {overlay.path}"
        cluster.run(1, merge, 300).check()
        assert overlay.damage(survivor) == []
