"""`ocfs2_ctl replace` meets a daemon that is restarting already. real/vm/test_wrong_cluster.py has the real systemd."""

import os

import pytest

from libo2cb.client.report import Unanswered
from libo2cb.config import parse
from libo2cb.ctl import replace
from libo2cb.programs import Finished
from libo2cb.tools.common import Failure
from protocol import client


@pytest.mark.parametrize(
    ("state", "result", "waits"),
    [
        ("activating", "success", True),
        ("deactivating", "success", True),
        ("activating", "exit-code", False),
        ("inactive", "success", False),
        ("active", "success", False),
    ],
)
def test_a_silent_daemon_is_awaited_only_while_systemd_restarts_it(tmp_path, monkeypatch, state, result, waits):
    requests = []

    def ask(daemon, *_):
        requests.append(daemon)
        if len(requests) == 1:
            raise Unanswered(daemon, "nobody listens", "start it")
        return client.Status(0, "OK")

    shown = Finished(0, f"Result={result}\nActiveState={state}\n", "")
    monkeypatch.setattr(replace, "ask", ask)
    monkeypatch.setattr(replace.systemd, "run_program", lambda *_: shown)
    monkeypatch.setattr(replace.running_stack, "conflict", lambda _: None)
    sockets = f'sockets.run="{tmp_path}"\nsockets.ordering="@replace_{os.getpid()}"'
    config = parse(f'engine.kind="corosync"\nkernel.driver="dlm"\n{sockets}')
    if waits:
        assert (replace.replace(config, "o2cb_controld"), len(requests)) == (0, 2)
    else:
        with pytest.raises(Failure, match="o2cb_controld does not answer"):
            replace.replace(config, "o2cb_controld")
