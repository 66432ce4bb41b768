"""Two nodes on real corosync with the driver dlm, fenced by Debian's fence_dummy."""

import re
import sys
from contextlib import contextmanager

import pytest

from tests.process.lab import OCFS2, until
from tests.real.corosync import cluster
from tests.real.corosync.lab import RealLab, Settings
from tests.real.corosync.rings import SWITCH
from tests.real.fence.agents import agent, device, plug

pytestmark = pytest.mark.process

TWO = Settings(fencing="manual", grace=300.0, join_delay=300.0, corosync=cluster.Settings(two_node=True, token=2000))


@contextmanager
def fenced_by_dummy(directory, keys="", of_device="", *, wired=False):
    """A lab whose nodes have their plugs at DIRECTORY/NAME/plug. If wired, a plug that goes off takes the power."""
    with RealLab.of(2, TWO, daemons=False) as lab:
        table = f'kind = "agents"\n{keys}\n'
        for name in lab.nodes:
            (directory / name).mkdir()
            file = plug(directory / name / "plug")
            wire = f"grep -q on {file} || {sys.executable} -m {SWITCH} --home {lab.sandbox.root} kill {name} || exit 1"
            program = agent("fence_dummy", directory / name, wire if wired else "")
            table += device(name, program, of_device, status_file=file)
        for node in lab.nodes.values():
            text = node.home.config.read_text().replace('driver = "sandbox"', 'driver = "dlm"')
            text = re.sub(r"(?m)^join = .*\n", "", text).replace("[timeouts]", "[timeouts]\njoin = 120")
            node.home.config.write_text(text.replace('kind = "manual"', table))
        lab.start_daemons(*lab.nodes)
        yield lab


def typed(node, *words, code=0):
    tool = node.tool("hb_ctl", *words)
    assert tool.wait() == code, tool.said()
    return tool.said()


def until_tested(node, *, ok):
    node.until_ocfs2(f"its test is {ok}", lambda report: [test.ok for test in report.fencing.tests] == [ok])


@pytest.mark.parametrize("cuts", [pytest.param(1, marks=pytest.mark.long), pytest.param(10, marks=pytest.mark.apart)])
def test_exactly_one_survives_a_cut(tmp_path, cuts):
    # Nobody waits for the delay to end, so on a slow machine it may be long. The ten cuts have the default.
    with fenced_by_dummy(tmp_path, f'survivor = "n2"\n{"delay = 300" if cuts == 1 else ""}', wired=True) as lab:
        n1, n2, volume = lab["n1"], lab["n2"], lab.volume("vm")
        n2.mount(volume, "/vm")
        for cut in range(cuts):
            if cut:
                plug(tmp_path / "n1" / "plug")
                lab.heal()
                lab.power_on("n1")
                lab.rings(lab.nodes)
                n1.ready()
            n1.mount(volume, "/vm")
            n2.group(volume, members=["n1", "n2"])
            lab.cut(["n1"], ["n2"])
            n2.group(volume, members=["n2"], lost=[])
            assert (lab.is_on("n1"), lab.is_on("n2")) == (False, True)
        until("each fence is logged", lambda: len(n2.lines(OCFS2, "fence_answered", code=0)) >= cuts)
        assert n1.lines(OCFS2, "life_lost") or cuts == 1
        assert not n1.lines(OCFS2, "fence_begun")


@pytest.mark.long
def test_a_device_that_fails_is_an_action_before_it_is_needed(tmp_path):
    with fenced_by_dummy(tmp_path, of_device="unfence = true") as lab:
        n1, n2, file = lab["n1"], lab["n2"], tmp_path / "n2" / "plug"
        until_tested(n1, ok=True)
        assert n1.ocfs2().fencing.kind == "command"

        plug(file, "off")
        assert "on n2: ocfs2_ctl fence unfence" in typed(n1, "--fence-test", code=2)
        assert re.search("ACTION.* fencing of n2 has failed its test", typed(n1, "-I", code=2))
        typed(n2, "--unfence")
        assert "n2 is on" in typed(n1, "--fence-test", "N2")
        assert [test.ok for test in n1.ocfs2().fencing.tests] == [True]

        n1.kill(OCFS2)
        n1.home.config.write_text(n1.home.config.read_text().replace("[fencing]", "[fencing]\ntest_every = 2"))
        n1.start(OCFS2)
        until_tested(n1, ok=True)
        plug(file, "broken")
        until_tested(n1, ok=False)

        n2.mount(lab.volume("vm"), "/vm")
        plug(file, "off")
        assert "reboot it" in typed(n2, "--unfence", code=1)
        assert file.read_text() == "off"
