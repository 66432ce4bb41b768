"""POSIX locks on a real kernel. plocks.py has the command for all scenes, and for dlm_controld beside ours."""

import pytest

from tests.real.vm import health_scenes, ping_pong
from tests.real.vm import plock_scenes as scenes
from tests.real.vm.stock import Rig, stock

pytestmark = [pytest.mark.slow, pytest.mark.long]


def test_locks_hold_across_nodes_restarts_and_a_death():
    with stock(Rig(kind="uml")) as cluster:
        scenes.equip(cluster)
        scenes.rules(cluster)
        scenes.restarts(cluster)
        scenes.sqlite(cluster, rows=40)
        ping_pong.check_coherence(cluster, "-rw")
        health_scenes.start_syslog(cluster, 1)
        scenes.death(cluster)
        # This saves test_health.py a cluster of its own in CI.
        health_scenes.check_replay(cluster)
        health_scenes.check_history(cluster, 1)
