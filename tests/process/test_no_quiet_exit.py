"""Invariant 15 with real processes: while a group is live, no signal or shutdown request ends a daemon."""

import signal
from typing import Final

import pytest

from libo2cb.daemon import replacement
from tests.process.conftest import Up
from tests.process.lab import DAEMONS, O2CB, OCFS2, Daemon, Lab, Node, Volume, until

pytestmark = pytest.mark.process

SIGNALS: Final = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGQUIT)
NAMES: Final = {number.name: 1 for number in SIGNALS}


def mounted(lab: Lab) -> Volume:
    volume = lab.volume("vm")
    lab["n1"].mount(volume, "/vm")
    lab["n1"].group(volume, mount_points=["/vm"], links=[1])
    return volume


def refuses(node: Node, daemon: Daemon, number: signal.Signals) -> None:
    """Send a signal, and check that it is refused with a reason and the process keeps running."""
    before = node.process(daemon)
    node.signal(daemon, number)
    line = node.event(daemon, "signal_refused", signal=number.name)
    assert line["cause"]
    assert before.alive()


def test_signals_are_refused_while_a_group_is_live(up: Up) -> None:
    lab = up(1)
    n1, vm = lab["n1"], mounted(lab)
    for daemon in DAEMONS:
        for number in SIGNALS:
            refuses(n1, daemon, number)
    n1.until_o2cb("all were counted", lambda r: r.signals_refused == NAMES)
    n1.until_ocfs2("all were counted", lambda r: r.signals_refused == NAMES)

    # Nobody holds the service lock any more, so o2cb_controld checks for itself, and finds the link and the mount.
    n1.kill(OCFS2)
    n1.mark()
    for number in SIGNALS:
        refuses(n1, O2CB, number)
    assert n1.links(vm) == ["n1"]
    n1.start(OCFS2)
    n1.ready()
    n1.group(vm, mount_points=["/vm"])

    # No signal was remembered: the daemons keep running after the unmount, and exit on a new one.
    n1.umount("/vm")
    n1.until_ocfs2("the group is left", lambda r: not r.groups and r.live_regions == 0)
    lab.rest()
    for daemon in reversed(DAEMONS):
        n1.signal(daemon, signal.SIGTERM)
        assert n1.exit_code(daemon) == 0
    assert n1.is_empty()


def test_systemd_stop_leaves_the_kernel_state_to_a_successor(up: Up) -> None:
    lab = up(1)
    n1, vm = lab["n1"], mounted(lab)
    before = n1.calls()
    for daemon in DAEMONS:
        n1.signal(daemon, signal.Signals[replacement.SIGNAL])
        assert n1.exit_code(daemon) == replacement.EXIT_REPLACED
        assert n1.lines(daemon, "exiting")[-1]["cause"].startswith("stopped by the service manager")
    n1.mark()
    for daemon in DAEMONS:
        n1.start(daemon)
    n1.ready()
    n1.group(vm, mount_points=["/vm"], links=[1])
    assert n1.calls() == before

    n1.umount("/vm")
    n1.until_ocfs2("the group is left", lambda r: not r.groups and r.live_regions == 0)
    for daemon in reversed(DAEMONS):
        n1.signal(daemon, signal.Signals[replacement.SIGNAL])
        assert n1.exit_code(daemon) == 0
    assert n1.is_empty()


@pytest.mark.parametrize("first", DAEMONS)
@pytest.mark.long
def test_both_daemons_exit_when_nothing_is_mounted(up: Up, first: Daemon) -> None:
    lab = up(1)
    n1 = lab["n1"]
    n1.signal(first, signal.SIGTERM)
    n1.signal(OCFS2 if first == O2CB else O2CB, signal.SIGTERM)
    for daemon in DAEMONS:
        assert n1.exit_code(daemon) == 0
        assert n1.lines(daemon)[-1]["event"] == "exiting"
    assert n1.is_empty()


@pytest.mark.long
def test_engine_shutdown_is_vetoed_with_a_reason(up: Up) -> None:
    lab = up(1)
    n1 = lab["n1"]
    mounted(lab)
    asked = lab.command("ask-shutdown", "n1")
    assert asked.wait() != 0
    for daemon in DAEMONS:
        answered = n1.event(daemon, "shutdown_answered", allow=False)
        assert answered["cause"]
        assert daemon in asked.printed()
    assert "vm" in asked.printed()

    n1.umount("/vm")
    n1.until_ocfs2("the group is left", lambda r: not r.groups and r.live_regions == 0)

    def allowed() -> bool:
        """The service lock is released a moment after the group is left."""
        asked = lab.command("ask-shutdown", "n1")
        return asked.wait() == 0 and "allowed" in asked.printed()

    until("the engine may stop", allowed)
    for daemon in DAEMONS:
        n1.event(daemon, "shutdown_answered", allow=True)
    n1.until_o2cb("the engine is reported as down", lambda r: not r.engine.up)
    lab.command("engine", "n1", "start").check()
    n1.ready()


@pytest.mark.long
def test_daemons_are_replaced_under_a_live_mount_without_kernel_changes(up: Up) -> None:
    lab = up(1)
    n1, vm = lab["n1"], mounted(lab)
    before = n1.calls()
    n1.tool("hb_ctl", "--replace").check()
    for daemon in DAEMONS:
        assert n1.exit_code(daemon) == 0
        assert n1.lines(daemon, "replaced")
    assert n1.links(vm) == ["n1"]
    n1.mark()
    for daemon in DAEMONS:
        n1.start(daemon)
    n1.ready()
    n1.event(O2CB, "cluster_adopted")
    n1.event(OCFS2, "adopted", fs=vm.uuid)
    n1.group(vm, mount_points=["/vm"], links=[1])
    assert n1.calls() == before
