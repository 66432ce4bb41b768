"""A cluster on the stock kernel in which each of corosync's two links has a card and a switch of its own."""

import time
from dataclasses import replace

from tests.real.vm.lab.stock import Rig, StockCluster
from tests.real.vm.lab.uml import FASTEST

NETWORKS = ("10.9.0.", "10.9.1.")


def rig(nodes, **changes):
    """With corosync's default token."""
    return replace(Rig(nodes, kind="uml", suite=FASTEST, transport="knet", networks=NETWORKS, token=3000), **changes)


class TwoSwitches(StockCluster):
    """Our daemons have cluster.detour. dlm_controld uses SCTP, which is that daemon's way to use both links."""

    def _hardware(self, number):
        return replace(super()._hardware(number), cards=2)

    def _prepare(self, number):
        super()._prepare(number)
        address = f"10.9.1.{number}/24"
        self.run(number, f"set -e; ip address del {address} dev eth0; ip address add {address} dev eth1").check()
        self.run(number, "ip link set eth1 up" + "; modprobe sctp" * (self.rig.control == "dlm_controld")).check()

    def configure(self, number):
        super().configure(number)
        self.run(number, "sed -i '/^.cluster.$/a detour = true' /etc/ocfs2/controld.toml").check()

    def begin(self, number, command, name):
        return super().begin(number, f"{command} --protocol sctp" if name == "dlm_controld" else command, name)

    def cut(self, *numbers):
        """Leave each of these nodes alone on the first network."""
        for number in numbers:
            self.lab.network.move([number], number)

    def repair(self):
        self.lab.network.move(self.on, 0)


def longest_pause(writers, numbers, files=60):
    """The longest time in which one of these writers finished no file, until each has finished so many more."""
    began = time.monotonic()
    seen = {number: (len(writers.rounds(number)), began) for number in numbers}
    goals, longest = {number: count + files for number, (count, _) in seen.items()}, 0.0
    while any(seen[number][0] < goal for number, goal in goals.items()):
        for number, (count, since) in seen.items():
            longest = max(longest, (now := time.monotonic()) - since)
            if (written := len(writers.rounds(number))) != count:
                seen[number] = written, now
        assert longest < 120, "a writer stands still"
        time.sleep(0.05)
    return longest
