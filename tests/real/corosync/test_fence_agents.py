"""Two nodes on real corosync with the driver dlm, fenced by Debian's fence_dummy."""

import re

import pytest

from tests.process.lab import OCFS2, until
from tests.real.fence.agents import plug
from tests.support.corosync_nodes import fenced_by_dummy, typed

pytestmark = pytest.mark.process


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
def test_failing_device_is_reported_as_action_before_it_is_needed(tmp_path):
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
