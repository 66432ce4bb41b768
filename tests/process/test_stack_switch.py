"""Real daemons on the sandbox, restarted after controld.toml was edited, and with time-outs that differ."""

import signal

import pytest

from libo2cb.daemon.running_stack import RECORD
from libo2cb.kernel.o2cb.timeouts import read_timeouts
from libo2cb.sandbox.homes import NodeSettings
from tests.process.lab import CLUSTER, DAEMONS, O2CB, OCFS2, Lab

pytestmark = pytest.mark.process


def edit(node, old, new):
    text = node.home.config.read_text()
    assert old in text
    node.home.config.write_text(text.replace(old, new))


def ctl(node, *arguments):
    tool = node.tool("hb_ctl", *arguments)
    return tool.wait(), tool.printed()


@pytest.mark.long
def test_another_driver_is_refused_under_a_mount_and_the_way_back_works():
    with Lab.up(1, NodeSettings(driver="dlm")) as lab:
        n1 = lab["n1"]
        n1.mount(lab.volume("vm"), "/vm")
        edit(n1, 'driver = "dlm"', 'driver = "classic"')
        way_back = 'write kernel.driver = "dlm" into controld.toml again'
        for arguments, code in ((["--replace"], 1), (["-I"], 2)):
            result, output = ctl(n1, *arguments)
            assert (result, way_back in output) == (code, True), output
        for daemon in DAEMONS:
            n1.kill(daemon)
        (n1.home.run / RECORD).unlink()  # as if it could not be written
        for refused in [n1.start_again(daemon) for daemon in DAEMONS]:
            assert (refused.wait(), way_back in refused.printed()) == (1, True), refused.printed()

        edit(n1, 'driver = "classic"', 'driver = "dlm"')
        for daemon in DAEMONS:
            n1.start(daemon)
        n1.ready()
        n1.umount("/vm")

        edit(n1, 'driver = "dlm"', 'driver = "sandbox"')
        n1.until_ocfs2("the lockspace is gone", lambda report: not report.groups)
        for daemon in (OCFS2, O2CB):
            n1.signal(daemon, signal.SIGTERM)
            assert n1.exit_code(daemon) == 0
        assert not (n1.home.run / RECORD).exists()
        assert n1.calls("mkdir") == []


@pytest.mark.long
def test_timeouts_are_written_first_and_compared_with_the_nodes_that_have_them():
    with Lab.up(3, daemons=False) as lab:
        for name, threshold in (("n1", 31), ("n2", 61)):  # n3 takes no part
            edit(lab[name], "[log]", f"[o2cb]\ndead_threshold = {threshold}\nidle_timeout_ms = 9000\n[log]")
        for node in lab.nodes.values():
            node.start(O2CB)
        n1, n2, n3 = lab.nodes.values()
        for node in (n1, n2):
            node.until_o2cb("a difference", lambda report: report.ready and bool(report.heartbeat.mismatches))
        assert "o2cb.dead_threshold is 61 on n2, but 31 on this node" in ctl(n1, "-I")[1]
        assert [(it.node, it.other, it.value) for it in n2.o2cb().heartbeat.mismatches] == [("n1", 31, 61)]
        assert n3.until_o2cb("ready", lambda report: report.ready).heartbeat is None
        calls = n2.calls("write", "mkdir")
        assert calls.index(f"write {CLUSTER}/heartbeat/dead_threshold") < calls.index(f"mkdir {CLUSTER}/node/n2")

        n2.kill(O2CB)
        edit(n2, "= 61", "= 31")
        n2.start(O2CB)
        n2.until_o2cb("the new value", lambda report: report.heartbeat.timeouts.get("dead_threshold") == 31)
        n1.until_o2cb("no difference", lambda report: not report.heartbeat.mismatches)
        assert read_timeouts(n2.kernel, CLUSTER) == read_timeouts(n1.kernel, CLUSTER)
