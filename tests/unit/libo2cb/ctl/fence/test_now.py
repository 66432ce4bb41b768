"""The confirmation of `fence now`, and how it handles the daemon's replies."""

import io

import pytest

from libo2cb.command import common
from libo2cb.command.common import Failure
from libo2cb.config import parse
from libo2cb.ctl.fence import ack as fence_ack
from libo2cb.ctl.fence import now as fence_now
from ocfs2_controld.core.settings import FencingKind
from protocol import client
from tests.support.reports import report
from tests.unit import samples
from tests.unit.group_scenarios import mounted

CONFIG = parse('[engine]\nkind = "corosync"\n[kernel]\ndriver = "dlm"\n')


class Terminal(io.StringIO):
    def isatty(self):
        return True


@pytest.fixture
def run(monkeypatch):
    """Type a line on n1, and return the requests that the daemon received."""

    def typed(line, answer=None, fencing=FencingKind.AUTOMATIC):
        sent = []
        status = report(mounted(fencing=fencing), 1)
        monkeypatch.setattr(common, "ask_for", lambda *_: status)
        monkeypatch.setattr(fence_now, "ask", lambda *args: sent.append(args[3]) or answer or client.Status(0, "OK"))
        monkeypatch.setattr("sys.stdin", Terminal(line))
        fence_now.fence_now(CONFIG, "n2", sure=False)
        return sent

    return typed


def test_typing_the_node_name_confirms(run, capsys):
    assert run("n2\n") == [client.Fence("n2")]
    assert "n2 is running and uses F" in capsys.readouterr().err


@pytest.mark.parametrize("line", ["", "\n", "y\n", "n3\n"])
def test_any_other_input_cancels(run, line):
    with pytest.raises(Failure, match="nothing was fenced"):
        run(line)


def test_manual_fencing_is_refused_before_the_prompt(run, capsys):
    with pytest.raises(Failure, match="fence ack"):
        run("n2\n", fencing=FencingKind.MANUAL)
    assert not capsys.readouterr().err


def test_a_failed_fence_is_reported_as_an_error(run):
    with pytest.raises(Failure, match="n2 was not fenced: no route"):
        run("n2\n", client.Status(5, "no route"))


def test_both_prompts_name_lockspaces_in_full(monkeypatch, capsys):
    dead = samples.dead().ocfs2
    group = dead.groups[0].model_copy(update={"fs": "lvm_global", "label": None})
    status = dead.model_copy(update={"driver": "dlm", "groups": (group,)})
    monkeypatch.setattr(common, "ask_for", lambda *_: status)
    monkeypatch.setattr("sys.stdin", Terminal(""))
    with pytest.raises(Failure):
        fence_now.fence_now(CONFIG, "n2", sure=False)
    assert "uses lvm_global" in capsys.readouterr().err
    with pytest.raises(Failure):
        fence_ack.acknowledge(CONFIG, "n3", sure=False)
    assert "lvm_global" in capsys.readouterr().err
