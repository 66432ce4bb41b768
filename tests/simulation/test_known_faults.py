"""The administration simulation finds the faults of release 0.2.0, and not in this one."""

import pytest

from tests.cluster.hosts import Method
from tests.cluster.invariants import InvariantViolation
from tests.cluster.previous_release import WITHOUT_SELF_CHECK, MixedReleases, released
from tests.simulation.administration import Administration, AdministrationRun
from tests.simulation.older import NoHistory
from tests.simulation.scheduler import begin
from tests.simulation.shrink import failure_of

SECOND_WRITER, LATE_HIT, NEEDLESS_RESET = "which can write", "previous boot hits it", "healthy, and resets itself"
WAIT = ("seconds", 100.0)


def mount(n):
    return ("mount", n, "F", False)


HIDE_N3 = (mount(3), WAIT, ("power loss", 2, False), ("partition", (3,)), ("boot", 2), ("resume", 1, False), mount(2))
FAULTS = {
    "paused node": (
        Method.POWER,
        SECOND_WRITER,
        [mount(2), ("power loss", 3, False), ("suspend", 1), ("boot", 3), *HIDE_N3],
    ),
    "fenced idle node": (
        Method.SCSI,
        SECOND_WRITER,
        [("shut down", 3), ("shut down", 2), ("partition", (1,)), ("boot", 2), ("boot", 3), *HIDE_N3],
    ),
    "member behind closed ports": (Method.PORT, SECOND_WRITER, [mount(1), ("partition", (1,)), *HIDE_N3]),
    "second level": (
        Method.POWER,
        LATE_HIT,
        [("device times", 8.0, 40.0), mount(3), ("power loss", 3, False), ("boot", 3), mount(3)],
    ),
    "one closed port": (
        Method.PORT,
        NEEDLESS_RESET,
        [mount(1), mount(3), ("close one port", 1), ("power loss", 3, False)],
    ),
}


@pytest.fixture(autouse=True)
def history():
    try:
        released(WITHOUT_SELF_CHECK)
    except NoHistory as why:
        pytest.skip(f"needs the repository's history: {why}")


def play(method, events, outdated):
    cluster = MixedReleases(3, method, 0)
    cluster.release, cluster.outdated = WITHOUT_SELF_CHECK, frozenset(outdated)
    begin(cluster)
    faults = Administration(cluster, cluster.narrate)
    for event in (*events, ("repair",)):
        faults.apply(*event)
        faults.on_seconds(0.5)


@pytest.mark.parametrize("name", FAULTS)
def test_a_known_fault_is_found_in_the_old_release_only(name):
    method, violation, events = FAULTS[name]
    with pytest.raises(InvariantViolation, match=violation):
        play(method, events, outdated=(1, 2, 3))
    play(method, events, outdated=())


@pytest.mark.apart
def test_random_runs_find_each_kind_in_the_old_release():
    missing = {(method, violation) for method, violation, _ in FAULTS.values()}
    for seed in range(5000):
        run = AdministrationRun(seed, size=3)
        if not run.beside_older and any(run.method is method for method, _ in missing):
            run.cluster.release, run.cluster.outdated = WITHOUT_SELF_CHECK, frozenset(run.cluster.nodes)
            failure = str(failure_of(run))
            missing -= {(run.method, violation) for _, violation in missing if violation in failure}
        if not missing:
            return
    pytest.fail(f"not found: {missing}")
