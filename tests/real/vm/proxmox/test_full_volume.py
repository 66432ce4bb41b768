"""A container on a volume that thin images have filled: what status says, and what becomes of a copy."""

import json
import shlex

import pytest

from tests.real.vm.images.setup import set_up_volume
from tests.real.vm.lab import uml
from tests.real.vm.lab.stock import Rig
from tests.support.proxmox import PERL
from tests.support.stock_guests import typed

pytestmark = pytest.mark.slow
CONTAINER = """modprobe loop; truncate -s 600M /srv/vm/ct.raw; mkfs.ext4 -q -O mmp /srv/vm/ct.raw
    mount --mkdir -o loop /srv/vm/ct.raw {0}"""
FILL = "for s in 256M 16M 1M 64k; do n=0; while fallocate -l $s /srv/vm/other-$s-$((n += 1)); do :; done; done"


def volume(boot, suite=uml.FASTEST):
    cluster = boot(Rig(nodes=1, volumes=0, blank=1, megabytes=600, suite=suite))
    set_up_volume(cluster, 1, cluster.disks[0].device, "/srv/vm", "--format")
    return cluster


def codes(cluster):
    return [it["code"] for it in json.loads(cluster.run(1, "ours ocfs2_ctl status --json").out)["findings"]]


@pytest.mark.parametrize("suite", [uml.FASTEST, "bookworm"])
def test_status_asks_for_room_and_then_for_the_containers_restart(boot, suite):
    cluster = volume(boot, suite)
    cluster.check_kernel_log = lambda: None  # ext4 warns of the failed writes
    typed(cluster, 1, CONTAINER.format("/run/ct"))
    assert codes(cluster) == []
    cluster.run(1, FILL, 120)
    cluster.until("the volume is full", lambda: "volume_full" in codes(cluster))
    write = "for n in $(seq 20); do dd if=/bin/dash of=/run/ct/$n conv=fsync; done; touch /run/ct/more"
    cluster.until("the container is read-only", lambda: "Read-only" in cluster.run(1, write, 120).out, 300)
    print(typed(cluster, 1, "ours ocfs2_ctl status", fails=True))
    assert codes(cluster) == ["volume_full", "image_read_only"]
    assert "full" not in cluster.run(1, "ours ocfs2_ctl ok-to-stop").out

    undo = typed(cluster, 1, "ours ocfs2_ctl waive volume_full /srv/vm").partition("to undo that: ")[2]
    assert codes(cluster) == ["image_read_only"]
    typed(cluster, 1, undo)
    assert "volume_full" in codes(cluster)
    typed(cluster, 1, "rm /srv/vm/other-*; sync -f /srv/vm")
    cluster.until("there is room", lambda: codes(cluster) == ["image_read_only"])
    typed(cluster, 1, "umount /run/ct; mount -o loop /srv/vm/ct.raw /run/ct; touch /run/ct/later")
    assert codes(cluster) == []


def test_a_containers_copy_fails_if_the_volume_had_no_room_for_it(boot):
    cluster = volume(boot)
    cluster.check_kernel_log = lambda: None
    typed(cluster, 1, f"mkdir /run/pve; touch /run/pve/frozen; {CONTAINER.format('/run/pve/lxc/copy')}")
    typed(cluster, 1, "cp /proc/mounts /run/pve/mounts")

    def error_of_the_task():
        typed(cluster, 1, "dd if=/dev/urandom of=$(mktemp -p /run/pve/lxc/copy) bs=1M count=4")
        settings = json.dumps({"copiers": ["9"], "calls": ["allocate", "rsync", "attach"]})
        command = shlex.join((*PERL, "/run/pve", "/run/none", "/srv/vm", "17", "task", "copy"))
        return json.loads(typed(cluster, 1, f"ANSWER_SECONDS=60 SETTINGS='{settings}' {command}").splitlines()[-1])[0]

    assert error_of_the_task() == ""
    cluster.run(1, FILL, 120)
    assert "the volume or its array may be full" in error_of_the_task()
    typed(cluster, 1, "umount /run/pve/lxc/copy; sync /srv/vm/ct.raw")  # neither of these would have told
