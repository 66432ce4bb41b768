"""POSIX locks on a real kernel. plocks.py has the command for all scenarios, and for dlm_controld beside ours."""

import pytest

from tests.real.vm import health_scenarios
from tests.real.vm import plock_scenarios as scenarios
from tests.real.vm.lab import ping_pong
from tests.real.vm.lab.stock import Rig, stock

pytestmark = [pytest.mark.slow, pytest.mark.long]


def test_locks_hold_across_nodes_restarts_and_a_death():
    with stock(Rig(suite="")) as cluster:
        scenarios.equip(cluster)
        scenarios.rules(cluster)
        scenarios.restarts(cluster)
        scenarios.sqlite(cluster, rows=40)
        ping_pong.check_coherence(cluster, "-rw")
        health_scenarios.start_syslog(cluster, 1)
        scenarios.death(cluster)
        # This saves test_health.py a cluster of its own in CI.
        health_scenarios.check_replay(cluster)
        health_scenarios.check_history(cluster, 1)
