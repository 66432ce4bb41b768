"""Old and new daemons in one cluster compute the same table from the same messages."""

from pathlib import Path

import pytest

from ocfs2_controld.group import delivery, views
from protocol.handshake import Version
from tests.cluster.invariants import InvariantViolation
from tests.releases import RELEASES
from tests.simulation.dlm import DlmRun
from tests.simulation.older import BY_MINOR, Compared, NoHistory, load, unpack
from tests.simulation.scheduler import Run
from tests.support.scenarios import ONLY_A_TABLE_WITHOUT_N2
from tests.transcripts.cluster_commands import Interpreter


def beside(minor: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Compared:
    try:
        unpack(tmp_path, BY_MINOR[minor])
    except NoHistory as why:
        pytest.skip(f"the old version needs the repository's history, which is not available: {why}")
    both = Compared(load(tmp_path), (views.reconcile, delivery.apply), {})
    monkeypatch.setattr(views, "reconcile", both.reconcile)
    monkeypatch.setattr(delivery, "apply", both.apply)
    return both


@pytest.mark.long
def test_old_and_new_daemons_compute_the_same_table(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    both = beside(0, tmp_path, monkeypatch)
    runs = [run for run in map(Run, range(120)) if run.cluster.versions]
    for run in runs:
        run.go()
    assert both.changes > 100
    assert both.words > 1000


@pytest.mark.long
def test_the_rules_of_version_1_1_apply_with_a_daemon_of_that_version(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    both = beside(1, tmp_path, monkeypatch)
    for run in map(Run, range(10)):
        run.cluster.versions = {1: Version(1, 1)}
        run.go()
    assert both.changes > 20
    # Where the two differ: the rules `unseen` and `doomed`.
    for lines in (
        "running 2 F n1; kill n1 ocfs2; kill n2 ocfs2; start n2 ocfs2; start n1 ocfs2",
        (
            "running 3 F n1 n2; kill n2 ocfs2; kill n3 ocfs2; cut n1 | n2 n3; kill n1 ocfs2; start n2 ocfs2;"
            "start n3 ocfs2; heal; start n1 ocfs2"
        ),
    ):
        trace = Interpreter()
        trace.play(f"set version n2 1.1; {lines}")
        assert not trace.cluster.nodes[1].power


@pytest.mark.long
def test_the_rules_of_version_1_2_apply_with_a_daemon_of_that_version(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    both = beside(2, tmp_path, monkeypatch)
    for run in (*map(Run, range(3)), *map(DlmRun, range(5))):
        run.cluster.versions = {1: Version(1, 2)}
        run.go()
    assert both.changes > 20


@pytest.mark.long
def test_the_rules_of_version_1_3_apply_with_a_daemon_of_that_version(tmp_path, monkeypatch):
    """In each scenario, version 1.4 would compute a different table."""
    both = beside(3, tmp_path, monkeypatch)
    for lines in (
        "set two nodes; running 2 F n1 n2; engine n2 hang; kill n1 o2cb; lie n1 n2; engine n2 resume",
        "running 3 F n1 n2 n3; fail n3; strike 3; kill n1 ocfs2; kill n2 ocfs2; start n1 ocfs2; start n2 ocfs2",
        "running 3 F n1 n2; fail n3; kill n1 ocfs2; kill n2 ocfs2; start n1 ocfs2; start n2 ocfs2",
    ):
        trace = Interpreter()
        trace.play(f"set driver dlm; set fencing manual; set version n1 1.3; {lines}")
    for run in map(DlmRun, range(3)):
        run.cluster.versions = {1: Version(1, 3)}
        run.go()
    assert both.changes > 20


@pytest.mark.parametrize("minor", sorted({release.group_minor for release in RELEASES})[-2:])
def test_the_last_releases_compute_the_same_table(minor, tmp_path, monkeypatch):
    both = beside(minor, tmp_path, monkeypatch)
    for run in map(DlmRun, range(5)):
        run.cluster.versions = {1: Version(1, minor)}
        run.go()
    assert both.changes > 20


def test_the_rules_of_version_1_5_apply_with_a_daemon_of_that_version(tmp_path, monkeypatch):
    """Version 1.6 would list n2 as lost. That is the safe result, but all members must compute the same table."""
    both = beside(5, tmp_path, monkeypatch)
    with pytest.raises(InvariantViolation, match="a failed node is removed before it is fenced"):
        Interpreter().play(f"set driver dlm; set fencing manual; set version n3 1.5; {ONLY_A_TABLE_WITHOUT_N2}")
    assert both.changes
