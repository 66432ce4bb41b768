"""Node names where they matter: the machine that is powered off is the one that failed.

The host names do not follow the nodeids: node3 is a healthy machine with nodeid 2, and nodeid 3 is node22.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Final

import pytest

from tests.process.lab import DAEMONS, OCFS2, until
from tests.real.corosync.cluster import Member, configuration
from tests.real.corosync.lab import RealLab, Settings

pytestmark = pytest.mark.process

HOSTS: Final = {1: "node1", 2: "node3", 3: "node22"}
ALL: Final = list(HOSTS.values())
BY_NODEID: Final = {1: "node1", 2: "node2", 3: "node3"}
"""The names that another version of the daemon, or a careless file, gives them on node1."""


@pytest.fixture(autouse=True)
def _hosts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Member, "of", classmethod(lambda cls, n: cls(n, HOSTS[n], (f"10.99.0.{n}",))))


def write(lab: RealLab, text: str, *names: str) -> None:
    """A corosync.conf for these nodes."""
    for name in names:
        (lab.cluster.seats[lab.number(name)].directory / "etc" / "corosync.conf").write_text(text)


def called(lab: RealLab, names: Mapping[int, str]) -> str:
    """The lab's corosync.conf, with other names in it."""
    members = (replace(member, name=names[member.number]) for member in lab.cluster.members)
    return configuration(members, lab.cluster.settings)


def by_host_name(lab: RealLab) -> None:
    """Have corosync run with a nodelist that has host names in ring0_addr, and no name: lines."""
    members = [replace(member, addresses=(member.name,)) for member in lab.cluster.members]
    text = re.sub(r"(?m)^    name: .*\n", "", configuration(members, lab.cluster.settings))
    hosts = lab.cluster.directory / "hosts"
    hosts.write_text("127.0.0.1 localhost\n" + "".join(f"10.99.0.{n} {name}\n" for n, name in HOSTS.items()))
    write(lab, text, *lab.nodes)
    for name in lab.nodes:
        lab.stop_engine(name)
        assert lab.cluster.run(lab.number(name), ("mount", "--bind", str(hosts), "/etc/hosts")).returncode == 0
    for name in lab.nodes:
        lab.start_engine(name)
    lab.rings(lab.nodes)


def stand(lab: RealLab, name: str, names: Iterable[str]) -> None:
    """Wait until the nodes in a node's kernel have these names."""
    wanted = {it: f"10.99.0.{n}" for n, it in enumerate(names, 1)}
    until(f"the nodes in the kernel of {name} are {wanted}", lambda: lab[name].addresses() == wanted)


@pytest.mark.long
def test_unnamed_failed_node_is_fenced_and_not_the_host_named_like_its_id() -> None:
    with RealLab.of(3, Settings(join_delay=0.0), daemons=False) as lab:
        by_host_name(lab)
        lab.start_daemons(*ALL)
        stand(lab, "node1", ALL)
        vm = lab.volume("vm")
        for name in ("node1", "node22"):
            lab[name].mount(vm, "/vm")
        lab.power_off("node22")
        lab["node1"].group(vm, members=["node1"], lost=[])
        assert lab.is_on("node3"), "a healthy machine was fenced"
        (answer,) = lab["node1"].lines(OCFS2, "fence_answered")
        assert answer["code"] == 0
        lab.rest()
        assert not lab.final_violations()


@pytest.mark.long
def test_nodes_with_different_names_for_each_other_mount_without_waiting() -> None:
    """This happens during a rolling update under live mounts. Between nodes, only numbers and addresses count."""
    with RealLab.of(3, Settings(join_delay=0.0), daemons=False) as lab:
        write(lab, called(lab, BY_NODEID), "node1")
        assert lab.cluster.reload(1).returncode == 0
        lab.start_daemons(*ALL)
        stand(lab, "node1", BY_NODEID.values())
        stand(lab, "node3", ALL)
        vm, backup = lab.volume("vm"), lab.volume("backup")
        for name in ALL:
            lab[name].mount(vm, "/vm")
        lab["node3"].group(vm, members=ALL)
        # node1 gets the names that the others have. Its kernel's directories stay: vm links them.
        write(lab, called(lab, HOSTS), "node1")
        assert lab.cluster.reload(1).returncode == 0
        lab["node1"].until_o2cb("it knows the names", lambda r: [n.name for n in r.nodes] == ALL)
        for name in ALL:
            lab[name].mount(backup, "/backup")
        lab["node1"].group(backup, members=ALL)
        stand(lab, "node1", BY_NODEID.values())
        old = "in this node's kernel and its log node22 is still called node3, until node22 has nothing mounted"
        lab["node1"].until_o2cb("the kernel's own names are noted", lambda r: old in r.notes)
        assert lab["node1"].status() == 0
        # node3 reboots while the directory of node22 still has its name.
        lab.power_off("node3")
        lab["node1"].group(vm, members=["node1", "node22"], lost=[])
        lab.power_on("node3")
        lab["node3"].ready()
        lab["node3"].mount(vm, "/vm")
        lab["node1"].group(vm, members=ALL)
        for name in ALL:
            lab[name].umount("/vm")
            if name != "node3":
                lab[name].umount("/backup")
        stand(lab, "node1", ALL)
        lab.rest()
        assert not lab.final_violations()
        assert all(node.lives(daemon) for node in lab.nodes.values() for daemon in DAEMONS)
