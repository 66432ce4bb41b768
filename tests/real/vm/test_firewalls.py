"""The firewall rules of docs/security.md as typed, and what status says behind a firewall."""

import json
import re
import shlex

import pytest

from tests.real.vm.lab import cache
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import stock
from tests.support.manual import DOCS, blocks
from tests.support.stock_guests import typed

pytestmark = pytest.mark.apart

PACKAGES = ("nftables", "ufw", "iptables", "conntrack", "firewalld", "dbus")
PREPARE = """
    for name in ip{,6}tables{,-save,-restore}; do ln -sf xtables-nft-multi /usr/sbin/$name; done
    mkdir -p /etc/ufw /run/dbus; cp -L /usr/share/ufw/{*.rules,ufw.conf} /etc/ufw; chmod 640 /etc/ufw/*.rules
    modprobe -a nf_tables nf_conntrack_netlink
"""
RULESET = """flush ruleset
table inet filter {{
    chain input {{
        type filter hook input priority filter; policy drop
        {rules}
        iif lo accept
        ct state established,related accept
    }}
}}
"""
FIREWALLD = """
    id messagebus || useradd --system messagebus
    cd /usr/share/polkit-1/actions; ln -s org.fedoraproject.FirewallD1.{server.policy.choice,policy}
    dbus-daemon --system --fork >/out/dbus.output 2>&1 </dev/null
    setsid firewalld --nofork >/out/firewalld.output 2>&1 </dev/null &
    until firewall-cmd --state; do sleep 1; done
"""
CONNECTED = "ss -Htn state established dport = 7777"


@pytest.fixture(scope="module")
def cluster():
    try:
        with stock(emulated("nftables")) as cluster:
            for node in cluster.on:
                cluster.install(node, *cache.lacking(*PACKAGES))
                cluster.run(node, f"set -e; {PREPARE}").check()
                cluster.mount(node).check()
            yield cluster
    except cache.Unavailable as why:
        pytest.skip(str(why))


def for_node(block, node):
    """A block of the manual, which is written for the first of two nodes, with the lab's addresses."""
    text = dict(blocks(DOCS / "security.md"))[block]
    return text.replace("10.0.0.1", f"10.9.0.{node}").replace("10.0.0.2", f"10.9.0.{3 - node}")


def enable_nftables(cluster, node, without="nothing"):
    rules = [line for line in for_node("text nftables.conf", node).splitlines() if without not in line]
    ruleset = RULESET.format(rules="\n".join(rules))
    typed(cluster, node, f"echo {shlex.quote(ruleset)} >/etc/nftables.conf; nft -f /etc/nftables.conf")


def enable_ufw(cluster, node):
    typed(cluster, node, f"{for_node('sh ufw', node)}\nufw --force enable")


def enable_firewalld(cluster, node):
    commands = for_node("sh firewalld", node)
    offline = commands.replace("firewall-cmd --reload", "").replace("firewall-cmd --permanent", "firewall-offline-cmd")
    typed(cluster, node, offline)
    typed(cluster, node, FIREWALLD)
    typed(cluster, node, commands)


def ends(cluster):
    """The node that has opened the DLM's connection, and the one that has accepted it."""
    callers = [node for node in cluster.on if cluster.run(node, CONNECTED).check()]
    if len(callers) != 1:  # both have called at once, so each sends on a connection of its own
        cluster.umount(2).check()
        cluster.mount(2).check()
        return ends(cluster)
    return callers[0], 3 - callers[0]


def write_and_fall_silent(cluster, node):
    cluster.run(node, "date >/mnt/0/file; sync").check()
    cluster.wait(node, "! ss -Htno state established '( sport = 7777 or dport = 7777 )' | grep timer")


def findings(cluster, node):
    return json.loads(cluster.run(node, "ours ocfs2_ctl status --json").out)["findings"]


def finding(cluster, node, code, verdict):
    def look():
        return [each for each in findings(cluster, node) if (each["code"], each["verdict"]) == (code, verdict)]

    return cluster.until(f"status on n{node} shows {code} as {verdict}", look)[0]


def test_without_the_source_port_a_read_hangs_and_status_names_the_cure(cluster):
    caller, called = ends(cluster)
    write_and_fall_silent(cluster, caller)
    enable_nftables(cluster, caller, without="sport")
    reader = cluster.begin(called, "cat /mnt/0/file", "reader")
    assert "port 7777 as the source port" in dict(finding(cluster, called, "connection_dead", "FROZEN")["lines"])["do"]
    assert not reader.read_text()
    enable_nftables(cluster, caller)
    cluster.until("the read has ended", reader.read_text)
    cluster.run(caller, "nft flush ruleset; conntrack -F").check()


def test_a_port_that_is_closed_only_to_new_connections_freezes_nothing_until_a_lock_waits(cluster):
    for node in cluster.on:
        enable_nftables(cluster, node)
    cluster.run(1, "date >/mnt/0/file").check()
    cluster.run(2, "cat /mnt/0/file").check()
    cluster.each(lambda node: enable_nftables(cluster, node, without="7777"), cluster.on)
    assert "new mounts would fail" in dict(finding(cluster, 1, "port_blocked", "ACTION")["lines"])["why"]
    write_and_fall_silent(cluster, 1)
    assert not re.search("FROZEN|fence now", cluster.run(1, "ours ocfs2_ctl status").out)

    for node in cluster.on:
        cluster.run(node, "nft insert rule inet filter input tcp dport 7777 drop").check()
    reader = cluster.begin(2, "cat /mnt/0/file", "second-reader")
    finding(cluster, 1, "port_blocked", "FROZEN")
    cluster.each(lambda node: cluster.run(node, "nft flush ruleset; conntrack -F").check(), cluster.on)
    cluster.until("the read has ended", reader.read_text)


@pytest.mark.parametrize(
    ("enable", "disable"),
    [
        (enable_nftables, "nft flush ruleset"),
        (enable_ufw, "ufw disable; nft flush ruleset"),
        (enable_firewalld, "true"),
    ],
    ids=["nftables", "ufw", "firewalld"],
)
def test_with_the_manuals_rules_a_firewall_need_not_know_the_connection(cluster, enable, disable):
    caller, called = ends(cluster)
    write_and_fall_silent(cluster, caller)
    cluster.each(lambda node: enable(cluster, node), cluster.on)
    cluster.run(called, "cat /mnt/0/file", 60).check()

    for writer, reader in ((caller, called), (called, caller)):
        write_and_fall_silent(cluster, writer)
        cluster.each(lambda node: cluster.run(node, "conntrack -F").check(), cluster.on)
        cluster.run(reader, "cat /mnt/0/file", 60).check()

    cluster.umount(2).check()
    cluster.mount(2).check()
    cluster.until("status is OK", lambda: not findings(cluster, 1))
    other_port = cluster.run(1, "timeout 3 bash -c '</dev/tcp/10.9.0.2/9'")
    assert "refused" not in other_port.out, "the firewall does not filter"
    cluster.each(lambda node: cluster.run(node, f"set -e; {disable}; conntrack -F").check(), cluster.on)
