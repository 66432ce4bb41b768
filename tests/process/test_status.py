"""Status of real daemons: REPORT follows the schema, and ocfs2_ctl status has the right exit codes."""

import json
import signal

import pytest

from libo2cb.ctl.history import logs
from libo2cb.ctl.history.incidents import EVENTS, incidents
from libo2cb.sandbox.homes import NodeSettings
from libo2cb.status.schema import O2cbReport, Ocfs2Report, dump, parse
from tests.process.conftest import Up
from tests.process.lab import DAEMONS, O2CB, OCFS2, Node, until

pytestmark = pytest.mark.process


def status(node: Node) -> tuple[int, str]:
    """Exit code and text of ocfs2_ctl status."""
    tool = node.tool("hb_ctl", "-I")
    return tool.wait(), tool.printed()


def test_status_follows_healthy_stopped_and_unreachable_states(up: Up) -> None:
    lab = up(2, NodeSettings(fencing="manual"))
    n1, n2, vm = lab["n1"], lab["n2"], lab.volume("vm")
    for node in (n1, n2):
        node.mount(vm, "/vm")
    n1.group(vm, members=["n1", "n2"], links=[1, 2])
    lab.rest()

    for kind, report in ((O2cbReport, n1.o2cb()), (Ocfs2Report, n1.ocfs2())):
        assert report is not None
        assert (report.cluster, report.local, report.local_name, report.ready) == ("demo", 1, "n1", True)
        assert report.engine.up
        assert report.engine.votes == "2/2"
        assert parse(dump(report), kind) == report
    code, text = status(n1)
    assert code == 0, text
    assert text.startswith("OK")
    as_json = n1.tool("hb_ctl", "-I", "--json")
    assert as_json.wait() == 0
    document = json.loads(as_json.printed())
    assert (document["exit"], document["findings"], document["silent"]) == (0, [], [])
    assert document["ocfs2"]["groups"][0]["fs"] == vm.uuid

    lab.power_off("n2")
    n1.group(vm, "stopped", lost=["n2"])
    code, text = status(n1)
    assert code == 2, text
    assert text.startswith("STOPPED")
    assert "fence ack n2" in text
    n1.fenced("n2")
    n1.event(O2CB, "node_removed", number=2)
    n1.group(vm, members=["n1"], links=[1])
    lab.rest()
    assert n1.status() == 0
    [totals] = n1.ocfs2().counters.lockspaces
    assert totals.recoveries == 1
    assert 0 < totals.last_recovery_seconds < totals.stopped_seconds, "n2's mount stopped it too"
    incident = incidents(logs.read([n1.home.log], EVENTS))[-1]
    assert (incident.summary, incident.ended) == ("n2 failed and was fenced", True)
    assert incident.notes == (
        "an operator confirmed on n1 that n2 was off",
        "only n2 can tell why: run ocfs2_ctl history there",
    )
    assert [phase.step for phase in incident.lanes[0].phases] == ["stop", "fence", "node removal", "lock recovery"]

    for daemon in DAEMONS:
        n1.kill(daemon)
        code, text = status(n1)
        assert code == 3, text
        assert daemon in text
        assert "/vm" in text
        n1.start(daemon)
        n1.ready()
    n1.group(vm, members=["n1"], links=[1])
    assert not n1.ocfs2().unfenced, "the new daemon knows that n2 was fenced"
    lab.rest()


@pytest.mark.long
def test_a_live_members_new_address_asks_for_its_unmount(up: Up) -> None:
    lab = up(2)
    n1, n2, vm = lab["n1"], lab["n2"], lab.volume("vm")
    for node in (n1, n2):
        node.mount(vm, "/vm")
    n1.group(vm, members=["n1", "n2"], links=[1, 2])
    lab.hub("readdress", node="n2", address="10.0.0.99")
    n1.queued("n2")
    until("status names the unmount", lambda: "  do   on n2, unmount" in status(n1)[1])
    code, text = status(n1)
    assert code == 2, text
    assert text.startswith("ACTION")
    assert "n2 has the new address 10.0.0.99, but the kernel still uses" in text
    n2.umount("/vm")
    until("n2 has its new address", lambda: n1.addresses().get("n2") == "10.0.0.99")
    lab.rest()
    assert n1.status() == 0


@pytest.mark.long
def test_status_names_why_a_daemon_exited_until_it_is_ready_again(up: Up) -> None:
    lab = up(1)
    n1 = lab["n1"]
    right = n1.home.config.read_text()
    for daemon in DAEMONS:
        n1.signal(daemon, signal.SIGTERM)
    assert [n1.exit_code(daemon) for daemon in DAEMONS] == [0, 0]
    assert "exited at" not in status(n1)[1], "a requested exit should not be reported"

    n1.home.config.write_text(right.replace("[cluster]", '[cluster]\nname = "other"'))
    n1.start(O2CB)
    assert n1.exit_code(O2CB) == 1
    for _ in range(2):  # a second start gives the same message
        code, text = status(n1)
        assert code == 3
        assert "the membership layer reports cluster demo, but cluster.name in the configuration is other" in text
        assert "do   fix that cause, then start it: o2cb_sandbox" in text
        n1.start(O2CB)
        assert n1.exit_code(O2CB) == 1

    n1.home.config.write_text(right)
    for daemon in DAEMONS:
        n1.start(daemon)
    n1.ready()
    n1.kill(O2CB)
    assert "it was killed, or has crashed" in status(n1)[1]
    n1.start(O2CB)
    n1.ready()


@pytest.mark.long
def test_hung_daemon_is_reported_as_not_answering(up: Up) -> None:
    lab = up(1)
    n1 = lab["n1"]
    n1.freeze(OCFS2)
    code, text = status(n1)
    assert code == 3, text
    assert "ocfs2_controld does not answer" in text
    n1.thaw(OCFS2)
    n1.ready()
    n1.signal(OCFS2, signal.SIGTERM)
    n1.signal(O2CB, signal.SIGTERM)
    assert [n1.exit_code(daemon) for daemon in DAEMONS] == [0, 0]
