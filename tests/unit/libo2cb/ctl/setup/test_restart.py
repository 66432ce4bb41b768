"""When a fence setup offers to restart the daemons."""

import os

import pytest

from libo2cb.config import DEFAULT_PATH, parse
from libo2cb.ctl.setup import restart
from libo2cb.ctl.setup.changes import FileChange
from libo2cb.daemon import running_config

EDIT, NO_EDIT = FileChange(DEFAULT_PATH, b"old", "new"), FileChange(DEFAULT_PATH, b"old", "old")


@pytest.fixture
def steps(tmp_path, monkeypatch):
    """What is added to a plan, and the advice, while a daemon runs with a delay of 5 s."""

    def config(delay):
        return parse(f'engine.kind="corosync"\nkernel.driver="dlm"\nsockets.run="{tmp_path}"\nfencing.delay={delay}')

    def added(change, *, delay=5, pid=None, path=DEFAULT_PATH, conflict=None, **states):
        def unit_property(unit, name):
            if name == "ActiveState":
                return states.get(unit.removesuffix(".service"), "active")
            return str(os.getpid()) if pid is None else pid

        monkeypatch.setattr(restart, "unit_property", unit_property)
        monkeypatch.setattr(restart.running_stack, "conflict", lambda _: conflict)
        plan, advice = restart.with_restart([change], config(delay), path)
        return [" ".join(step.words) for step in plan[1:]], advice

    with running_config.published(config(5), "ocfs2_controld"):
        yield added


def test_the_daemons_are_restarted_if_they_have_not_loaded_the_new_file(steps):
    restarted = (["systemctl try-restart o2cb_controld ocfs2_controld"], "ocfs2_ctl check")
    assert steps(EDIT) == steps(NO_EDIT, delay=9) == steps(NO_EDIT, pid="1") == restarted
    assert steps(EDIT, pid="0", o2cb_controld="activating") == restarted
    assert steps(NO_EDIT) == ([], "ocfs2_ctl check")


@pytest.mark.parametrize(
    "case", [{"pid": ""}, {"pid": "0"}, {"path": DEFAULT_PATH.parent}, {"conflict": "a driver"}, {"corosync": "failed"}]
)
def test_daemons_that_systemd_would_not_restart_are_left_to_the_operator(steps, case):
    assert steps(EDIT, **case) == ([], "ocfs2_ctl replace; ocfs2_ctl check")
