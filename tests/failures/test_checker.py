"""The check that status does not say OK while a writer hangs, with a guest whose answers are given."""

from contextlib import closing
from types import SimpleNamespace

import pytest

from tests.failures import checker

OK = (0, "OK  cluster demo, 2/3 nodes")
FROZEN = (2, "FROZEN 9 s  0: n3 is being fenced")
LAST_STEP = (1, "CHANGING 3 s  0: lock recovery is in its last step on n1  [recovery_last_step]")


@pytest.mark.parametrize(
    ("answers", "is_wrong"),
    [
        pytest.param([FROZEN], False, id="it reports the hang"),
        pytest.param([OK, LAST_STEP], False, id="it reports a long recovery a moment later"),
        pytest.param([OK, OK, OK, OK], True, id="it keeps saying OK"),
        pytest.param([OK, FROZEN, FROZEN, FROZEN], True, id="it reports anything else too late"),
    ],
)
def test_ok_beside_a_hanging_writer_is_excused_only_by_a_long_recovery(tmp_path, monkeypatch, answers, is_wrong):
    monkeypatch.setattr(checker, "STATUS_SECONDS", 0)
    results = (SimpleNamespace(code=code, out=out) for code, out in answers)
    writer = SimpleNamespace(point="/mnt/0", progress=lambda: 7, errors=list)
    guest = SimpleNamespace(out=tmp_path, run=lambda _: next(results))
    boot = SimpleNamespace(number=1, guest=guest, lives=True, jobs=[writer])
    plan, workload = SimpleNamespace(detection=6.6), SimpleNamespace(rest=0)
    cluster = SimpleNamespace(ctl="ocfs2_ctl", plan=plan, workload=workload, boots=[], running=[])
    with closing(checker.Checker(cluster)) as watching:
        watching._ask_status(boot, writer, progress=7, since=0.0)
    assert watching.findings == [checker.Finding("status OK", "n1 said OK while /mnt/0 hung")] * is_wrong
