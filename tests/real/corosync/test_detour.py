"""The detour, with real corosync, real routes and a real TCP connection on the DLM's port."""

import json
import signal
import subprocess
import sys
from contextlib import contextmanager

import pytest

from libo2cb.status.facts import Facts
from libo2cb.status.redundancy import degraded
from libo2cb.status.verdict import findings
from tests.process.node import DAEMONS, O2CB, OCFS2
from tests.real.corosync import cluster
from tests.real.corosync.cluster import Member
from tests.real.corosync.lab import RealLab, Settings
from tests.support.waiting import until

pytestmark = pytest.mark.process

NETWORKS = {
    # The DLM's network, and corosync's links.
    "ipv4": ("10.99.0.", ("10.99.0.", "10.99.1.")),
    "ipv6": ("fd00::", ("fd00::", "fd01::")),
    "dlm_addr": ("10.99.0.", ("10.99.1.",)),
}
ECHO = """
import socket, sys
listener = socket.create_server((sys.argv[1], 7777), family=socket.AF_INET6 if ":" in sys.argv[1] else socket.AF_INET)
print(flush=True)
peer, _ = listener.accept()
while data := peer.recv(65536):
    peer.sendall(data)
"""
CALL = """
import socket, sys
peer = socket.create_connection((sys.argv[2], 7777), 60, (sys.argv[1], 0))
for line in sys.stdin:
    peer.sendall(bytes(9000))
    print(len(peer.makefile("rb").read(9000)), flush=True)
"""


@contextmanager
def two_switches(kind="ipv4", enabled=("n1", "n2")):
    """Two nodes with strict reverse path filters. The DLM's address is on the first card."""
    first, links = NETWORKS[kind]

    def member(n):
        return Member(n, f"n{n}", tuple(f"{link}{n}" for link in links), "" if first in links else f"{first}{n}")

    corosync = cluster.Settings(token=3000, transport="knet", two_node=True)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Member, "of", member)
        with RealLab.of(2, Settings(driver="dlm", grace=300.0, corosync=corosync), daemons=False) as lab:
            for number, node in enumerate(lab.nodes.values(), 1):
                lab.cluster.machines.second_card(number, f"{links[-1]}{number}")
                run(lab, number, "echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter")
                set_key(node, on=node.name in enabled)
                for daemon in DAEMONS:
                    node.start(daemon)
            yield lab


@contextmanager
def connection(lab, network):
    """Yield a function that sends full-sized packets from n1 to n2 and back, always over the same connection."""

    def start(number, *arguments):
        command = (*lab.cluster.prefix(number), sys.executable, "-c", *arguments)
        return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def exchange():
        print(file=client.stdin, flush=True)
        assert client.stdout.readline() == "9000\n"

    with start(2, ECHO, f"{network}2") as server:
        server.stdout.readline()
        with start(1, CALL, f"{network}1", f"{network}2") as client:
            try:
                exchange()
                yield exchange
            finally:
                client.kill()
                server.kill()


def run(lab, number, script):
    done = lab.cluster.run(number, ("sh", "-ec", script))
    assert done.returncode == 0, done.stderr
    return done.stdout


def set_key(node, *, on):
    text = node.home.config.read_text().replace("[cluster]\ndetour = true\n", "[cluster]\n")
    text += "" if "[cluster]" in text else "\n[cluster]\n"
    node.home.config.write_text(text.replace("[cluster]\n", "[cluster]\ndetour = true\n") if on else text)


def replace_daemon(node):
    node.tool("hb_ctl", "--replace", O2CB).check()
    assert node.exit_code(O2CB) == 0


def detour(node, what, holds):
    report = node.until_o2cb(what, lambda it: it.detours and it.detours.peers and holds(it.detours.peers[0]))
    return report.detours.peers[0]


def checked(node):
    (tool := node.tool("hb_ctl", "--check", "--json")).wait()
    return [(x["grade"], x["what"]) for x in json.loads(tool.printed())["lines"] if x["topic"] == "detour"]


def metrics(node):
    (tool := node.lab.run(node, [sys.executable, "-m", "libo2cb.ctl", "metrics"], {})).check()
    return tool.printed()


def ours(lab, number):
    return run(lab, number, "(ip rule; ip -6 rule; ip route show table all) | grep -E '(lookup|table) 777[78]' || true")


@pytest.mark.parametrize(
    "kind",
    [
        pytest.param("ipv4", marks=pytest.mark.long),
        *(pytest.param(x, marks=pytest.mark.apart) for x in ("ipv6", "dlm_addr")),
    ],
)
def test_a_connection_survives_the_first_switch_a_restart_and_the_loss_of_its_routes(kind):
    with two_switches(kind) as lab, connection(lab, NETWORKS[kind][0]) as exchange:
        n1, n2, volume = lab["n1"], lab["n2"], lab.volume("vm")
        for node in (n1, n2):
            detour(node, "the detour is tested", lambda it: it.tested)
            node.mount(volume, "/vm")
        assert [grade for grade, _ in checked(n1)] == ["fine"]

        lab.cluster.machines.move({1: None, 2: None})
        exchange()
        for node in (n1, n2):
            detour(node, "the detour is in use", lambda it: it.in_use and it.direct_down)
        until("nothing is left to do", lambda: not findings(Facts(n1.o2cb(), n1.ocfs2())))
        facts = Facts(n1.o2cb(), n1.ocfs2())
        avoided, taken = ("the network of dlm_addr", 0) if kind == "dlm_addr" else ("link 0", 1)
        assert f"{avoided} to n2 is down, and the DLM takes a detour over link {taken}" in degraded(facts)
        assert 'ocfs2_detour_in_use{node="n2"} 1.0' in metrics(n1)

        replace_daemon(n1)
        exchange()
        n1.start(O2CB)
        detour(n1, "the detour is adopted", lambda it: it.in_use)
        ip = "ip -6" if kind == "ipv6" else "ip"
        run(lab, 1, f"{ip} route flush table 7777; {ip} rule del priority 7770")
        exchange()

        lab.cluster.machines.move({1: 0, 2: 0})
        detour(n1, "the direct path answers, but is not trusted yet", lambda it: it.in_use and not it.direct_down)
        if kind != "dlm_addr":  # there it is corosync's only link
            lab.cluster.machines.plug_second_card(2, plugged=False)
            exchange()
            detour(n1, "the second link is missed", lambda it: it.obstacle and not it.in_use)


@pytest.mark.apart
def test_what_would_defeat_the_detour_is_reported_and_its_routes_go_with_it():
    with two_switches(enabled=("n1",)) as lab:
        n1, n2 = lab["n1"], lab["n2"]
        n2.until_o2cb("n2 knows of the second link", lambda it: it.detours)
        assert [grade for grade, _ in checked(n2)] == ["note"]
        assert ours(lab, 2) == ""
        assert "cluster.detour" in detour(n1, "n2 is found to lack the key", lambda it: it.obstacle).do
        run(lab, 1, "echo 2 >/proc/sys/net/ipv4/conf/all/rp_filter")
        run(lab, 2, "echo 2 >/proc/sys/net/ipv4/conf/all/rp_filter")
        detour(n1, "a loose filter shows the cause", lambda it: "has not turned it on" in (it.obstacle or ""))
        assert [grade for grade, _ in checked(n1)] == ["wrong"]
        assert "the DLM's detour to n2 does not work (see ocfs2_ctl check)" in degraded(Facts(n1.o2cb(), n1.ocfs2()))

        set_key(n2, on=True)
        replace_daemon(n2)
        n2.start(O2CB)
        detour(n1, "the detour works", lambda it: it.tested)
        run(lab, 2, "ip rule add priority 10 ipproto 6 sport 7777 dport 1022 blackhole")
        detour(n1, "the filter is found", lambda it: "get no answer" in (it.obstacle or ""))
        run(lab, 1, "ip route add 10.99.1.2 via 10.99.0.2")
        detour(n1, "the router is found", lambda it: "router" in (it.obstacle or ""))

        set_key(n2, on=False)
        replace_daemon(n2)
        assert ours(lab, 2)
        n2.start(O2CB)
        until("the successor without the key has removed the routes", lambda: not ours(lab, 2))
        for daemon in (OCFS2, O2CB):
            n1.signal(daemon, signal.SIGTERM)
            assert n1.exit_code(daemon) == 0
        assert ours(lab, 1) == ""
