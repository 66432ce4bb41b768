"""The time that an unmount gets, on a simulated clock. tests/real/vm/test_long_unmount.py has kernel and systemd."""

import signal

import pytest

from libo2cb.status.schema import KernelProblem
from libo2cb.volumes import long_unmount
from tests.unit import samples

MINUTE = 60


class Node:
    """A shutdown in which each of our units runs a script. It plays that script, the kernel and systemd."""

    def __init__(self):
        self.now = 0
        self.is_shutting_down = True

    def stop_a_unit(self, progress, lifetime=60 * MINUTE):
        """The unmount makes progress for so many seconds. Returns when the unit's time limit ends."""
        self.signals = []
        self._progress_until, self._ends_at = self.now + progress, self.now + lifetime
        self._limit = self.now + long_unmount.STOP_SECONDS
        long_unmount.watch(self)
        return self._limit

    def alive(self):
        return self.now < min(self._ends_at, self._limit)

    def kill(self, number):
        self.signals.append(number)

    def sample(self):
        self.now += 3
        return [1] if self.now <= self._progress_until else []

    def notify(self, assignment):
        self._limit = max(self._limit, self.now + int(assignment.removeprefix("EXTEND_TIMEOUT_USEC=")) / 1e6)


@pytest.fixture
def node(monkeypatch, tmp_path):
    made = Node()
    monkeypatch.setattr(long_unmount, "DEADLINE", tmp_path / "deadline")
    monkeypatch.setattr(long_unmount, "uptime", lambda: made.now)
    monkeypatch.setattr(long_unmount, "advancing_unmounts", made.sample)
    monkeypatch.setattr(long_unmount, "ask_daemon", samples.ocfs2)
    monkeypatch.setattr(long_unmount, "notify", made.notify)
    monkeypatch.setattr(long_unmount, "is_shutting_down", lambda: made.is_shutting_down)
    return made


def test_a_frozen_volume_gets_no_further_time(node):
    assert node.stop_a_unit(progress=0) == 5 * MINUTE
    assert (node.signals, long_unmount.shared_deadline()) == ([], None)


@pytest.mark.parametrize(("kind", "minutes"), [("replay_running", 13), ("replay_stuck", 5)])
def test_a_replay_on_any_node_is_progress(node, monkeypatch, kind, minutes):
    replay = KernelProblem(kind=kind, node="n2", seconds=40, what="vm: n2 is still replaying", why="")

    def report():
        return samples.ocfs2(kernel_problems=(replay,) if node.now <= 8 * MINUTE else ())

    monkeypatch.setattr(long_unmount, "ask_daemon", report)
    assert node.stop_a_unit(progress=0) == minutes * MINUTE


def test_the_limit_begins_anew_with_each_progress(node, capsys):
    assert node.stop_a_unit(progress=10 * MINUTE) == 15 * MINUTE
    assert set(node.signals) == {signal.SIGUSR1}
    assert capsys.readouterr().err.count("is making progress; waiting for up to 19 minutes") == 1


def test_all_units_of_a_shutdown_have_twenty_minutes_together(node):
    node.stop_a_unit(progress=12 * MINUTE, lifetime=12 * MINUTE)
    assert node.stop_a_unit(progress=60 * MINUTE) == 20 * MINUTE
    assert (node.signals[-1], node.now) == (signal.SIGUSR2, 19 * MINUTE)
    node.stop_a_unit(progress=60 * MINUTE)
    assert (node.signals, node.now) == ([signal.SIGUSR2], 19 * MINUTE)


def test_a_stop_outside_a_shutdown_takes_nothing_from_a_later_one(node):
    node.is_shutting_down = False
    assert node.stop_a_unit(progress=60 * MINUTE) == 20 * MINUTE
    node.is_shutting_down = True
    assert node.stop_a_unit(progress=60 * MINUTE) == (19 + 20) * MINUTE
