"""Rules 1 to 7 hold in all variants of their scenarios, and no scenario passes without its rule."""

import inspect
import textwrap

import pytest

from libo2cb.engine.o2cb import log, roster, witness
from libo2cb.engine.o2cb.follower import Follower
from tests.o2hb import simulation
from tests.o2hb.cluster import InvariantViolation
from tests.o2hb.search import SCENARIOS, writes_are_delayed

REMOVALS = {
    "1: no sync": (log.Log.append, "self._directory.sync()", "pass"),
    "2: the predecessor is not read again": (
        log.Log.read,
        "before = self._link(self.position)",
        "before = _Link('', self._last_id, '', '') if self._last_id else self._link(self.position)",
    ),
    "3: the log is read after the kernel": (
        Follower._write,
        "wanted = next_roster(",
        "self._read(log); wanted = next_roster(",
    ),
    "4: no pin": (Follower._intent, "self.machine.pin()", "pass"),
    "4: leaving under a lockspace": (Follower._intent, "self.machine.dlm_in_use()", "False"),
    "5: dead in o2hb is fenced": (roster._judged, " and is_reset(facts.witnesses, number, entry.armed)", ""),
    "6: anybody proves silence": (witness.why_unprovable, "beat.count < MIN_BEATS", "False"),
    "7: one dead time": (witness._is_silent, "2 * beat", "beat"),
    "7: our own stall is ignored": (witness._is_silent, "max(beat.latest, witness.steady_since)", "beat.latest"),
}


@pytest.fixture(autouse=True)
def short_log(monkeypatch):
    monkeypatch.setattr(log, "KEPT_RECORDS", 16)
    monkeypatch.setattr(log, "TRIM_INTERVAL", 4)


def remove(monkeypatch, name):
    function, old, new = REMOVALS[name]
    source, edited = textwrap.dedent(inspect.getsource(function)), {}
    assert source.count(old) == 1
    exec(source.replace(old, new), function.__globals__, edited)  # noqa: S102 (our own source)
    monkeypatch.setattr(function, "__code__", edited[function.__name__].__code__)


@pytest.mark.parametrize("rule", SCENARIOS)
def test_rule_holds_in_every_variant_of_its_scenario(rule):
    assert SCENARIOS[rule]() > 0


@pytest.mark.parametrize("name", REMOVALS)
def test_scenario_fails_without_its_rule(monkeypatch, name):
    remove(monkeypatch, name)
    with pytest.raises(InvariantViolation):
        SCENARIOS[int(name[0])]()


def test_two_random_histories_violate_no_guarantee():
    assert sum(map(simulation.run, range(2))) > 0


@pytest.mark.apart
def test_200_random_histories_violate_no_guarantee():
    assert sum(map(simulation.run, range(200))) > 200


@pytest.mark.apart
def test_rule_7_holds_second_by_second():
    writes_are_delayed(step=1)
