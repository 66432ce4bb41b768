"""Runs the suite of the kernel port in a guest, on real configfs.

The same tests run on the sandbox's tree, so that both return the same errnos.
"""

import re
import sys

import pytest

from tests.real.vm.lab.pool import Regions, VmLab

SUITE = "tests/kernel"


@pytest.mark.parametrize("regions", [Regions.STOCK, pytest.param(Regions.LINKING, marks=pytest.mark.long)])
def test_kernel_suite_passes_on_real_configfs(vms: VmLab, regions: Regions) -> None:
    guest = vms.guest()
    with guest.scenario(f"configfs, {regions.name.lower()} regions"):
        vms.load(guest, regions)
        here = (sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "--basetemp=/run/pytest")
        chosen = (
            "-k",
            "configfs and not test_configfs",
            "--ignore-glob=*dlm*",
            "--ignore-glob=*/test_sandbox.py",
            SUITE,
        )
        output = guest.run([*here, *chosen], seconds=1200, environ={"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}).check()
        counted = {word: int(number) for number, word in re.findall(r"(\d+) (passed|skipped|failed|error)", output)}
        skipped = re.findall(r"^SKIPPED .*", output, re.MULTILINE)
        assert counted["passed"] > 50, output
        if regions is Regions.LINKING:
            assert all("allow links" in line for line in skipped), output
            assert counted.get("skipped", 0) == 1, output
        else:
            assert skipped, output
            assert all("the regions of this kernel allow no links" in line for line in skipped), output
