"""Rules 1 to 7 hold in all variants of their scenarios, and no scenario passes without its rule."""

import inspect
import textwrap

import pytest

from libo2cb.engine.o2cb import log, roster, witness
from libo2cb.engine.o2cb.follower import Follower
from tests.o2hb import simulation
from tests.o2hb.cluster import HeartbeatCluster, InvariantViolation
from tests.o2hb.kernel import DEAD
from tests.o2hb.search import SCENARIOS, restart_heartbeat, writes_are_delayed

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
    "5: a new heartbeat proves a reboot": (
        roster._judged,
        "return entry._replace(member=False) if",
        "return entry._replace(member=False, armed=entry.armed * (number not in facts.live)) if",
    ),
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


def test_a_quick_reboot_looks_like_a_restarted_heartbeat_and_so_asks_for_the_operator():
    rebooted, running = HeartbeatCluster.running(2), HeartbeatCluster.running(2)
    rebooted.power_off(2)
    rebooted.wait(DEAD + 8)
    rebooted.boot(2)
    restart_heartbeat(running, 8, DEAD, stop_is_written=False)
    for _ in range(4 * DEAD):
        rebooted.wait(1)
        running.wait(1)
        assert rebooted.nodes[1].process.witness == running.nodes[1].process.witness
    assert running.nodes[2].lockspace

    def why():
        return roster.why_no_fence(rebooted.roster, rebooted.nodes[1].process.witnesses(), 2)

    assert "was restarted, so it may still be running, or have rebooted without its network" in why()
    rebooted.stop_heartbeat(2)  # with local heartbeat, the mount that fails does that
    rebooted.wait(DEAD)
    assert "was stopped, so it may still be running, or have rebooted without its network" in why()


def test_two_random_histories_violate_no_guarantee():
    assert sum(map(simulation.run, range(2))) > 0


@pytest.mark.apart
def test_200_random_histories_violate_no_guarantee():
    assert sum(map(simulation.run, range(200))) > 200


@pytest.mark.apart
def test_rule_7_holds_second_by_second():
    writes_are_delayed(step=1)
