"""Fixtures: a cluster on each supported kernel, with a volume of each filesystem."""

from contextlib import ExitStack

import pytest

from tests.real.vm.images.image import Qemu
from tests.real.vm.images.setup import set_up_volume
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import NEWEST, stock

KERNELS = {"6.1": "bookworm", "6.12": "trixie", "6.17": f"{NEWEST}/6.17.13", "newest": NEWEST}
QEMU = Qemu(suite="trixie")
DISKS = {"ocfs2": "/dev/vda", "gfs2": "/dev/vdb"}


@pytest.fixture(scope="module", params=KERNELS)
def cluster(request):
    rig = emulated(
        "one scene on each supported kernel",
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
