"""Debian's own mount.ocfs2 on a real kernel, against our daemon with the links driver."""

import shutil

import pytest

from tests.real.vm.lab import clients
from tests.real.vm.lab.pool import Regions, VmLab


@pytest.mark.parametrize(
    ("regions", "callbacks"),
    [
        *(pytest.param(Regions.LINKING, callbacks, marks=pytest.mark.apart) for callbacks in ("shown", "hidden")),
        pytest.param(Regions.STOCK, "shown", marks=pytest.mark.long),
    ],
)
def test_debians_mount_reaches_mount2_and_cleans_up_after_its_failure(
    vms: VmLab, regions: Regions, callbacks: str
) -> None:
    if shutil.which("mkfs.ocfs2") is None:
        pytest.skip("there is no mkfs.ocfs2 (Debian: ocfs2-tools)")
    guest = vms.guest()
    with guest.scenario(f"mount.ocfs2, {regions.name.lower()} regions, callbacks {callbacks}"):
        vms.load(guest, regions, "ocfs2", "loop")
        output = guest.call(clients.__name__, "debian_mounts", regions.name.lower(), callbacks, seconds=900)
        print(output.out)
        output.check()
    # Also that nothing is left which keeps the modules: no lockspace, no mount.
    vms.load(guest, Regions.STOCK)
