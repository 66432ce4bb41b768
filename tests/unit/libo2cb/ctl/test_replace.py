"""`ocfs2_ctl replace` meets a daemon that is restarting already. real/vm/test_slow_restart.py has the real systemd."""

from types import SimpleNamespace

import pytest

from libo2cb.client.report import Unanswered
from libo2cb.command.common import Failure
from libo2cb.config import parse
from libo2cb.ctl import replace
from libo2cb.status.facts import NoAnswer
from protocol import client
from tests.support.systemctl_show import QUEUED, STOPPED, showing


@pytest.fixture
def config(tmp_path, monkeypatch):
    monkeypatch.setattr(replace.running_stack, "conflict", lambda _: None)
    return parse(f'engine.kind="corosync"\nkernel.driver="dlm"\nsockets.run="{tmp_path}"')


def report(*, has_engine=True):
    return SimpleNamespace(pid=700, incarnation="3f1c", engine=SimpleNamespace(up=has_engine))


@pytest.mark.parametrize(
    ("units", "waits"),
    [
        ({"o2cb_controld": {"ActiveState": "activating"}}, True),
        ({"o2cb_controld": {"ActiveState": "deactivating"}}, True),
        ({"o2cb_controld": {"ActiveState": "activating", "Result": "exit-code"}}, False),
        ({"o2cb_controld": {"ActiveState": "inactive"}}, False),
        ({"o2cb_controld": QUEUED}, True),
        ({"o2cb_controld": QUEUED, "corosync": {"ActiveState": "failed"}}, False),
        ({}, False),
    ],
)
def test_a_silent_daemon_is_awaited_only_while_systemd_restarts_it(config, monkeypatch, units, waits):
    """It has exited between its report and the request."""
    requests = []

    def ask(daemon, *_):
        requests.append(daemon)
        if len(requests) == 1:
            raise Unanswered(daemon, "nobody listens", "start it")
        return client.Status(0, "OK")

    monkeypatch.setattr(replace, "ask", ask)
    monkeypatch.setattr(replace, "_report", lambda *_: report(has_engine=False))
    monkeypatch.setattr(replace.systemd, "run_program", showing(units))
    if waits:
        assert (replace.replace(config, "o2cb_controld"), len(requests)) == (0, 2)
    else:
        with pytest.raises(Failure, match="o2cb_controld does not answer"):
            replace.replace(config, "o2cb_controld")


def test_the_successor_of_a_daemon_that_has_just_come_back_is_awaited(config, monkeypatch):
    reports = [NoAnswer("o2cb_controld", "nobody listens", "start it"), report(has_engine=False), report()]
    awaited = {}
    monkeypatch.setattr(replace, "ask", lambda *_: client.Status(0, "OK"))
    monkeypatch.setattr(replace, "_report", lambda *_: reports.pop(0))
    monkeypatch.setattr(replace, "_await_successors", lambda _, runs: awaited.update(runs) or ())
    monkeypatch.setattr(replace.systemd, "run_program", showing({"o2cb_controld": QUEUED}))
    monkeypatch.setattr(replace.systemd, "unit_property", lambda *_: "700")
    assert (replace.replace(config, "o2cb_controld"), awaited) == (0, {"o2cb_controld": "3f1c"})


def test_a_stopped_daemon_is_not_awaited(config, monkeypatch):
    reports = [NoAnswer("o2cb_controld", "nobody listens", "start it")]

    def ask(daemon, *_):
        raise Unanswered(daemon, "nobody listens", "start it")

    monkeypatch.setattr(replace, "ask", ask)
    monkeypatch.setattr(replace, "_report", lambda *_: reports.pop(0))  # a second poll fails
    monkeypatch.setattr(replace.systemd, "run_program", showing({"o2cb_controld": STOPPED}))
    with pytest.raises(Failure, match="o2cb_controld does not answer"):
        replace.replace(config, "o2cb_controld")
