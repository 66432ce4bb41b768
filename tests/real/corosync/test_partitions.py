"""Five nodes whose network is split into two or three partitions, and healed."""

import pytest

from tests.process.lab import O2CB, OCFS2, until
from tests.real.corosync import cluster
from tests.real.corosync.conftest import Shared, everywhere, runs_everywhere
from tests.real.corosync.lab import RealLab, Settings

pytestmark = pytest.mark.process

MANUAL = Settings(fencing="manual", grace=120.0)
MAJORITY, MINORITY = ["n1", "n2", "n3"], ["n4", "n5"]


@pytest.mark.long
def test_partition_without_a_fence_stops_all_and_resumes_on_healing(shared: Shared) -> None:
    """The majority waits for an operator, and the minority has no quorum."""
    lab = shared(5, MANUAL)
    vm = everywhere(lab, "parted")
    lab.cut(MAJORITY, MINORITY)
    lab.rings(MAJORITY, MINORITY)
    for name in MAJORITY:
        lab[name].group(vm, "stopped", lost=MINORITY)
    for name in MINORITY:
        lab[name].group(vm, "stopped")
        lab[name].until_ocfs2("it has no quorum", lambda r: not r.engine.quorate)
        assert lab[name].links(vm) == sorted(lab.nodes)
    lab.heal()
    runs_everywhere(lab, vm)
    for node in lab.nodes.values():
        assert not node.lines(OCFS2, "unlinked")
        assert not node.lines(O2CB, "node_removed")


@pytest.mark.long
def test_three_inquorate_partitions_stop_and_resume_on_healing(shared: Shared) -> None:
    lab = shared(5, MANUAL)
    vm = everywhere(lab, "three")
    sides = (["n1", "n4"], ["n2", "n5"], ["n3"])
    lab.cut(*sides)
    lab.rings(*sides)
    for name in lab.nodes:
        lab[name].until_ocfs2("it has no quorum", lambda r: r.engine.up and not r.engine.quorate)
        lab[name].group(vm, "stopped")
    lab.heal()
    runs_everywhere(lab, vm)


def test_the_majority_fences_the_minority_and_goes_on(shared: Shared) -> None:
    lab = shared(5)
    vm = everywhere(lab, "fenced")
    lab.cut(MINORITY)
    for name in MAJORITY:
        lab[name].group(vm, members=MAJORITY, links=[1, 2, 3], lost=[])
    until("the minority is off", lambda: not any(lab.is_on(name) for name in MINORITY))
    trees = [lab[name] for name in MAJORITY]
    until(
        "the minority's node entries are removed", lambda: all(sorted(node.addresses()) == MAJORITY for node in trees)
    )
    lab.heal()
    for name in MINORITY:
        lab.power_on(name)
    for name in MINORITY:
        lab[name].ready()
        lab[name].mount(vm, "/fenced")
    runs_everywhere(lab, vm)


@pytest.mark.apart
def test_a_paused_node_does_not_vouch_for_what_happened_meanwhile():
    """The paused n1 goes from its old ring with n2 straight into a new one with n2, which has rebooted."""
    corosync = cluster.Settings(transport="knet", token=3000)
    with RealLab.of(3, Settings(driver="dlm", join_delay=5.0, corosync=corosync)) as lab:
        _, n2, n3 = lab.nodes.values()
        volume = lab.volume("vm")
        n2.mount(volume, "/vm")
        lab.power_off("n3")
        lab.rings(["n1", "n2"])
        lab.rest()
        lab.hang_engine("n1")
        lab.cut(["n2"], ["n1"])  # a paused machine receives nothing, whereas a stopped process finds it queued
        lab.rings(["n2"])
        lab.power_on("n3")
        n3.ready()
        lab.rings(["n2", "n3"])
        n3.mount(volume, "/vm")
        lab.cut(["n2"], ["n3"], ["n1"])
        lab.rings(["n2"], ["n3"])
        lab.power_off("n2")
        lab.power_on("n2")
        n2.until_ocfs2("its daemon runs", lambda report: report.engine.up)
        lab.cut(["n1", "n2"], ["n3"])
        lab.resume_engine("n1")
        lab.rings(["n1", "n2"])
        n2.mount(volume, "/vm")
        assert not lab.is_on("n3")
