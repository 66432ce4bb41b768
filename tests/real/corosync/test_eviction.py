"""A node that must leave but does not is evicted from corosync by one node, unless that would cost the quorum."""

import re
import sys
import time

import pytest

from tests.process.lab import OCFS2
from tests.real.corosync import cluster
from tests.real.corosync.lab import RealLab, Settings

pytestmark = pytest.mark.process

PUT_OUT = 255
"""The exit code of a corosync that another one has evicted."""


@pytest.mark.long
def test_node_with_a_hung_daemon_is_evicted_once_its_vote_is_not_needed() -> None:
    """n4 is off.

    n3 has nothing mounted and its daemon hangs, so it does not answer the state exchange when n2's restarts.
    """
    with RealLab.of(4, Settings(fencing="manual", grace=10.0)) as lab:
        n1, n2, n3 = lab["n1"], lab["n2"], lab["n3"]
        vm = lab.volume("vm")
        n1.mount(vm, "/vm")
        lab.power_off("n4")
        for name in ("n1", "n2", "n3"):
            lab[name].until_ocfs2("n4 is gone", lambda r: r.engine.members == (1, 2, 3) and r.ready)
        lab.rest()

        n3.freeze(OCFS2)
        n2.kill(OCFS2)
        n2.start(OCFS2)
        # It is expelled, and the others continue. It stays in the ring, because they need its vote for quorum.
        assert n1.event(OCFS2, "expelled")["peer"] == "n3"
        n2.mount(vm, "/vm")
        n1.until_ocfs2(
            "the report explains why n3 stays", lambda r: any("n3 is not evicted" in w.what for w in r.waits)
        )
        corosync = lab.cluster.seats[3].corosync
        assert corosync is not None
        assert corosync.poll() is None
        assert not n1.lines(OCFS2, "node_put_out")

        lab.power_on("n4")
        assert n1.event(OCFS2, "node_put_out")["peer"] == "n3"
        assert corosync.wait(60) == PUT_OUT
        for node in (n1, n2):
            node.until_ocfs2("n3 is gone", lambda r: r.engine.members == (1, 2, 4))
            node.group(vm, members=["n1", "n2"], links=[1, 2], lost=[])
        # That was no fence, and nobody needed one.
        assert not n1.lines(OCFS2, "life_fenced")
        assert not n2.lines(OCFS2, "node_put_out")
        n3.thaw(OCFS2)
        assert not lab.violations(), lab.final_violations()


@pytest.mark.apart
def test_an_eviction_does_not_reach_a_node_that_boots_before_its_death_is_noticed() -> None:
    with RealLab.of(3, Settings(driver="dlm", corosync=cluster.Settings(token=10_000)), daemons=False) as lab:
        n1, vm = lab["n1"], lab.volume("vm")
        # Like a fence at the storage, this one leaves its target running.
        n1.home.config.write_text(re.sub(r"(?m)^command = .*", 'command = ["/bin/true"]', n1.home.config.read_text()))
        lab.start_daemons(*lab.nodes)
        for node in lab.nodes.values():
            node.mount(vm, "/vm")
        lab.run(n1, [sys.executable, "-m", "libo2cb.ctl", "fence", "now", "--yes-i-am-sure", "n3"], {})
        n1.event(OCFS2, "expelled")
        lab.power_off("n3")
        time.sleep(15)  # the boot: longer than the token, and shorter than token and consensus
        lab.power_on("n3")
        lab["n3"].until_ocfs2("it is back", lambda r: r.ready and r.engine.quorate)
        lab["n3"].mount(vm, "/vm")
        assert not n1.lines(OCFS2, "node_put_out")
