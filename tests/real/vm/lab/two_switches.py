"""A network in which each of corosync's two links has a card and a switch of its own."""

import time
from dataclasses import replace

from tests.real.vm.lab.parts import Network
from tests.real.vm.lab.rig import Rig
from tests.real.vm.lab.uml import FASTEST


class TwoSwitches(Network):
    """Our daemons have cluster.detour. dlm_controld uses SCTP, which is that daemon's way to use both links."""

    cards = 2
    dlm_protocol = "sctp"
    needs_switch = True

    def equip(self, _cluster, hardware):
        return replace(hardware, cards=self.cards)

    def prepare(self, cluster, number):
        address = f"10.9.1.{number}/24"
        cluster.run(number, f"set -e; ip address del {address} dev eth0; ip address add {address} dev eth1").check()
        cluster.run(
            number, "ip link set eth1 up" + ("; modprobe sctp" if cluster.rig.control == "dlm_controld" else "")
        ).check()

    def configure(self, cluster, number):
        cluster.run(number, "sed -i '/^.cluster.$/a detour = true' /etc/ocfs2/controld.toml").check()


def with_two_switches(rig):
    return replace(rig, network=TwoSwitches(), transport="knet", networks=("10.9.0.", "10.9.1."))


def rig(nodes, **changes):
    """With corosync's default token."""
    return with_two_switches(replace(Rig(nodes, suite=FASTEST, token=3000), **changes))


def cut_first_link(cluster, *numbers):
    """Leave each of these nodes alone on the first network."""
    for number in numbers:
        cluster.lab.network.move([number], number)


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
