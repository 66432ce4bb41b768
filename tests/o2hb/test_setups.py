"""Rules 8 and 9, searched over all setups that an administrator can make of a few disks."""

from collections import deque
from itertools import count, product
from math import inf

import pytest

from libo2cb.engine.o2cb import roster
from libo2cb.engine.o2cb.requirements import problems
from tests.engine.o2cb import CLUSTER, FileHost, Kernels, put
from tests.o2hb.cluster import HeartbeatCluster, Process
from tests.o2hb.kernel import DEAD

NODES, VOLUMES = (1, 2), "AB"


class TwoControlVolumes:
    """Two nodes, each of which names either control volume whenever it starts. The two logs share nothing.

    A node mounts as the daemons do after their start: once the other is a member, or needs no fence.
    """

    def __init__(self, history):
        self.clusters = {name: HeartbeatCluster(len(NODES)) for name in VOLUMES}
        self.uses, self.last_logs, ids = {}, {}, count(1)
        for cluster in self.clusters.values():
            cluster.mounts, cluster.last_logs, cluster.ids = False, self.last_logs, ids
        for action, node, *volume in history:
            action(self, node, *volume)
            self._mount()

    def start(self, node, volume):
        cluster = self.clusters[volume]
        cluster.boot(node)
        cluster.wait(8)
        cluster.start(node)
        cluster.wait(8)
        self.uses[node] = volume

    def shut_down(self, node):
        cluster = self.clusters[self.uses[node]]
        cluster.nodes[node].lockspace, cluster.nodes[node].process.keeper.closing = False, True
        cluster.wait(1)
        assert cluster.stop_heartbeat(node)
        self.power_off(node)

    def power_off(self, node):
        cluster = self.clusters[self.uses.pop(node)]
        cluster.power_off(node)
        cluster.wait(2 * DEAD + 4)

    def _mount(self):
        for node, volume in self.uses.items():
            cluster = self.clusters[volume]
            if all(n in cluster.roster.members or roster.is_disarmed(cluster.roster, n) for n in NODES):
                cluster.nodes[node].lockspace = True

    @property
    def writers(self):
        """The control volume of each node that has mounted."""
        return {node: volume for node, volume in self.uses.items() if self.clusters[volume].nodes[node].lockspace}

    def key(self):
        logs = (
            frozenset((n, entry.member, bool(entry.armed)) for n, entry in cluster.roster.nodes.items())
            for cluster in self.clusters.values()
        )
        last = (self.last_logs.get(n) == cluster.roster.log_id for n in NODES for cluster in self.clusters.values())
        return *logs, *last, frozenset(self.uses.items()), frozenset(self.writers)

    def steps(self, ends):
        for node in NODES:
            if node in self.uses:
                yield from ((end, node) for end in ends)
            else:
                yield from ((type(self).start, node, volume) for volume in VOLUMES)


def search_split_brain(ends=(TwoControlVolumes.shut_down,), max_steps=6):
    """The shortest history after which each node writes alone, or None; and the writers of all states up to it."""
    histories, seen = deque([((TwoControlVolumes.start, 1, "A"),)]), {}
    while histories:
        history = histories.popleft()
        cluster = TwoControlVolumes(history)
        if len(set(cluster.writers.values())) > 1:
            return [" ".join((action.__name__, *map(str, rest))) for action, *rest in history], list(seen.values())
        if cluster.key() not in seen and len(history) < max_steps:
            seen[cluster.key()] = cluster.writers
            histories.extend((*history, step) for step in cluster.steps(ends))
    return None, list(seen.values())


def test_rule_8_nodes_on_different_control_volumes_never_both_mount():
    history, writers = search_split_brain()
    assert history is None
    assert all(each in writers for each in ({1: "A", 2: "A"}, {1: "B", 2: "B"}, {2: "B"}))


@pytest.mark.apart
def test_rule_8_holds_in_histories_of_any_length_with_power_losses():
    assert search_split_brain((TwoControlVolumes.shut_down, TwoControlVolumes.power_off), inf)[0] is None


def test_rule_8_if_an_unknown_node_needed_no_fence_each_would_mount_alone(monkeypatch):
    monkeypatch.setattr(roster, "is_disarmed", lambda known, n: n not in known.nodes or not known.nodes[n].armed)
    assert search_split_brain()[0] == ["start 1 A", "start 2 B"]


def test_rule_8_if_nodes_forgot_their_last_log_they_could_believe_an_old_one(monkeypatch):
    """Each log then says that the other node has left cleanly."""
    monkeypatch.setattr(Process, "last_log", lambda _: None)
    assert search_split_brain()[0] is not None


DEVICES = ("vda", "vdb", "vdc")
"""The control volume, a device with another heartbeat region, and one without."""


def starts_from_cold(mode, on_shared_lvm):
    """Whether the daemons ever start, if everything starts as soon as what it needs is there."""
    needs = {device: {"lvmlockd"} if device in on_shared_lvm else set() for device in DEVICES}
    needs["o2cb"] = {"vda", "vdb"} if mode == "global" else set()  # the service starts all global regions, or fails
    needs |= {"log": {"o2cb", "vda"}, "daemons": {"log"}, "lvmlockd": {"daemons"}}
    started = set()
    while ready := {name for name in needs.keys() - started if needs[name] <= started}:
        started |= ready
    return "daemons" in started


@pytest.mark.parametrize("mode", ["local", "global"])
def test_rule_9_refuses_exactly_the_setups_that_could_not_start_from_cold(tmp_path_factory, mode):
    for shared in product((False, True), repeat=len(DEVICES)):
        on_shared_lvm = {device for device, chosen in zip(DEVICES, shared, strict=True) if chosen}
        kernels = Kernels(tmp_path_factory.mktemp("kernels"), size=1)
        kernels.add_region("B" * 32, "vdb")
        put(kernels.root(1) / CLUSTER / "heartbeat", mode=mode)
        put(kernels.root(1) / "sys/kernel/dlm/lvm_vg")
        for device in on_shared_lvm:
            put(kernels.root(1) / "sys/class/block" / device / "dm", name=f"vg-{device}", uuid="LVM-abc")
        host = FileHost(kernels.place, 1)
        assert (not problems(host.setup(), 21064, 240)) == starts_from_cold(mode, on_shared_lvm), on_shared_lvm
