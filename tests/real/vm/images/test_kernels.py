"""The recommended settings on several kernels, with the QEMU and the fio of Debian 13. `-k 6.17-` chooses a kernel."""

import json
from contextlib import ExitStack

import pytest

from tests.real.vm.images.image import SECONDS, Image, Qemu, one_of_each, whole_lines
from tests.real.vm.images.setup import set_up_volume
from tests.real.vm.images.vm import Vm
from tests.real.vm.lab import cache
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import NEWEST, stock

pytestmark = pytest.mark.apart

FIO = "--rw=randwrite --bsrange=4k-128k --size=24M --fallocate=none --ioengine=io_uring --iodepth=8 --fdatasync=16"
KERNELS = {"6.17": f"{NEWEST}/6.17.13", "newest": NEWEST}
"""Those without User-Mode Linux. safe_writes/test_cluster.py has images and fio on 6.1 and 6.12."""
QEMU = Qemu(suite="trixie")
DISKS = {"ocfs2": "/dev/vda", "gfs2": "/dev/vdb"}


@pytest.fixture(scope="module", params=KERNELS)
def cluster(request):
    rig = emulated(
        "scenes on each supported kernel",
        volumes=0,
        blank=2,
        megabytes=600,
        suite=KERNELS[request.param],
        packages=("gfs2-utils",),
        token=30_000,
    )
    with ExitStack() as stack:
        try:
            made = stack.enter_context(stock(rig))
        except Unavailable as why:
            pytest.skip(str(why))
        print(made.run(1, f"uname -r; {QEMU.program('qemu-img')} --version | head -n 1").check())
        yield made


@pytest.fixture(scope="module", params=DISKS)
def point(request, cluster):
    fstype = request.param
    set_up_volume(cluster, 1, DISKS[fstype], f"/srv/{fstype}", "--format", "--type", fstype)
    set_up_volume(cluster, 2, DISKS[fstype], f"/srv/{fstype}")
    return f"/srv/{fstype}"


def test_images_of_all_kinds_hold_every_write(cluster, point):
    images = one_of_each(cluster.guests[1], point, 16, QEMU)
    for image in images:
        image.write(cluster.guests[1], 300)
    assert [text for image in images for text in image.damage(cluster.guests[2])] == []
    print(f"{point}: {sum(image.flushed for image in images)} writes")


@pytest.mark.parametrize("form", ["raw", "qcow2"])
def test_a_guest_that_migrates_there_and_back_while_it_writes_loses_nothing(cluster, point, form):
    """Back on its first node, it must not read what that node's page cache had."""
    image = Image.new(f"{point}/migrates.{form}", form, 8, QEMU)
    image.create(cluster.guests[1])
    machines = [Vm(cluster, 1, image)]
    for node in (2, 1):
        machines[-1].await_flushes(30)
        machines.append(machines[-1].migrate(node))
    machines[-1].await_flushes(30)
    machines[-1].quit()
    ledger = cluster.lab.home / "migrations"
    ledger.write_text("".join(each.ledger.read_text() for each in machines))
    image.add_ledger(ledger)
    assert [line for line in whole_lines(ledger) if line.startswith("E")] == []
    assert image.damage(cluster.guests[2]) == []
    assert image.flushed >= 700
    print(f"{image.path}: {image.flushed} writes")


def test_fio_verifies_on_one_node_what_it_has_written_on_the_other(cluster, point):
    fio = cache.command_in(cache.with_dependencies("trixie", "fio"), "fio")
    job = f"{fio} --name=job --filename={point}/fio {FIO} --verify=crc32c --verify_state_save=0 --output-format=json"
    for node, how in ((1, "--end_fsync=1 --do_verify=0"), (2, "--verify_only --direct=1")):
        cluster.run(node, f"{job} {how} --output=/out/fio.json", SECONDS).check()
    written, read = (json.loads((cluster.guests[node].out / "fio.json").read_text())["jobs"][0] for node in (1, 2))
    assert read["read"]["io_bytes"] == written["write"]["io_bytes"] > 20 << 20
    cluster.run(1, f"dd if=/dev/zero of={point}/fio bs=4k seek=1000 count=1 conv=notrunc,fsync").check()
    assert "verify" in cluster.run(2, f"{job} --verify_only --direct=1 2>&1 >/dev/null", SECONDS).out
