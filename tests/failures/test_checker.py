"""The check that status does not say OK while a writer hangs, with a guest whose answers are given."""

from contextlib import closing, contextmanager, nullcontext
from types import SimpleNamespace

import pytest

from tests.failures import checker

OK = (0, "OK  cluster demo, 2/3 nodes")
FROZEN = (2, "FROZEN 9 s  0: n3 is being fenced")
LAST_STEP = (1, "CHANGING 3 s  0: lock recovery is in its last step on n1  [recovery_last_step]")
WRONG = checker.Finding("status OK", "n1 said OK while /mnt/0 hung")


@pytest.fixture
def ask(tmp_path, monkeypatch):
    """Returns the findings about a writer whose progress was 7."""
    monkeypatch.setattr(checker, "STATUS_SECONDS", 0)

    def findings(answers, progress, resting):
        results = (SimpleNamespace(code=code, out=out) for code, out in answers)
        writer = SimpleNamespace(point="/mnt/0", progress=progress, errors=list)
        guest = SimpleNamespace(out=tmp_path, run=lambda _: next(results))
        boot = SimpleNamespace(number=1, guest=guest, lives=True, jobs=[writer])
        plan, workload = SimpleNamespace(detection=6.6), SimpleNamespace(rest=0, resting=resting)
        cluster = SimpleNamespace(ctl="ocfs2_ctl", plan=plan, workload=workload, boots=[], running=[])
        with closing(checker.Checker(cluster)) as watching:
            watching._ask_status(boot, writer, progress=7, since=0.0)
        return watching.findings

    return findings


@pytest.mark.parametrize(
    ("answers", "is_wrong"),
    [
        pytest.param([FROZEN], False, id="it reports the hang"),
        pytest.param([OK, LAST_STEP], False, id="it reports a long recovery a moment later"),
        pytest.param([OK, OK, OK, OK], True, id="it keeps saying OK"),
        pytest.param([OK, FROZEN, FROZEN, FROZEN], True, id="it reports anything else too late"),
    ],
)
def test_ok_beside_a_hanging_writer_is_excused_only_by_a_long_recovery(ask, answers, is_wrong):
    assert ask(answers, lambda: 7, lambda: nullcontext(enter_result=False)) == [WRONG] * is_wrong


@pytest.mark.parametrize("goes_on", [True, False])
def test_beside_large_writers_a_writer_hangs_only_if_it_does_so_while_they_rest(ask, goes_on):
    lines = [7]

    @contextmanager
    def resting():
        lines[0] += goes_on
        yield True

    assert ask([OK] * 4, lambda: lines[0], resting) == ([] if goes_on else [WRONG])
