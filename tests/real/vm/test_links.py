"""What the kernel does by itself when heartbeat links come and go, measured.

The test module can handle a link in two ways: only pin the node, or also notify the heartbeat listeners (o2net, o2quo)
that a node is up or down, as a disk heartbeat does (its parameter links_tell).
"""

import re
import time
from typing import Final

import pytest

from tests.real.vm.lab.guest import Guest, GuestDied
from tests.real.vm.lab.pool import Regions, VmLab

TREE: Final = "/sys/kernel/config/cluster/c"
REGION: Final = f"{TREE}/heartbeat/94A94C12FF614DD894BF9D0CF62F3987"
IDLE_MS: Final = 3000
"""The cluster's idle_timeout_ms: after that long without a connection, o2net notifies o2quo."""
FENCING: Final = "o2quo.*(fencing|sorry)|very sorry to be fencing|fencing this"
OPEN: Final = "state listening state syn-sent state syn-recv state established state close-wait"
"""For ss: the states of a socket that this side has not closed."""


def cluster(local: int, *numbers: int) -> str:
    """A script that makes a cluster of these nodes, with short timeouts and a region; addresses are the guests'."""
    lines = [
        "set -e",
        f"mkdir {TREE}",
        f"echo 1000 >{TREE}/keepalive_delay_ms",
        f"echo {IDLE_MS} >{TREE}/idle_timeout_ms",
        f"mkdir {REGION}",
    ]
    for number in numbers:
        node = f"{TREE}/node/n{number}"
        lines += [
            f"mkdir {node}",
            f"echo 7777 >{node}/ipv4_port",
            f"echo {VmLab.address(number)} >{node}/ipv4_address",
            f"echo {number} >{node}/num",
        ]
    return "\n".join([*lines, f"echo 1 >{TREE}/node/n{local}/local"])


def link(*numbers: int) -> str:
    """A script that links nodes."""
    return " && ".join(f"ln -s {TREE}/node/n{number} {REGION}/n{number}" for number in numbers)


def connections(guest: Guest) -> list[str]:
    """TCP sockets of the kernel's port, listening ones included. Closed ones can linger from an earlier test."""
    return [line for line in guest.run(f"ss -Htn {OPEN}").check().splitlines() if ":7777" in line]


def test_a_link_pins_and_does_nothing_else(vms: VmLab) -> None:
    guest = vms.guest()
    with guest.scenario("links without listeners"):
        vms.load(guest, Regions.LINKING)
        guest.run(cluster(1, 1, 2)).check()
        # o2net listens as soon as a node is local; links change nothing of that.
        assert [line.split()[0] for line in connections(guest)] == ["LISTEN"]
        guest.run(link(1, 2)).check()
        assert guest.run(f"rmdir {TREE}/node/n2").out.strip().endswith("Device or resource busy")
        # Twice the time after which o2net would have given a connection up.
        guest.run(f"sleep {2 * IDLE_MS / 1000}").check()
        assert [line.split()[0] for line in connections(guest)] == ["LISTEN"]
        guest.run(f"rm {REGION}/n2 && rmdir {TREE}/node/n2").check()
        guest.run(f"rm {REGION}/n1").check()
        assert not guest.messages(FENCING)
        # The local node may be removed while nothing links it; with it goes the listener.
        guest.run(f"rmdir {TREE}/node/n1").check()
        assert not connections(guest)


@pytest.mark.long
def test_node_0_is_linked_like_any_other(vms: VmLab) -> None:
    guest = vms.guest()
    with guest.scenario("links, node 0"):
        vms.load(guest, Regions.LINKING)
        guest.run(cluster(1, 1)).check()
        zero = f"{TREE}/node/n0"
        script = f"mkdir {zero} && echo 7777 >{zero}/ipv4_port && echo 10.9.0.200 >{zero}/ipv4_address"
        guest.run(f"{script} && echo 0 >{zero}/num && ln -s {zero} {REGION}/n0").check()
        assert guest.run(f"cat {zero}/num").check() == "0\n", "it should read as if it were unset"
        assert guest.run(f"rmdir {zero}").code != 0
        guest.run(f"rm {REGION}/n0 && rmdir {zero}").check()


def linked(vms: VmLab) -> tuple[Guest, Guest]:
    """Guests 1 and 2, each with both nodes and with links that notify the listeners. Their o2net is connected."""
    first, second = vms.guests(1, 2)
    for number, guest in ((1, first), (2, second)):
        vms.load(guest, Regions.LINKING)
        guest.run("echo Y >/sys/module/ocfs2_nodemanager/parameters/links_tell").check()
        guest.run(cluster(number, 1, 2)).check()
    for number, guest in ((1, first), (2, second)):
        guest.run(link(number, 3 - number)).check()
    connected(first)
    return first, second


def connected(guest: Guest) -> None:
    """Wait until o2net has a connection."""
    guest.run("for i in $(seq 300); do ss -Htn | grep ESTAB | grep :7777 && exit 0; sleep 0.2; done; exit 1").check()


@pytest.mark.long
def test_notified_listeners_connect_and_disconnect_with_the_link(vms: VmLab) -> None:
    first, second = vms.guests(1, 2)
    with first.scenario("links with listeners, n1"), second.scenario("links with listeners, n2"):
        linked(vms)
        first.run(f"rm {REGION}/n2").check()
        sockets = f"ss -Htn {OPEN} | grep -v LISTEN | grep :7777"
        first.run(f"for i in $(seq 100); do {sockets} || exit 0; sleep 0.2; done; exit 1").check()
        first.run(f"rmdir {TREE}/node/n2").check()
        # n2 still has n1 as up, and tries to connect, but n1 no longer knows it.
        second.run(f"rm {REGION}/n1 {REGION}/n2").check()
        print(*first.messages("o2"), "---", *second.messages("o2"), sep="\n")


@pytest.mark.apart
def test_a_guest_whose_peer_died_under_its_link_resets_itself(vms: VmLab) -> None:
    """n1 dies while it is linked on n2.

    After its timeouts, o2quo takes n2, the higher of two, for the isolated half.
    """
    first, second = linked(vms)
    begin = time.monotonic()
    first.power_off()
    with pytest.raises(GuestDied) as died:
        second.run("while sleep 1; do :; done", seconds=600)
    output = str(died.value)
    print(
        f"n2 reset itself {time.monotonic() - begin:.0f} s after n1's death (idle_timeout_ms {IDLE_MS})",
        output,
        sep="\n",
    )
    assert re.search(FENCING, output)
    vms.end(2)
