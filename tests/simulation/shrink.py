"""Minimizes a failing run by omitting decisions as long as it fails in the same way.

It is deterministic: the same run shrinks to the same decisions. It removes long stretches first, then halves of what is
left, down to single decisions (Zeller's ddmin, without its complements). A decision that no longer applies is skipped.
"""

from collections.abc import Callable, Sequence

from tests.cluster.checked import InvariantViolation
from tests.simulation.faults import Decision
from tests.simulation.scheduler import Replay, Run

TRIES = 2000
"""The maximum number of replays."""


def kind_of(failure: BaseException) -> str:
    """What identifies a failure: the invariant and its text, without nodes, numbers and names."""
    text = f"{type(failure).__name__}: {failure}"
    return (
        "".join(c for c in text if not c.isdigit())[:66]
        if isinstance(failure, InvariantViolation)
        else type(failure).__name__
    )


def failure_of(run: Run | Replay) -> BaseException | None:
    """Return the failure of a run, or None if it satisfies all invariants."""
    try:
        run.go()
    except Exception as e:  # noqa: BLE001 (any exception is a failure)
        return e
    return None


def smaller(decisions: Sequence[Decision], fails: Callable[[Sequence[Decision]], bool], tries: int) -> list[Decision]:
    """The decisions without those that are not needed for `fails`."""
    now, size = list(decisions), max(1, len(decisions) // 2)
    while True:
        at, dropped = 0, False
        while at < len(now):
            if tries <= 0:
                return now
            tries -= 1
            without = now[:at] + now[at + size :]
            if fails(without):
                now, dropped = without, True
            else:
                at += size
        if size > 1:
            size //= 2
        elif not dropped:
            return now


def shrunk(run: Run, failure: BaseException, tries: int = TRIES) -> Replay:
    """Return the shortest replay found that fails as this run did. It has been run, so its trace is available.

    Args:
        run: a run that has failed.
        failure: its failure.
        tries: the maximum number of replays.

    Raises:
        AssertionError: replaying all decisions does not reproduce the failure, so the run was not deterministic.
    """
    kind = kind_of(failure)

    def fails(decisions: Sequence[Decision]) -> bool:
        again = failure_of(Replay(run, decisions))
        return again is not None and kind_of(again) == kind

    if not fails(run.decisions):
        raise AssertionError(f"seed {run.seed} does not fail again when its decisions are repeated: {failure}")
    last = Replay(run, smaller(run.decisions, fails, tries))
    failure_of(last)
    return last
