"""The command that a boot waits for before systemd mounts a volume."""

import pytest

from libo2cb.sandbox.homes import NodeSettings
from tests.process.conftest import Up
from tests.process.lab import DAEMONS
from tests.support.waiting import until

pytestmark = pytest.mark.process


@pytest.mark.long
def test_wait_survives_absent_daemons_and_refusals_until_an_unseen_node_is_fenced(up: Up) -> None:
    lab = up(3, NodeSettings(driver="dlm", fencing="manual", mount=1, join_delay=0), daemons=False)
    lab.power_off("n3")
    waiter = lab["n1"].tool("admitted")
    until("it reports that the daemons are missing", lambda: "no cluster yet" in waiter.printed() or None)
    for name in ("n1", "n2"):
        for daemon in DAEMONS:
            lab[name].start(daemon)
    lab["n2"].ready()
    until(
        "a request has timed out",
        lambda: any("still waiting" in line and "n3" in line for line in waiter.printed().splitlines()) or None,
    )
    assert not waiter.ended()
    lab["n1"].fenced("n3")
    waiter.check()
    lab["n1"].until_ocfs2("nothing is left of it", lambda report: not report.groups and not report.waits)
