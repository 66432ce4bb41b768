"""One short round for CI, and a proof that the checks detect damage."""

import re
from contextlib import closing
from dataclasses import replace

import pytest

from tests.failures import series
from tests.failures.checker import Checker
from tests.failures.cluster import Cluster
from tests.failures.fencing import before_corosync
from tests.failures.plan import LIAR, MEGABYTES, WAIVED, Plan
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.uml import FASTEST, STABLE

pytestmark = pytest.mark.slow

# CI shares its processors, and this test is not about the time-outs.
PATIENT = {"token": 6000, "timeouts": "grace = 600\njoin_delay = 600\njoin = 280"}
PATIENT["why_patient"] = "CI shares its processors, and these tests are not about the time-outs"


def play(plan, names, logs):
    try:
        record = series.run(plan, names, logs)
    except Unavailable as why:
        pytest.skip(str(why))
    if record.count("spoiled"):
        pytest.skip(f"the lab has spoiled a round: {record.rounds}")
    return record


@pytest.mark.long
def test_one_of_two_nodes_that_fence_each_other_at_once_keeps_writing(tmp_path):
    """With the fence_scsi of Debian 13 the loser took the disk back, and fsynced files were lost."""
    fencing = "delay = 0\ntimeout = 300\nretry = 1"
    plan = Plan(0, STABLE, 2, "scsi", ("ocfs2",), paths=1, agents=13, fencing=fencing, **PATIENT)
    plan = replace(plan, waives_modules=True)  # their first build would take CI two minutes
    record = play(plan, ["partition"], tmp_path)
    outcomes = [each[:4] for each in record.rounds]
    assert outcomes == [("start", 0, "passed", []), ("partition", 1, "passed", []), ("fsck", 0, "passed", [])]
    assert record.rounds[1].victim_ran
    assert record.rounds[1].pause > 0
    assert record.files
    assert record.increments
    assert record.image_writes


@pytest.mark.apart
def test_a_guest_that_hangs_in_its_panic_is_ended_and_reported():
    """The hang cannot be provoked, so the guest only prints the line."""
    plan = Plan(0, FASTEST, 2, "power", ("ocfs2",))
    try:
        with VmLab.up("uml", FASTEST) as lab, closing(Cluster(lab, plan)) as cluster, closing(Checker(cluster)) as it:
            (boot,) = cluster.boot_up([1])
            boot.guest.run("echo '<0>Kernel panic - not syncing' >/dev/kmsg").check()
            cluster.until("the guest has been ended", lambda: not boot.lives)
            it.check_nodes(None)
    except Unavailable as why:
        pytest.skip(str(why))
    assert [finding.kind for finding in it.findings] == ["healthy node lost", "kernel complained"]


@pytest.mark.apart
def test_checks_report_the_damage_of_a_fence_that_lies(tmp_path):
    """The damage is random. It can keep the volume from mounting, and then the checks can read no file."""
    plan = Plan(0, STABLE, 2, LIAR, ("ocfs2",), fencing="delay = 0", **PATIENT)
    for attempt in range(5):
        logs = tmp_path / str(attempt)
        logs.mkdir()
        record = play(plan, ["partition"], logs)
        assert record.count("failed")
        if record.lost_files:
            break
    assert record.lost_files
    assert record.lost_increments
    assert any(finding.startswith("fsck") for each in record.rounds for finding in each.findings)
    assert list(logs.glob("*-n1/ocfs2_controld.jsonl"))
    with (logs / "disk0").open("rb") as disk:
        assert b"OCFSV2" in disk.read(1 << 20)


@pytest.mark.apart
def test_checks_report_both_faults_of_direct_writes_with_the_old_settings(tmp_path):
    """A growing qcow2 image loses writes only in a race, which not every round meets."""
    plan = Plan(0, FASTEST, 2, WAIVED, ("ocfs2",), MEGABYTES, fencing="delay = 0", **PATIENT)
    plan, lines = replace(plan, waives_modules=True, unsafe_images=True), []

    def unreported():
        return {"qcow2", "raw"} - set(re.findall(r"images damaged: \S*busy\d+\.(\w+)", "\n".join(lines)))

    try:
        record = series.run(plan, ["failure-while-filling-images"] * 15, tmp_path, unreported, lines.append)
    except Unavailable as why:
        pytest.skip(str(why))
    assert not unreported(), lines
    assert record.lost_image_writes
    assert not record.lost_files


@pytest.mark.apart
def test_a_node_that_boots_during_its_fence_by_sbd_is_not_switched_off_again(tmp_path, monkeypatch):
    """Its corosync starts slowly, because a node that has rejoined needs no second attempt."""
    monkeypatch.setattr("tests.failures.fencing.before_corosync", lambda plan: f"{before_corosync(plan)}; sleep 30")
    plan = Plan(0, FASTEST, 3, "sbd", ("ocfs2",), token=12_000, why_patient="the guest must boot before it is missed")
    assert play(plan, ["quick-reboot"], tmp_path).rounds[1][:3] == ("quick-reboot", 1, "passed")


@pytest.mark.apart
def test_checks_report_a_second_replay_if_the_daemons_lack_the_hold(tmp_path):
    plan = Plan(0, FASTEST, 2, "scsi", ("gfs2",), paths=1, without_hold=True)
    played = play(plan, ["power-cut-with-a-slow-array"], tmp_path).rounds[1]
    assert any("a journal twice" in finding for finding in played.findings)
    assert played.outcome == "failed"
