"""The kernel executor on the sandbox's fs/dlm, when calls fail."""

from errno import EBUSY, EMFILE, ENOENT

import pytest

from libo2cb.kernel.dlm.port import Running, Waits
from ocfs2_controld.core.actions import CallKernel
from ocfs2_controld.core.events import Call
from ocfs2_controld.drivers.dlm.kernel import LockspaceCalls
from tests.kernel.dlm_lab import CLUSTER, PORT, dlm_lab


@pytest.fixture
def lab(tmp_path):
    with dlm_lab(tmp_path) as lab:
        lab.up()
        yield lab


def executor(lab, pause=lambda call, refusal: pytest.fail(f"{call}: {refusal}")):
    return LockspaceCalls(lab.lockspaces, lab.nodes, PORT, pause)


def errnos(of, *calls):
    return [done.errno for done in of.carry_out("", [CallKernel(call, "F") for call in calls])]


def test_stop_is_retried_until_it_succeeds(lab, monkeypatch):
    def write(*_):
        raise OSError(EMFILE, "no descriptor is left")

    def pause(_call, refusal):
        refused.append(refusal.errno)
        if len(refused) == 3:
            monkeypatch.undo()

    refused = []
    lab.joined()
    monkeypatch.setattr(lab.fs, "write", write)
    assert errnos(executor(lab, pause), Call.STOP) == []
    assert refused == [EMFILE] * 3
    assert lab.lockspaces.lockspaces()[0].running is Running.STOPPED


def test_vanished_lockspace_accepts_stop_and_answer_but_not_start(lab):
    assert errnos(executor(lab), Call.STOP, Call.ANSWER, Call.START) == [ENOENT]


def test_join_that_cannot_be_accepted_fails_at_once(lab):
    program = lab.join("F")
    lab.event("F", Waits.JOIN)
    assert errnos(executor(lab), Call.ANSWER) == [EBUSY]
    assert program.answer() == "EIO"


def test_half_created_link_is_completed(lab):
    lab.joined()
    lab.lockspaces.stop("F")
    lab.fs.mkdir(f"{CLUSTER}/spaces/F/nodes/2")
    assert executor(lab).found().lockspaces[0].links == (1, 2)
    assert errnos(executor(lab), Call.START) == [0]
