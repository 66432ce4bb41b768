"""Scenarios that violate invariants 15 to 18, 21 and 22."""

from libo2cb.events import Event
from tests.invariants.history import O2CB, OCFS2, Engine, Kernel, Process
from tests.invariants.scenarios.cluster import SECOND, F, Scenario, ScenarioFactory, mounted_pair


def exits_while_mounted() -> Scenario:
    s = mounted_pair()
    s.daemon_logs("n1", OCFS2, Event.SIGNAL_REFUSED, signal="SIGTERM", cause="a group is live")
    s.daemon_logs("n1", OCFS2, Event.EXITING, cause="SIGTERM")
    return s


def ends_while_mounted() -> Scenario:
    s = mounted_pair()
    s.process("n1", O2CB, Process.ENDED, code=0)
    return s


def allows_shutdown() -> Scenario:
    s = mounted_pair()
    s.daemon_logs("n1", OCFS2, Event.SHUTDOWN_ASKED, question=1)
    s.daemon_logs("n1", OCFS2, Event.SHUTDOWN_ANSWERED, question=1, allow=True)
    return s


def silent_about_shutdown() -> Scenario:
    s = mounted_pair()
    s.daemon_logs("n1", OCFS2, Event.SHUTDOWN_ASKED, question=1)
    return s


def silent_about_signal() -> Scenario:
    s = mounted_pair()
    s.process("n1", OCFS2, Process.SIGNALLED, signal="SIGTERM")
    return s


def refuses_without_reason() -> Scenario:
    s = mounted_pair()
    s.daemon_logs("n1", OCFS2, Event.SIGNAL_REFUSED, signal="SIGTERM")
    return s


def remembers_signal() -> Scenario:
    s = Scenario()
    s.cluster(1)
    s.process("n1", OCFS2, Process.SIGNALLED, signal="SIGTERM")
    s.daemon_logs("n1", OCFS2, Event.SIGNAL_REFUSED, signal="SIGTERM", cause="a group is live")
    s.daemon_logs("n1", OCFS2, Event.EXITING, cause="SIGTERM")
    return s


def ready_too_early() -> Scenario:
    s = Scenario()
    s.boot(1)
    s.up(1)
    s.report_membership(1, 1, 2)
    s.make(1, 1)
    s.daemon_logs("n1", O2CB, Event.READY, cause="")
    return s


def ready_without_itself() -> Scenario:
    s = Scenario()
    s.boot(1)
    s.up(1)
    s.report_membership(1, 1)
    s.daemon_logs("n1", O2CB, Event.READY, cause="")
    return s


def ready_without_membership() -> Scenario:
    s = Scenario()
    s.boot(1)
    s.up(1)
    s.make(1, 1)
    s.daemon_logs("n1", O2CB, Event.READY, cause="")
    return s


def ready_with_wrong_address() -> Scenario:
    s = Scenario()
    s.boot(1)
    s.up(1)
    s.report_membership(1, 1, 2)
    s.daemon_logs("n1", O2CB, Event.NODE_WANTED, number=2, name="n2", address="10.0.0.22", port=7777)
    s.make(1, 1)
    s.make(1, 2)
    s.daemon_logs("n1", O2CB, Event.READY, cause="")
    return s


def ready_with_queue() -> Scenario:
    s = Scenario()
    s.boot(1)
    s.up(1)
    s.report_membership(1, 1, 2)
    s.make(1, 1)
    s.daemon_logs("n1", O2CB, Event.CHANGE_QUEUED, number=2, name="n2", links=[F], cause="its old address is linked")
    s.daemon_logs("n1", O2CB, Event.READY, cause="")
    return s


def mount_waits(word: Event | None, **fields: object) -> Scenario:
    s = Scenario()
    s.mono = 0
    s.cluster(1)
    s.ask(1, Event.MOUNT_ASKED, uid=0)
    if word:
        s.mono = 6 * SECOND
        s.daemon_logs("n1", OCFS2, word, **fields)
    s.mono = 40 * SECOND
    s.ask(1, Event.MOUNT_ANSWERED, code=110, cause="deadline")
    return s


def mount_waits_silently() -> Scenario:
    return mount_waits(None)


def mount_waits_silently_beside_a_paused_o2cb_controld() -> Scenario:
    s = Scenario()
    s.mono = 0
    s.cluster(1)
    s.ask(1, Event.MOUNT_ASKED, uid=0)
    s.engine("n1", Engine.PAUSED, only=O2CB)
    s.mono = 60 * SECOND
    s.engine("n1", Engine.RESUMED, only=O2CB)
    s.ask(1, Event.MOUNT_ANSWERED, code=110)
    return s


def wait_without_reason() -> Scenario:
    return mount_waits(Event.WAITING, what="MOUNT", seconds=5)


def stopped_silently() -> Scenario:
    s = mounted_pair()
    s.mono = 0
    s.stop(1)
    s.mono = 20 * SECOND
    s.daemon_logs("n2", O2CB, Event.CHANGE_CANCELLED, number=9)
    return s


def mount_wait_is_reported() -> Scenario:
    return mount_waits(Event.WAITING, what="MOUNT", seconds=5, cause="n2 has not stopped; it is fenced in 24 s")


def unmount_unanswered() -> Scenario:
    s = mounted_pair()
    s.ask(1, Event.UNMOUNT_ASKED, uid=0)
    return s


def never_leaves() -> Scenario:
    s = mounted_pair()
    s.report_membership(1, 1, quorate=False, left=(2,))
    s.stop(1)
    s.unmounted(1)
    s.ask(1, Event.UNMOUNT_ASKED, uid=0)
    s.ask(1, Event.UNMOUNT_ANSWERED, code=0)
    return s


def resets_another() -> Scenario:
    s = mounted_pair()
    s.kernel("n1", Kernel.POWER_OFF, target="n2", why="expelled")
    return s


def reset_that_does_nothing() -> Scenario:
    s = mounted_pair()
    s.kernel("n1", Kernel.POWER_OFF, why="expelled", errno=0)
    return s


def resets_itself() -> Scenario:
    s = mounted_pair()
    s.daemon_logs("n1", OCFS2, Event.PUT_OUT, cause="recovered by n2")
    s.kernel("n1", Kernel.POWER_OFF, why="expelled", errno=0)
    s.off(1)
    return s


def loop_blocked() -> Scenario:
    s = Scenario()
    s.cluster(1)
    s.daemon_logs("n1", OCFS2, Event.SURPRISE, state="running", cause="the event loop was blocked for 2.1 s in open(2)")
    return s


def slow_callback() -> Scenario:
    s = Scenario()
    s.cluster(1)
    s.daemon_logs("n1", OCFS2, Event.SURPRISE, state="asyncio", cause="Executing <Handle f()> took 0.310 seconds")
    return s


def imports_late() -> Scenario:
    s = Scenario()
    s.cluster(1)
    s.daemon_logs("n1", OCFS2, Event.SURPRISE, state="running", cause="module decimal was imported after ready")
    return s


def change_queued_silently() -> Scenario:
    s = Scenario()
    s.mono = 0
    s.cluster(1)
    s.daemon_logs("n1", O2CB, Event.CHANGE_QUEUED, number=2, name="n2", links=[F], cause="linked")
    s.mono = 20 * SECOND
    s.daemon_logs("n1", O2CB, Event.NODE_REMOVED, number=2, name="n2")
    return s


def blocked_by_a_wait() -> Scenario:
    s = Scenario()
    s.cluster(1)
    s.daemon_logs("n1", OCFS2, Event.WAITING, what="MOUNT", seconds=5, cause="the loop was blocked")
    return s


BREAKS: dict[int, tuple[ScenarioFactory, ...]] = {
    15: (
        exits_while_mounted,
        ends_while_mounted,
        allows_shutdown,
        silent_about_shutdown,
        silent_about_signal,
        refuses_without_reason,
        remembers_signal,
    ),
    16: (ready_too_early, ready_without_itself, ready_without_membership, ready_with_wrong_address),
    17: (
        mount_waits_silently,
        mount_waits_silently_beside_a_paused_o2cb_controld,
        change_queued_silently,
        wait_without_reason,
        stopped_silently,
    ),
    18: (unmount_unanswered, never_leaves),
    21: (resets_another, reset_that_does_nothing),
    22: (loop_blocked, blocked_by_a_wait, slow_callback, imports_late),
}
"""For each invariant, the scenarios that violate it."""
