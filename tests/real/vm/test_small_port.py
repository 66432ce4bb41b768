"""A new node whose switch port drops full frames hangs the volume. Status names the network, and no sound node."""

import json
import subprocess
from dataclasses import dataclass
from time import monotonic

from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.lab.parts import Network
from tests.real.vm.lab.rig import PATIENT, emulated
from tests.support.stock_guests import typed


@dataclass(frozen=True)
class SmallPortOfN3(Network):
    # The case needs corosync to admit n3. With MTU discovery that depends on the order of the boots: if n1 and n2 have
    # already agreed on full frames, n3 stays outside the membership and cannot mount at all.
    totem = ("knet_mtu: 1300",)

    @property
    def needs_switch(self):
        return True

    def prepare(self, cluster, number):
        # The lab's switch passes a packet of any size if it is still to be segmented.
        cluster.run(number, "ip link set eth0 gso_max_segs 1").check()
        if number == 3:
            switch = cluster.lab.network
            subprocess.run((*switch.enter, "ip", "link", "set", switch.port(3, 0), "mtu", "1400"), check=True)


def test_status_names_the_network_first_and_advises_no_fence_of_a_sound_node(boot):
    more = {"timeouts": f"{PATIENT}\nstuck = 60", "token": 10_000, "transport": "knet", "network": SmallPortOfN3()}
    cluster = boot(emulated("it times status", nodes=3, suite="trixie", **more))
    for node in (1, 2):
        cluster.mount(node).check()
    cluster.run(1, "mkdir /mnt/0/many; cd /mnt/0/many; touch $(seq 100); sync").check()
    typed(cluster, 1, "ours ocfs2_ctl status")
    cluster.begin(3, "mount -t ocfs2 /dev/vda /mnt/0", "mount")
    cluster.event(1, OCFS2, "kernel_problem")
    writer, began = cluster.begin(1, "sh -c 'date >/mnt/0/new; sync /mnt/0/new; echo written'", "writer"), monotonic()

    def shows_the_hang_for(node, seconds):
        done = cluster.run(node, "ours ocfs2_ctl status --json")
        found = json.loads(done.out)["findings"]
        ages = [(finding["code"], round(finding["seconds"] or 0)) for finding in found]
        print(f"after {monotonic() - began:.0f} s, status took {done.seconds:.1f} s on n{node}: {ages}", flush=True)
        assert "fence now n1" not in done.out
        assert "fence now n2" not in done.out
        return any(finding["code"] == "recovery_stuck" and finding["seconds"] > seconds for finding in found)

    for node in cluster.on:
        # By then a recovery behind a sound network would count as stuck too.
        cluster.until(f"n{node} has hung for long", lambda node=node: shows_the_hang_for(node, 90))
        first = typed(cluster, node, "ours ocfs2_ctl status", fails=True).partition("\n  now")[0]
        assert "[connection_dead]" in first.splitlines()[0]
        assert "MTU" in first
    assert not writer.read_text()
    cluster.each(cluster.power_off, cluster.on)
