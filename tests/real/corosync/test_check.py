"""`ocfs2_ctl check` on real corosync: each fault that needs no kernel is provoked, and must be named."""

import json
import os
import re
import sys
from contextlib import contextmanager
from dataclasses import replace

import pytest

from libo2cb.ctl import hb_ctl
from tests.process.lab import O2CB, OCFS2, until
from tests.real.corosync.cluster import Cluster, Member, Settings, configuration
from tests.real.corosync.lab import RealLab
from tests.support.corosync_nodes import TWO, fenced_by_dummy, finding
from tests.support.old_configuration import CONF, parts
from tests.support.reports import mentions

pytestmark = [pytest.mark.process, pytest.mark.long]

LISTEN = """
import socket
server = socket.create_server(("", 7777))
print("listens", flush=True)
server.accept()
print("accepted", flush=True)
"""


def check(node, grade="wrong"):
    tool = node.tool("hb_ctl", "--check", "--json")
    code, output = tool.wait(), json.loads(tool.printed())
    assert code == output["exit"] == (2 if any(line["grade"] == "wrong" for line in output["lines"]) else 0)
    assert all(line["do"] for line in output["lines"] if line["grade"] == "wrong")
    return [f"{line['topic']}: {line['what']}" for line in output["lines"] if line["grade"] == grade]


def names(node, *patterns, alone=True):
    found = check(node)
    print(*found, sep="\n")
    assert [p for p in patterns if not any(re.match(p, line) for line in found)] == [], found
    assert not alone or len(found) == len(patterns), found


@contextmanager
def edited(path, old, new):
    before = path.read_text()
    assert re.search(old, before)
    path.write_text(re.sub(old, new, before))
    yield
    path.write_text(before)


def test_each_fault_is_named_and_a_healthy_cluster_has_none(tmp_path):
    with fenced_by_dummy(tmp_path) as lab:
        n1, n2 = lab["n1"], lab["n2"]
        until("both daemons answer", lambda: "and back" in str(check(n1, "fine")))
        names(n2)

        table, kind = r'(?s)kind = "agents".*(?=\[log\])', "peers: n2 runs with fencing.kind agents"
        for old, new, *patterns in (
            ("port =", "prot =", "config: .* line 2: cluster.prot"),
            ("port =", 'name = "prod"\nport =', "names: corosync runs cluster demo"),
            ("7777\n", "7000\n", "peers: n2 runs with cluster.port 7777", "peers: n1 runs with"),
            ('"agents"', '"agents"\nsurvivor = "n2"', "peers: n2 runs with fencing.survivor n1", "peers: n1"),
            ('"agents"', '"agents"\ndelay = 0', "fencing: .*each powers the other off", "peers: n1", "peers: n2"),
            ('node = "n2"', 'node = "m2"', "fencing: .*n2 has no fence device", "fencing: .*names m2"),
            ("n2/fence_dummy", "n2/fence_gone", "fencing: n2: the program .*fence_gone is not installed"),
            (table, 'kind = "none"\n', "fencing: fencing is none", kind, "peers: n1"),
        ):
            with edited(n1.home.config, old, new):
                names(n1, *patterns)
        with edited(n1.home.config, table, ""):
            assert "until you have powered it off" in str(check(n1, "note"))
        with edited(tmp_path / "n2" / "plug", "on", "broken"):
            names(n1, "fencing: n2: fence_dummy monitor: Failed")

        listener = lab.run(n2, [sys.executable, "-c", LISTEN], {})
        until("it listens", lambda: "listens" in listener.printed())
        names(n2, f"ports: .*pid {listener.process.pid}. is listening on TCP port 7777")
        assert "accepted" not in listener.printed(), "the probe must not complete a connection"
        listener.process.kill()
        listener.wait()

        n2.kill(OCFS2)
        names(n1, "peers: ocfs2_controld on n2 does not answer", alone=False)
        n2.kill(O2CB)
        names(n2, "daemons: o2cb_controld does not answer", "daemons: ocfs2_controld does not answer")
        lab.stop_engine("n2")
        lab.rings(["n1"])
        names(n2, "engine: ", alone=False)
        # Once nothing waits for n2, its absence is only a note.
        assert "quorum: quorate with 1 of 2 nodes, missing: n2" in (*check(n1), *check(n1, "note"))

        # n2 comes back with another corosync.conf.
        file, (one, two) = lab.cluster.seats[2].directory / "etc" / "corosync.conf", lab.cluster.members
        file.write_text(configuration((replace(one, name="old"), two), lab.cluster.settings))
        lab.start_engine("n2")
        lab.rings(lab.nodes)
        n2.start(OCFS2)
        until("n2 answers", lambda: "nodeid 1 is old at 10.99.0.1 on n2, and n1 at" in str(check(n1)))

        lab.power_off("n1")
        lab.stop_engine("n2")
        far = Member(300, "far/away", ("10.99.0.30",))
        file.write_text(configuration((one, two, far), replace(lab.cluster.settings, two_node=False)))
        lab.start_engine("n2")
        lab.rings(["n2"])
        n2.until_ocfs2("corosync answers", lambda report: report.engine.votes == "1/3")
        names(n2, "quorum: no quorum with 1 of 3", "names: .*far/away.*slash", alone=False)


@pytest.mark.skipif(os.geteuid() != 0, reason="corosync needs root with that corosync.conf")
def test_cluster_forms_with_the_converted_cluster_conf(tmp_path, capsys):
    (tmp_path / "cluster.conf").write_text(CONF)
    assert hb_ctl.main(["--convert", str(tmp_path / "cluster.conf")]) == 0
    printed = parts(capsys.readouterr().out)[0]
    with Cluster.up(2, start=False) as cluster:
        cluster.run(1, ["corosync-keygen"]).check_returncode()
        one, two = (seat.directory / "etc" for seat in cluster.seats.values())
        (two / "authkey").hardlink_to(one / "authkey")
        for file in (one / "corosync.conf", two / "corosync.conf"):  # with the lab's sections system and logging
            file.write_text(printed.partition("logging {")[0] + "".join(file.read_text().partition("system {")[1:]))
        cluster.start_all()


def test_what_would_end_corosync_or_keep_it_from_starting_is_named(tmp_path):
    with fenced_by_dummy(tmp_path) as lab:
        n1, n2 = lab["n1"], lab["n2"]
        until("both daemons answer", lambda: "and back" in str(check(n1, "fine")))
        for old, new, pattern in (
            ("version: 2", "version: 2\n}", "corosync: corosync could not start .*brace"),
            ("/var/log/corosync/", "/nowhere/", "corosync: corosync could not start .*logfile"),
            ("cluster_name: demo", "cluster_name: prod", "corosync: totem.cluster_name is demo"),
        ):
            with edited(lab.cluster.seats[1].directory / "etc/corosync.conf", old, new):
                names(n1, pattern)

        def ok_to_stop(node):
            return lab.run(node, [sys.executable, "-m", "libo2cb.ctl", "ok-to-stop"], {}).wait() == 0

        lab.cluster.run(1, ("mount", "-o", "remount,bind,ro", "/var/lib/corosync")).check_returncode()
        assert mentions(finding(n2, "corosync on n1 would exit"), "Read-only file system")
        names(n1, "corosync: .*Read-only file system", alone=False)
        assert (ok_to_stop(n1), ok_to_stop(n2)) == (True, False)
        lab.cluster.run(1, ("mount", "-o", "remount,bind,rw", "/var/lib/corosync")).check_returncode()
        until("n2 may stop", lambda: ok_to_stop(n2))


def test_an_edit_that_corosync_accepts_but_that_would_keep_it_from_its_peers_is_named():
    """`corosync -t` passes each of these files. After a restart, corosync stays alone with it, or exits."""
    program = "from libo2cb.ctl.check.corosync import check_corosync as c; print(*(it.what for it in c()), sep='\\n')"
    link = "interface {\nlinknumber: %d\n%s\n}\ntoken:"
    with Cluster.up(2, Settings(transport="knet", token=3000, totem=("config_version: 5",))) as cluster:
        one, two = (seat.directory / "etc/corosync.conf" for seat in cluster.seats.values())

        def said():
            return cluster.run(1, [sys.executable, "-c", program]).stdout

        for old, new, expected in (
            ("version: 5", "version: 4", "has config_version 4, and a member runs with 5"),
            (r"crypto_\w+: \w+", "", "totem.crypto_cipher is aes256, but corosync.conf has none"),
            ("token:", link % (0, "mcastport: 5500"), "mcastport of link 0 is 5405, but corosync.conf has 5500"),
            # corosync 3 does not know the ringnumber of corosync 2, and takes such a section for link 0.
            ("token:", link.replace("link", "ring") % (1, "mcastport: 5407"), "link 0 is 5405, but corosync.conf has"),
            ("nodeid: 1", "nodeid: 7", "nodeid of n1 is 1, but corosync.conf has 7"),
            ("10.99.0.2", "10.99.0.9", "ring0_addr of n2 is 10.99.0.2, but corosync.conf has 10.99.0.9"),
            # Other spellings of the same, and what a reload may add.
            (r"(?s)transport: knet.*sha256", "secauth: on", "could start again"),
            ("token:", link % (0, "mcastport: 5405"), "could start again"),
            ("version: 5", "version: 6", "could start again"),
            ("nodelist {", "nodelist {\nnode {\nname: n3\nnodeid: 3\nring0_addr: 10.99.0.3\n}", "could start again"),
        ):
            with edited(one, old, new):
                assert expected in said()

        with edited(two, "version: 5", "version: 6"):  # an edit that has not reached n1
            cluster.run(2, ["corosync-cfgtool", "-R"]).check_returncode()
            until("n1 is behind", lambda: "has config_version 5, and a member runs with 6" in said())


def test_two_nodes_that_do_not_wait_for_each_other_are_warned():
    corosync = Settings(two_node=True, token=2000, why_no_wait="the check has to name that")
    with RealLab.of(2, replace(TWO, fencing="command", corosync=corosync)) as lab:
        assert "wait_for_all: 0" in str(check(lab["n1"], "note"))
