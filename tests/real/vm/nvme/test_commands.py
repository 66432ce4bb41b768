"""The setup's udev rule, single commands and the manual's recipes, on one node without daemons."""

import shlex
import sys

import pytest

from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import stock
from tests.real.vm.nvme import target
from tests.real.vm.nvme.lab import Nvme, NvmeCluster
from tests.support.manual import DOCS, blocks

pytestmark = pytest.mark.apart

COMMANDS = """
import sys
from libo2cb.config.fencing import FenceDevice
from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.scsi.nvme import Nvme
nvme, disk = Nvme(FenceAgent(FenceDevice(agent="nvme_reservations"), 300), 300), sys.argv[1]
print(*sorted(it.outcome.name for it in nvme.try_writes(disk).values()))
print(nvme.preempt(disk, 3, 2, abort=False).outcome.name, *nvme.read(disk).keys)
"""
DISK = "/dev/nvme?n1"


class WithoutDaemons(NvmeCluster):
    def enter(self, *numbers: int) -> None:
        """Start only corosync: the setup refuses a node that still has Debian's sample corosync.conf."""
        self.each(self._corosync, numbers)
        self.formed()


def connect_as_a_new_host(cluster: NvmeCluster) -> None:
    """As the manual's login loop does, which repeats its command."""
    lines = "\n".join(f"--transport=tcp --traddr={it} --trsvcid=4420 --keep-alive-tmo=60" for it in target.ADDRESSES)
    script = f"""
        set -e; nvme disconnect-all; cd /etc/nvme; echo '{lines}' >discovery.conf
        cat /proc/sys/kernel/random/uuid >hostid; echo nqn.2014-08.org.nvmexpress:uuid:$(cat hostid) >hostnqn
        nvme connect-all; nvme connect-all || true; udevadm settle
    """
    cluster.run(1, script).check()


def test_controllers_are_kept_an_inaccessible_one_is_recognised_and_keys_are_removed() -> None:
    rig = emulated("NVMe", nodes=1, storage=Nvme(), packages=("udev", "libsystemd-shared"), fencing='kind = "manual"')
    with stock(rig, WithoutDaemons) as cluster:

        def run(script: str) -> list[str]:
            return cluster.run(1, script).check().split()

        run("echo 600 >/sys/class/nvme/nvme1/ctrl_loss_tmo")
        cluster.configure(1)
        assert run("cat /sys/class/nvme/*/ctrl_loss_tmo") == ["off", "off"]
        run(f"nvme resv-register --nrkey=2 {DISK} && nvme resv-acquire --rtype=5 --crkey=2 {DISK}")
        run("/lib/systemd/systemd-udevd --daemon >/dev/null 2>&1")
        connect_as_a_new_host(cluster)
        assert run("cat /sys/class/nvme/*/ctrl_loss_tmo") == ["off", "off"]

        run(f"nvme resv-register --nrkey=3 {DISK}")
        cluster.target.guest.run("echo inaccessible >/sys/kernel/config/nvmet/ports/2/ana_groups/1/ana_state").check()
        assert run(f"{sys.executable} -c {shlex.quote(COMMANDS)} {DISK}") == ["DONE", "STANDBY", "DONE", "3"]

        connect_as_a_new_host(cluster)
        first, *_, last = map(
            run, dict(blocks(DOCS / "recipes.md"))["text nvme-clear"].replace("DISK", DISK).splitlines()
        )
        assert (first.count("rkey"), last.count("rkey")) == (1, 0)
