"""Scenarios that violate invariants 10 and 11."""

from libo2cb.events import Event
from tests.invariants.history import OCFS2, Kernel
from tests.invariants.scenarios.cluster import F, Scenario, ScenarioFactory, joining_pair, mounted_pair, mounted_three


def answered_before_linked() -> Scenario:
    s = joining_pair()
    s.link(2, 1)
    s.link(2, 2)
    s.stop(1)
    s.start(2, s.lives(1, 2), count=2)
    s.ask(2, Event.MOUNT_ANSWERED, code=0)
    return s


def answered_before_it_links() -> Scenario:
    s = joining_pair()
    s.link(2, 2)
    s.link(1, 2)
    s.stop(1)
    s.start(2, s.lives(1, 2), count=2)
    s.start(1, s.lives(1, 2), count=2)
    s.ask(2, Event.MOUNT_ANSWERED, code=0)
    return s


def answered_without_start() -> Scenario:
    s = Scenario()
    s.cluster(1)
    s.ask(1, Event.MOUNT_ASKED, uid=0)
    s.kernel("n1", Kernel.MAKE_REGION, fs=F, errno=0)
    s.link(1, 1)
    s.ask(1, Event.MOUNT_ANSWERED, code=0)
    return s


def writers_without_links() -> Scenario:
    s = Scenario()
    s.cluster(1, 2)
    s.mount_all(1)
    s.mounted(2)
    return s


def unmount_waits() -> Scenario:
    s = mounted_three()
    s.lose(3, 1, 2)
    s.unmounted(1)
    s.ask(1, Event.UNMOUNT_ASKED, uid=0)
    s.fenced(3, 1)
    s.recover(3, 1, 2)
    s.ask(1, Event.UNMOUNT_ANSWERED, code=0)
    return s


def fenced_alive() -> Scenario:
    s = mounted_pair()
    s.fenced(2, 1, "assumed")
    return s


def expelled_counts_as_fenced() -> Scenario:
    """n2 never announced its boot, so the unknown boot may be the one that is still running."""
    s = mounted_pair()
    s.leave_out(2, Event.STATED)
    s.daemon_logs("n1", OCFS2, Event.EXPELLED, peer="n2", cause="owes an answer")
    s.daemon_logs("n1", OCFS2, Event.LIFE_FENCED, life="2/unknown", cause="evicted from corosync")
    return s


def writer_left_out() -> Scenario:
    s = mounted_pair()
    s.next_ring()
    s.report_membership(1, 1, left=(2,))
    s.stop(1)
    s.start(1, s.lives(1))
    return s


BREAKS: dict[int, tuple[ScenarioFactory, ...]] = {
    10: (
        answered_before_linked,
        answered_before_it_links,
        answered_without_start,
        writers_without_links,
        unmount_waits,
    ),
    11: (fenced_alive, expelled_counts_as_fenced, writer_left_out),
}
"""For each invariant, the scenarios that violate it."""
