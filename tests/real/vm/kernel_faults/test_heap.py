"""What damages the kernel's heap, and what does not, with our daemons and with dlm_controld.

tunefs.ocfs2 does, on a node that has the volume mounted: fs/dlm copies the mount's 64-byte value blocks to and from the
32-byte buffers of a program's locks. Without slub_debug the kernel panics much later, in an unrelated allocation.
Our daemon therefore refuses the tool there. The tool asks it only with the cluster stack cman, which the setup chooses.
"""

import pytest

from tests.real.vm.lab import heap
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import stock
from tests.support.stock_guests import mount_small

pytestmark = pytest.mark.apart

LOCKING_TOOLS = ("tunefs.ocfs2 -S", "tunefs.ocfs2 -L other", "fsck.ocfs2 -fy")
RED_ZONE = "cc " * 8


@pytest.fixture(scope="module", params=["dlm_controld", "ours"])
def booted(request):
    fields = {"control": request.param, "label": "cman" if request.param == "ours" else "pcmk"}
    try:
        with stock(
            emulated("the heap checks", megabytes=128, slots=2, kernel_options=heap.SLUB_DEBUG, **fields)
        ) as cluster:
            yield cluster
    except Unavailable as why:
        pytest.skip(str(why))


@pytest.fixture
def cluster(booted):
    yield booted
    booted.umount_all()
    assert [heap.take_reports(booted, node) for node in booted.on] == ["", ""]


def test_mounts_and_refused_joins_do_no_damage(cluster):
    cluster.mount_all()
    cluster.run(1, "touch /mnt/0/lock").check()  # if two nodes create it at once, OCFS2 can fail one with EEXIST
    cluster.each(lambda node: cluster.run(node, f"flock /mnt/0/lock cp /bin/sh /mnt/0/{node}").check(), cluster.on)
    cluster.umount(2).check()
    for tool in LOCKING_TOOLS:
        assert cluster.run(2, f"{tool} /dev/vda").code
    assert any(cluster.guests[node].messages("config mismatch") for node in cluster.on)


def test_the_tools_do_no_damage_while_nobody_has_it_mounted(cluster):
    for tool in LOCKING_TOOLS * 2:
        cluster.run(1, f"{tool} /dev/vda").check()


def test_tunefs_copies_the_neighbour_of_its_value_block_beside_a_mount(cluster):
    """The lock keeps those bytes, a free pointer among them, and its next grant writes them behind another buffer.

    slub_debug does not report that write, because it replaces a red zone and a free pointer with others.
    """
    cluster.mount_all()
    cluster.umount(2).check()  # that takes the superblock's lock from n1's mount, so that a tool can get it
    value_block = f"grep -A3 S0000000 /sys/kernel/debug/dlm/{cluster.disks[0].uuid}"
    cluster.run(1, "tunefs.ocfs2 -Q %V /dev/vda").check()
    assert "Pass 1" in cluster.run(1, "echo y | fsck.ocfs2 -fn /dev/vda").out
    assert "abort" in cluster.run(1, "fsck.ocfs2 -fy /dev/vda").out
    assert RED_ZONE not in cluster.run(1, value_block).check()
    is_admitted = cluster.rig.control != "ours"
    assert ("Trylock failed" in cluster.run(1, "tunefs.ocfs2 -L other /dev/vda").out) == is_admitted
    assert (RED_ZONE in cluster.run(1, value_block).check()) == is_admitted


def test_tunefs_writes_beyond_its_value_block_when_another_node_masters_the_lock(cluster):
    """If this fails, Debian has fixed the kernel or the tools, and the manual's warning can name the version."""
    mount_small(cluster, 100)
    for node, blocks in ((1, 28_000), (2, 30_000)):
        cluster.run(node, f"tunefs.ocfs2 -S /dev/vda {blocks}")
    reports = heap.take_reports(cluster, 2)
    if cluster.rig.control == "ours":
        assert not reports
    else:
        assert "Right Redzone overwritten" in reports
        assert "dlm_free_lkb" in reports


@pytest.mark.parametrize("booted", ["dlm_controld"], indirect=True)
def test_switching_daemons_does_no_damage(cluster):
    """Only the stack pcmk works with both."""
    for control in ("ours", "dlm_controld"):
        cluster.hand_over(control)
        cluster.mount_all()
        cluster.umount_all()
