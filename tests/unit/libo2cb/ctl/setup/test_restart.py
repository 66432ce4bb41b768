"""When a fence setup offers to restart the daemons. real/vm/test_slow_restart.py has the real systemd."""

from dataclasses import replace

import pytest

from libo2cb import systemd
from libo2cb.config import DEFAULT_PATH, parse
from libo2cb.ctl.setup import restart
from libo2cb.ctl.setup.changes import CommandFailed, FileChange, apply
from libo2cb.daemon import running_config
from libo2cb.programs import Finished
from tests.support.systemctl_show import QUEUED, STOPPED, showing

EDIT, NO_EDIT = FileChange(DEFAULT_PATH, b"old", "new"), FileChange(DEFAULT_PATH, b"old", "old")


@pytest.fixture
def steps(tmp_path, monkeypatch):
    """What is added to a plan, and the advice, while a daemon runs with a delay of 5 s."""

    def config(delay):
        return parse(f'engine.kind="corosync"\nkernel.driver="dlm"\nsockets.run="{tmp_path}"\nfencing.delay={delay}')

    def added(change, *, delay=5, path=DEFAULT_PATH, conflict=None, systemctl=None, **units):
        monkeypatch.setattr(systemd, "run_program", systemctl or showing(units))
        monkeypatch.setattr(restart.running_stack, "conflict", lambda _: conflict)
        plan, advice = restart.with_restart([change], config(delay), path)
        return plan[1:], advice

    with running_config.published(config(5), "ocfs2_controld"):
        yield added


def no_systemd(*_):
    return Finished(1, "", "System has not been booted with systemd as init system (PID 1). Can't operate.")


def in_a_chroot(*_):
    return Finished(0, "", "Running in chroot, ignoring command 'show'")


@pytest.mark.parametrize(
    ("change", "case"),
    [
        (EDIT, {}),
        (NO_EDIT, {"delay": 9}),
        (NO_EDIT, {"ocfs2_controld": {"MainPID": 1}}),
        (EDIT, {"ocfs2_controld": STOPPED, "o2cb_controld": {"ActiveState": "activating"}}),
        (EDIT, {"ocfs2_controld": QUEUED, "o2cb_controld": {"ActiveState": "deactivating"}}),
    ],
)
def test_the_daemons_are_restarted_if_they_have_not_loaded_the_new_file(steps, change, case):
    (step,), advice = steps(change, **case)
    assert (" ".join(step.words), advice) == ("systemctl try-restart o2cb_controld ocfs2_controld", "ocfs2_ctl check")


def test_daemons_that_have_loaded_the_file_go_on(steps):
    assert steps(NO_EDIT) == ([], "ocfs2_ctl check")


@pytest.mark.parametrize(
    "case",
    [
        {"systemctl": no_systemd},
        {"systemctl": in_a_chroot},
        {"ocfs2_controld": STOPPED},
        {"path": DEFAULT_PATH.parent},
        {"conflict": "a driver"},
        {"corosync": {"ActiveState": "failed"}},
    ],
)
def test_daemons_that_systemd_would_not_restart_are_left_to_the_operator(steps, case):
    assert steps(EDIT, **case) == ([], "ocfs2_ctl replace; ocfs2_ctl check")


@pytest.fixture
def plan(steps, monkeypatch):
    """A restart whose command does nothing, as for daemons that are between two runs."""
    (step,), _ = steps(EDIT)
    monkeypatch.setattr(restart, "POLL_SECONDS", 0)
    return [replace(step, words=("true",))]


@pytest.mark.parametrize("end", [{}, STOPPED, {"ActiveState": "activating", "Result": "exit-code"}])
def test_a_restart_that_had_begun_is_awaited_until_it_ends(plan, monkeypatch, end):
    stages = [{"ActiveState": "deactivating"}, QUEUED, {"ActiveState": "activating"}, end]

    def show_next_stage(*call):
        return showing({"ocfs2_controld": stages.pop(0)})(*call)

    monkeypatch.setattr(systemd, "run_program", show_next_stage)
    assert apply(plan, yes=True)
    assert not stages


def test_a_restart_that_does_not_end_fails_the_setup(plan, monkeypatch):
    monkeypatch.setattr(systemd, "run_program", showing({"ocfs2_controld": QUEUED}))
    monkeypatch.setattr(restart, "COMMAND_SECONDS", 0)
    with pytest.raises(CommandFailed, match=r"ocfs2_controld is not ready after .* See why: ocfs2_ctl check"):
        apply(plan, yes=True)
