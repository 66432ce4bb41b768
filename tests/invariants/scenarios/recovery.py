"""Scenarios that violate invariants 6 to 9."""

from libo2cb.events import Event
from tests.invariants.history import OCFS2, Kernel, Process
from tests.invariants.scenarios.cluster import F, G, Scenario, ScenarioFactory, mounted_pair, mounted_three


def start_without_stop() -> Scenario:
    s = mounted_three()
    s.off(3)
    s.next_ring()
    for n in (1, 2):
        s.report_membership(n, 1, 2, left=(3,))
    s.fenced(3, 1)
    s.start(1, s.lives(1, 2), s.lives(3))
    return s


def start_without_quorum() -> Scenario:
    s = mounted_pair()
    s.next_ring()
    for n in (1, 2):
        s.report_membership(n, n, quorate=False, left=(3 - n,))
        s.stop(n)
    s.start(1, s.lives(1, 2))
    return s


def start_with_the_excuse_of_another_ring() -> Scenario:
    s = mounted_pair()
    for n in (1, 2):
        s.stop(n)
    alone = {"quorate": False, "members": [1], "joined": [1], "left": []}
    s.daemon_logs("n1", OCFS2, Event.MEMBERS, ring=s.ring, excused_by=[2], **alone)
    s.next_ring()
    s.daemon_logs("n1", OCFS2, Event.MEMBERS, ring=s.ring, **alone)
    s.start(1, s.lives(1, 2))
    return s


def start_in_stale_ring() -> Scenario:
    s = mounted_pair()
    for n in (1, 2):
        s.stop(n)
    s.next_ring()
    s.start(1, s.lives(1, 2))
    return s


def start_before_fence() -> Scenario:
    s = mounted_three()
    s.next_ring()
    for n in (1, 2):
        s.report_membership(n, 1, 2, left=(3,))
        s.stop(n)
    s.unmounted(3)
    s.start(1, s.lives(1, 2), s.lives(3))
    return s


def start_before_all_stopped() -> Scenario:
    s = mounted_three()
    s.lose(3, 1)
    s.report_membership(2, 1, 2, left=(3,))
    s.fenced(3, 1)
    s.start(1, s.lives(1, 2), s.lives(3))
    s.stop(2)
    return s


def no_stop_without_quorum() -> Scenario:
    s = mounted_pair()
    s.report_membership(1, 1, quorate=False, left=(2,))
    s.finish(1, s.lives(1, 2))
    return s


def never_stops() -> Scenario:
    s = mounted_pair()
    s.daemon_logs("n1", OCFS2, Event.ENGINE_DOWN, cause="gone")
    return s


def never_stops_after_a_loss() -> Scenario:
    s = mounted_pair()
    s.daemon_logs("n1", OCFS2, Event.LIFE_LOST, fs=F, life=s.life(2), cause="NODEDOWN")
    return s


def finish_after_stop() -> Scenario:
    s = mounted_pair()
    for n in (1, 2):
        s.stop(n)
    s.start(1, s.lives(1, 2), count=2)
    s.start(2, s.lives(1, 2), count=2)
    s.stop(1)
    s.finish(1, s.lives(1, 2), count=2)
    return s


def finish_after_loss() -> Scenario:
    s = mounted_pair()
    for n in (1, 2):
        s.stop(n)
    s.start(1, s.lives(1, 2), count=2)
    s.start(2, s.lives(1, 2), count=2)
    s.daemon_logs("n1", OCFS2, Event.LIFE_LOST, fs=F, life=s.life(2), cause="NODEDOWN")
    s.finish(1, s.lives(1, 2), count=2)
    return s


def finish_of_older() -> Scenario:
    s = mounted_pair()
    for n in (1, 2):
        s.stop(n)
        s.start(n, s.lives(1, 2), count=2)
    s.finish(1, s.lives(1, 2), count=1)
    return s


def finish_before_all() -> Scenario:
    s = mounted_pair()
    for n in (1, 2):
        s.stop(n)
    s.start(1, s.lives(1, 2), count=2)
    s.finish(1, s.lives(1, 2), count=2)
    s.start(2, s.lives(1, 2), count=2)
    return s


def start_of_older() -> Scenario:
    s = mounted_pair()
    for n in (1, 2):
        s.stop(n)
    s.start(1, s.lives(1, 2), count=0)
    return s


def start_twice() -> Scenario:
    s = mounted_pair()
    for n in (1, 2):
        s.stop(n)
        s.start(n, s.lives(1, 2), count=2)
    s.start(1, s.lives(1, 2), count=2)
    return s


def finish_of_none() -> Scenario:
    s = mounted_pair()
    s.finish(1, s.lives(1, 2), fs=G)
    return s


def daemon_death_unlinks() -> Scenario:
    s = mounted_pair()
    s.process("n2", OCFS2, Process.KILLED)
    s.daemon_logs("n1", OCFS2, Event.AWAY, life=s.life(2))
    s.stop(1)
    s.unlink(1, 2)
    return s


def starts_with_a_dead_daemon() -> Scenario:
    s = mounted_pair()
    s.process("n2", OCFS2, Process.KILLED)
    s.daemon_logs("n1", OCFS2, Event.AWAY, life=s.life(2))
    s.stop(1)
    s.start(1, s.lives(1, 2), count=2)
    return s


def recovered_node_continues() -> Scenario:
    s = mounted_three()
    s.next_ring()
    for n in (1, 2):
        s.report_membership(n, 1, 2, left=(3,))
        s.stop(n)
    s.fenced(3, 1, "assumed")
    for n in (1, 2):
        s.start(n, s.lives(1, 2), s.lives(3))
    s.next_ring()
    s.report_membership(3, 1, 2, 3)
    s.stop(3)
    s.start(3, s.lives(1, 2, 3))
    return s


def expelled_node_continues() -> Scenario:
    s = mounted_pair()
    s.daemon_logs("n1", OCFS2, Event.PUT_OUT, cause="recovered by n2")
    s.unlink(1, 2)
    return s


def expelled_node_links() -> Scenario:
    s = Scenario()
    s.cluster(1)
    s.kernel("n1", Kernel.MAKE_REGION, fs=F, errno=0)
    s.daemon_logs("n1", OCFS2, Event.PUT_OUT, cause="recovered by n2")
    s.link(1, 1)
    return s


def expelled_node_finishes() -> Scenario:
    s = mounted_pair()
    s.daemon_logs("n1", OCFS2, Event.PUT_OUT, cause="recovered by n2")
    s.finish(1, s.lives(1, 2))
    return s


def expelled_node_leaves() -> Scenario:
    s = mounted_pair()
    s.daemon_logs("n1", OCFS2, Event.PUT_OUT, cause="recovered by n2")
    s.daemon_logs("n1", OCFS2, Event.LEFT, fs=F, life=s.life(1))
    return s


def expelled_node_answers() -> Scenario:
    s = mounted_pair()
    s.daemon_logs("n1", OCFS2, Event.PUT_OUT, cause="recovered by n2")
    s.ask(1, Event.MOUNT_ANSWERED, code=0)
    return s


BREAKS: dict[int, tuple[ScenarioFactory, ...]] = {
    6: (
        start_without_stop,
        start_without_quorum,
        start_with_the_excuse_of_another_ring,
        start_in_stale_ring,
        start_before_fence,
        start_before_all_stopped,
        no_stop_without_quorum,
        never_stops,
        never_stops_after_a_loss,
    ),
    7: (
        finish_after_stop,
        finish_after_loss,
        finish_of_older,
        finish_before_all,
        start_of_older,
        start_twice,
        finish_of_none,
    ),
    8: (daemon_death_unlinks, starts_with_a_dead_daemon),
    9: (
        recovered_node_continues,
        expelled_node_continues,
        expelled_node_links,
        expelled_node_finishes,
        expelled_node_leaves,
        expelled_node_answers,
    ),
}
"""For each invariant, the scenarios that violate it."""
