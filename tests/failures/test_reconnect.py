"""Three real kernels with reservations and writers, and 45 s to reconnect."""

from contextlib import closing
from datetime import datetime

import pytest

from tests.failures import reconnect, rounds
from tests.failures.cluster import Cluster
from tests.failures.plan import Plan
from tests.failures.series import Series
from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.uml import FASTEST


def death(context):
    cluster, (victim, survivor, _) = context.cluster, context.nodes
    assert "was unreachable and came back" in cluster.run(1, f"ours ocfs2_ctl history /out/{OCFS2}.jsonl").out
    with reconnect.time_to_reconnect(context):
        context.power_off(victim)
        context.until_logged("life_lost", [survivor])
        assert "has time to reconnect; it is fenced in" in cluster.run(survivor.number, "ours ocfs2_ctl status").out
        fencer = context.until_logged("fence_begun")
        lost, begun = (cluster.lines(fencer.number, OCFS2, event)[-1]["time"] for event in ("life_lost", "fence_begun"))
        assert (datetime.fromisoformat(begun) - datetime.fromisoformat(lost)).total_seconds() > reconnect.SECONDS - 5
        context.checker.await_writes(context.nodes)


@pytest.mark.parametrize(("filesystems", "fits"), [(("ocfs2",), True), (("gfs2",), False), (("ocfs2", "gfs2"), False)])
def test_a_node_is_expected_to_outlast_a_cut_only_where_it_gets_the_time(filesystems, fits):
    assert rounds.ROUNDS["cut-that-ends-in-time"].fits(Plan(0, FASTEST, 3, "power", filesystems)) is fits


@pytest.mark.apart
def test_they_outlast_a_cut_of_30_s_and_recover_from_a_death(tmp_path, monkeypatch):
    monkeypatch.setitem(rounds.ROUNDS, "death", rounds.Round(death, bool, 0, rounds.Family.POWER, ""))
    plan = Plan(0, FASTEST, 3, "scsi", ("ocfs2",), paths=1)
    with (
        VmLab.up("uml", plan.suite) as lab,
        closing(Cluster(lab, plan)) as cluster,
        closing(Series(cluster, tmp_path, print)) as series,
    ):
        series.run(["cut-that-ends-in-time", "death"], lambda: True)
    assert [(it.name, it.outcome, it.deaths) for it in series.records] == [
        ("start", "passed", 0),
        ("cut-that-ends-in-time", "passed", 0),
        ("death", "passed", 1),
        ("fsck", "passed", 0),
    ]
