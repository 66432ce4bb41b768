"""The running totals of the report."""

from libo2cb.events import Event, log
from libo2cb.status.counters import Tally


def tally_of(*events):
    tally = Tally()
    for now, event, fields in ((0, Event.REGION_MADE, {}), *events):
        tally.count(log(event, fs="vm", **fields), now)
    return tally


def test_every_stop_is_counted_but_only_a_failure_is_a_recovery():
    tally = tally_of(
        (10, Event.GROUP_STOPPED, {}),
        (11, Event.GROUP_STARTED, {"lost": []}),
        (20, Event.GROUP_STOPPED, {}),
        (21, Event.FENCE_BEGUN, {}),
        (22, Event.FENCE_FAILED, {}),
        (23, Event.FENCE_BEGUN, {}),
        (25, Event.GROUP_STARTED, {"lost": ["3/a"]}),
    )
    counters = tally.counters(99)
    [vm] = counters.lockspaces
    assert (counters.fence_attempts, counters.fence_failures) == (2, 1)
    assert (vm.stopped_seconds, vm.recoveries, vm.recovery_seconds, vm.last_recovery_seconds) == (6, 1, 5, 5)


def test_an_ongoing_stop_is_counted():
    tally = tally_of((10, Event.GROUP_STOPPED, {}))
    assert [tally.counters(now).lockspaces[0].stopped_seconds for now in (10, 40)] == [0, 30]


def test_the_counters_of_a_lockspace_are_dropped_when_it_is_left():
    assert tally_of((1, Event.REGION_REMOVED, {}), (2, Event.GROUP_STOPPED, {})).counters(3).lockspaces == ()
