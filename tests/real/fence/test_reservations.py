"""Fences by Debian's fence_scsi and fence_mpath, one call at a time. Node n has the key n."""

import re
import subprocess

import pytest

from libo2cb.config import parse
from libo2cb.engine.port import ConfiguredNode
from libo2cb.fence import levels
from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.method import FenceContext
from libo2cb.fence.methods import method_for
from libo2cb.fence.proof import Proof
from libo2cb.fence.scsi import record
from libo2cb.fence.scsi.disk import agents_of, disks_of
from libo2cb.fence.scsi.keys import Keys
from libo2cb.fence.scsi.rules import Cluster, Node, Registration
from libo2cb.fence.secret_file import DeviceError
from tests.real.fence.agents import script
from tests.real.fence.storage import Storage
from tests.support.fence_agents import HEAD
from tests.unit.libo2cb.fence.scsi.sysfs import Sysfs

NODES = ("n1", "n2")
APART = pytest.mark.apart
every_agent = pytest.mark.parametrize(
    "kind",
    [
        ("fence_scsi", 13),
        pytest.param(("fence_scsi", 12), marks=pytest.mark.long),
        ("fence_mpath", 12),
        pytest.param(("fence_mpath", 13), marks=APART),
    ],
    ids=lambda kind: f"{kind[0]}-{kind[1]}",
)


class Machine:
    """One of two nodes that have lost each other, without its daemon."""

    def __init__(self, storage, number, initiator=None):
        self.name, self.key = f"n{number}", number
        tables = (storage.table(self.name, node, initiator, key=node[1:]) for node in NODES)
        self.fencing = parse(HEAD + "".join(tables)).fencing
        nodes = tuple(ConfiguredNode(int(node[1:]), node, "") for node in NODES)
        self.context = FenceContext(self.name, nodes, frozenset(NODES), storage.directory / self.name)
        self.disks = disks_of(agents_of(self.fencing, self.name), 60)

    def register(self):
        for disk in self.disks:
            disk.register(self.key, present=self.key in disk.read().keys)
        nodes = tuple(Node(n, f"n{n}", n, member=n == self.key, mounted=True) for n in (1, 2))
        own = Registration(self.key, frozenset(disk.path for disk in self.disks))
        record.save(self.context.run_dir, record.Record("boot", own, Cluster(self.key, nodes)))

    def fence(self):
        return levels.fence(self.fencing, f"n{3 - self.key}", self.context)


def pair(storage, *, reserved=True):
    machines = Machine(storage, 1), Machine(storage, 2)
    for machine in machines:
        machine.register()
    for disk in machines[1].disks if reserved else ():
        disk.reserve(2)
    return machines


@every_agent
def test_a_fence_needs_a_reservation_and_its_victim_cannot_fence_back(tmp_path, kind):
    storage = Storage(tmp_path, *kind)
    n1, n2 = pair(storage, reserved=False)
    assert (storage.luns[0]["keys"], storage.luns[0]["holder"]) == ({"n1": 1, "n2": 2}, None)
    assert "is not reserved" in n1.fence().text

    # n2 has read the disk and found its key. It loses it before its agent has sent anything.
    n2.disks[0].reserve(2)
    assert n1.fence().proved is Proof.STORAGE_LOST
    log = storage.luns[0]["log"]
    n2.disks[0].read()  # takes the unit attention, as sg_turs would
    assert n2.disks[0].preempt(1, n2.disks[0].agent)
    assert n2.fence().proved is Proof.SELF_FENCED
    assert (storage.writers(NODES), storage.luns[0]["log"]) == ([["n1"]], log)
    with pytest.raises(DeviceError, match="has been fenced"):
        method_for(n2.fencing, n2.context).unfence()


@pytest.mark.long
def test_without_the_guard_the_agent_of_debian_13_lets_a_fenced_node_back_in(tmp_path):
    storage = Storage(tmp_path)
    n1, n2 = pair(storage)
    assert n1.fence().ok
    n2.disks[0].read()
    FenceAgent(n2.fencing.devices_of("n1")[0], 60).call("off")
    assert storage.writers(NODES) == [["n2"]]


@pytest.mark.parametrize("agent", ["fence_scsi", pytest.param("fence_mpath", marks=APART)])
@pytest.mark.long
def test_the_node_that_wins_the_first_disk_wins_all(tmp_path, agent):
    storage = Storage(tmp_path, agent, luns=2)
    n1, n2 = pair(storage)
    first = storage.luns[0]
    first.before("n2", "preempt", f"{storage.tool('n1')} -o -A -K 1 -S 2 -d {first.path}")
    assert n2.fence().proved is Proof.SELF_FENCED
    assert storage.writers(NODES) == [["n1"], ["n1", "n2"]]
    assert n1.fence().proved is Proof.STORAGE_LOST
    assert storage.writers(NODES) == [["n1"], ["n1"]]


@pytest.mark.long
def test_the_proof_is_read_from_all_disks_after_the_last_key_has_gone(tmp_path):
    storage = Storage(tmp_path, luns=2)
    n1, _ = pair(storage)
    storage.luns[1].before("n1", "preempt", f"{storage.tool('other')} -o -I -S 2 -d {storage.luns[0].path}")
    assert "registered again" in n1.fence().text


def test_already_off_does_not_count_after_a_restart_of_the_target(tmp_path):
    storage = Storage(tmp_path)
    n1, _ = pair(storage)
    storage.luns[0].restart()
    result = n1.fence()
    assert (result.proved, storage.luns[0]["log"]) == (Proof.NOTHING, [])
    (n1.context.run_dir / record.FILE).unlink()
    assert "has not registered" in n1.fence().text


def test_a_disk_that_refuses_or_is_gone_fails_the_fence(tmp_path):
    storage = Storage(tmp_path)
    n1, _ = pair(storage)
    storage.luns[0].before("n1", "preempt", "echo Illegal request >&2; false")
    assert re.search("key 0x2 is still on .*Illegal request", n1.fence().text)
    storage.luns[0].path.unlink()
    assert "no such device" in n1.fence().text


@every_agent
def test_a_new_boot_registers_its_own_connection_although_its_old_key_holds_the_disk(tmp_path, kind):
    storage = Storage(tmp_path, *kind)
    storage.luns[0].set(keys={"old": 1, "n2": 2}, holder="old")
    Machine(storage, 1).register()
    assert storage.writers(NODES) == [["n1", "n2"]]


@pytest.mark.parametrize("agent", ["fence_scsi", "fence_mpath"])
def test_adopting_and_testing_write_nothing(tmp_path, agent):
    storage = Storage(tmp_path, agent)
    storage.luns[0].set(keys={"n1": 1, "n2": 2}, holder="n2")
    n1 = Machine(storage, 1)
    n1.disks[0].adopt(1)
    assert [test.ok for test in method_for(n1.fencing, n1.context).test("n2")] == [True]
    assert storage.luns[0]["log"] == []
    assert n1.disks[0].preempt(2, n1.disks[0].agent) is None


@pytest.mark.parametrize("release", [pytest.param(12, marks=APART), 13])
@pytest.mark.parametrize("options", [{}, {"key_value": "hash"}, {"key": "00A1"}], ids=["position", "hash", "given"])
def test_an_existing_configuration_keeps_the_key_that_its_agent_registers(tmp_path, release, options):
    storage = Storage(tmp_path, release=release)
    lines = ("totem.cluster_name (str) = demo", "nodelist.node.1.name (str) = n10", "nodelist.node.12.name (str) = n1")
    cmapctl = script(tmp_path / "cmapctl", f"printf '%s\\n' {subprocess.list2cmdline(lines)} | grep ^$1")
    fencing = parse(HEAD + storage.table("n1", corosync_cmap_path=cmapctl, power_timeout=1, **options)).fencing
    (agent,) = agents_of(fencing, "n1")
    try:
        agent.call("on")
    except DeviceError:
        assert "key" in options  # the agent compares keys as text, and does not find one in capitals
    assert storage.luns[0]["keys"] == {"n1": Keys(agent, "", 60).of([agent])}


def test_the_test_of_a_connection_keeps_aptpl_and_never_lets_a_fenced_node_back_in(tmp_path):
    storage = Storage(tmp_path)
    (lun,) = storage.luns
    lun.set(keys={"n1": 1}, holder="n1", aptpl=True)
    assert not Machine(storage, 1).disks[0].test_connection(1).refused
    assert Machine(storage, 2).disks[0].test_connection(2).refused
    assert (lun["keys"], lun["aptpl"]) == ({"n1": 1}, True)


def test_a_refused_registration_does_not_pass_because_an_old_connection_has_the_key(tmp_path):
    storage = Storage(tmp_path)
    storage.luns[0].set(keys={"old": 1})
    disk = Machine(storage, 1).disks[0]
    refusing = script(
        tmp_path / "tool", f'case $* in *-I*) echo Illegal request; exit 5;; esac; {storage.tool("n1")} "$@"'
    )
    disk.agent.options["sg_persist_path"] = str(refusing)
    with pytest.raises(DeviceError, match="Illegal request"):
        disk.register(1, present=True)


def test_on_multipath_a_new_key_replaces_the_stored_one_and_each_path_is_tested_alone(tmp_path, monkeypatch):
    storage = Storage(tmp_path, "fence_mpath")
    (lun,) = storage.luns
    lun.set(prkey=0x77)
    sysfs = Sysfs(tmp_path, monkeypatch)
    sysfs.disk("sda", "1"), sysfs.disk("sdb", "1"), sysfs.mapped(lun.path.name, "mpath-31", "sda", "sdb")
    # The first path is the connection through which the stand-in for mpathpersist registers.
    by_path = f"case $* in *sda) me=n1;; *) me=late;; esac; exec {storage.tool('$me').replace(' mpath ', ' sg ')}"
    script(tmp_path / "sg_persist", f'{by_path} -d {lun.path} "$@"')
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    disk = Machine(storage, 1).disks[0]
    disk.register(1, present=False)
    assert disk.test_connection(1).refused
    assert (lun["keys"], lun["aptpl"]) == ({"n1": 1}, True)
    (sysfs.sys / "sdb" / "device" / "state").write_text("blocked\n")
    assert not disk.test_connection(1).refused
