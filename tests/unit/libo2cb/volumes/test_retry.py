"""Which failed mounts are repeated. tests/real/vm/test_mount_retry.py has the real systemd."""

import errno

import pytest

from libo2cb.status.schema import RefusedJoin
from libo2cb.volumes.retry import DETECTION_SECONDS, Attempt, Watch, decide, is_disturbed
from tests.unit import samples


@pytest.mark.parametrize(
    ("looks", "expected"),
    [
        ("RUNNING! RUNNING FAILED", ["repeat"]),
        ("FAILED FAILED!", ["repeat"]),
        ("FAILED FAILED FAILED FAILED!", ["give up"]),
        ("QUEUED! RUNNING FAILED FAILED FAILED", ["give up"]),
        ("FAILED! FAILED FAILED FAILED", ["repeat", "give up"]),
        ("FAILED! QUEUED! FAILED!", ["repeat", "repeat"]),
        ("RUNNING! ENDED FAILED!", []),
    ],
)
def test_a_mount_is_repeated_only_after_a_disturbance_of_that_attempt(looks, expected):
    """A look with ! finds the cluster disturbed. Two pauses between looks make up the time for detection."""
    watched, done = {"/m": Watch()}, []
    for index, look in enumerate(looks.split()):
        attempts = {"/m": Attempt[look.rstrip("!")]}
        watched, repeat, give_up = decide(watched, attempts, index * DETECTION_SECONDS / 2, disturbed="!" in look)
        done += ["repeat"] * len(repeat) + ["give up"] * len(give_up)
    assert done == expected


def test_the_pause_doubles_with_each_failure_up_to_a_limit():
    watched, pauses = {"/m": Watch()}, []
    for now in range(2000):
        for attempt in (Attempt.QUEUED, Attempt.RUNNING, Attempt.FAILED):
            watched = decide(watched, {"/m": attempt}, now, disturbed=True).watched
        pauses.append(watched["/m"].pause)
    assert pauses[:7] == [0, 10, 20, 40, 80, 160, 300]
    assert set(pauses[7:]) == {300}


def test_what_counts_as_a_disturbance():
    calm = samples.healthy().ocfs2

    def refused(number, ago):
        return {"refused_joins": (RefusedJoin(lockspace="a", errno=number, why="", ago=ago, at=""),)}

    for change in ({}, refused(errno.ETIMEDOUT, 9), refused(errno.EHOSTUNREACH, 1)):
        assert not is_disturbed(calm, calm.model_copy(update=change), 3)
    other_ring = {"engine": calm.engine.model_copy(update={"ring": "9.99"})}
    for change in (other_ring, {"pid": calm.pid + 1}, {"ready": False}, refused(errno.ETIMEDOUT, 1)):
        assert is_disturbed(calm, calm.model_copy(update=change), 3)
    assert is_disturbed(calm, None, 3)
    assert is_disturbed(samples.dead().ocfs2, samples.dead().ocfs2, 3)
