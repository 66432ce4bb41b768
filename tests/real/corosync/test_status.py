"""What status reports about a real corosync, and that its advice works."""

import json
import re
import time
from dataclasses import replace

import pytest

from libo2cb.status.facts import Facts
from libo2cb.status.finding import Verdict
from libo2cb.status.verdict import findings
from tests.process.node import DAEMONS, O2CB
from tests.real.corosync import cluster
from tests.real.corosync.lab import RealLab, Settings
from tests.support.corosync_nodes import finding
from tests.support.reports import mentions
from tests.support.waiting import until

pytestmark = pytest.mark.process


@pytest.mark.long
def test_node_renumbered_by_a_reload_is_healthy_after_a_restart() -> None:
    with RealLab.of(2) as lab:
        n1, n2 = lab["n1"], lab["n2"]
        first, second = lab.cluster.members
        lab.cluster.configure((first, replace(second, number=5)))
        assert lab.cluster.reload(1).returncode == 0
        here = finding(n2, "systemctl restart corosync")
        assert here.verdict is Verdict.ACTION
        assert mentions(here, "as number 2, but the nodelist now has 5")
        assert finding(n1, "addition of node 2 waits").verdict is Verdict.ACTION

        lab.cluster.stop(2)
        time.sleep(1.0)  # an unnoticed restart would be another scenario
        lab.cluster.start(2)
        until("neither node has a finding", lambda: not any(findings(Facts(n.o2cb(), n.ocfs2())) for n in (n1, n2)))
        assert n1.addresses() == n2.addresses() == {"n1": "10.99.0.1", "n2": "10.99.0.2"}


def with_dlm(lab: RealLab, *networks: str) -> None:
    """Restart everything with the dlm driver, and a link in each network."""
    for number, seat in lab.cluster.seats.items():
        lab.cluster.stop(number)
        seat.member = replace(seat.member, addresses=tuple(f"{network}{number}" for network in networks))
        lab.cluster.machines.address(number, seat.member.addresses)
    lab.cluster.configure()
    lab.cluster.start_all()
    for node in lab.nodes.values():
        node.home.config.write_text(node.home.config.read_text().replace('driver = "sandbox"', 'driver = "dlm"'))
        for daemon in DAEMONS:
            node.start(daemon)


@pytest.mark.long
def test_a_cut_of_the_dlms_link_is_named_and_one_of_the_other_link_is_not() -> None:
    with RealLab.of(2, Settings(corosync=cluster.Settings(transport="knet", token=3000)), daemons=False) as lab:
        with_dlm(lab, "10.99.0.", "10.99.1.")
        n1, network = lab["n1"], lab.cluster.machines

        def links_down(count: int) -> bool:
            return all(lab.cluster.run(n, ("corosync-cfgtool", "-s")).stdout.count("disconn") == count for n in (1, 2))

        n1.ready()
        until("both links are up", lambda: links_down(0))
        n1.until_o2cb("no link is cut", lambda report: not report.cut_links)
        n1.mark()
        network.mute(1, ["10.99.1.2"])
        until("link 1 is down", lambda: links_down(1))
        time.sleep(3.0)  # allow a few polls; a slower machine tests less, but does not fail
        assert not [line for line in n1.lines(O2CB, "note") if "link 1" in line["cause"]]
        network.unmute(1, ["10.99.1.2"])
        until("both links are up", lambda: links_down(0))

        network.mute(1, ["10.99.0.2"])
        cut = time.monotonic()
        assert mentions(finding(n1, "link 0 to n2 is down"), "repair the network to 10.99.0.2")
        assert finding(lab["n2"], "link 0 to n1 is down").verdict is Verdict.ACTION
        print(f"named on both nodes after {time.monotonic() - cut:.1f} s")
        network.unmute(1, ["10.99.0.2"])
        n1.until_o2cb("no link is cut", lambda report: not report.cut_links)


@pytest.mark.long
def test_addresses_that_the_kernel_still_uses_are_named_and_probed() -> None:
    """Corosync moves to another network under a mount, and then the old addresses are removed."""
    with RealLab.of(2, Settings(corosync=cluster.Settings(transport="knet", token=3000)), daemons=False) as lab:
        with_dlm(lab, "10.99.0.", "10.99.1.")
        volume = lab.volume("vm")
        for node in lab.nodes.values():
            node.ready()
        for node in lab.nodes.values():
            node.mount(volume, "/vm")

        def ports() -> list[tuple[str, str]]:
            (tool := lab["n1"].tool("hb_ctl", "--check", "--json")).wait()
            return [(x["grade"], x["what"]) for x in json.loads(tool.printed())["lines"] if x["topic"] == "ports"]

        for seat in lab.cluster.seats.values():
            conf = seat.directory / "etc" / "corosync.conf"
            conf.write_text(re.sub(r"ring0_addr.*\n", "", conf.read_text()))
        assert lab.cluster.reload(1).returncode == 0
        assert mentions(finding(lab["n1"], "the kernel still uses 10.99.0.2"), "keep it, or restore it")
        assert [grade for grade, _ in ports()] == ["note"]
        assert lab.cluster.run(2, ("ip", "addr", "del", "10.99.0.2/24", "dev", "eth0")).returncode == 0
        [(grade, what)] = ports()
        assert (grade, "10.99.0.2" in what) == ("wrong", True)
