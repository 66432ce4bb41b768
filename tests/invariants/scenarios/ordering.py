"""Scenarios that violate invariants 1 to 5."""

from libo2cb.events import Event
from tests.invariants.history import O2CB, OCFS2, Kernel, Process
from tests.invariants.scenarios.cluster import F, Scenario, ScenarioFactory, mounted_pair, mounted_three


def rmdir_under_link() -> Scenario:
    s = mounted_pair()
    s.rmdir(1, 2, errno=16)
    return s


def write_under_link() -> Scenario:
    s = mounted_pair()
    s.attribute(1, "n2", "ipv4_address", "10.0.0.9", errno=16)
    return s


def classic_pair() -> Scenario:
    """n1 and n2 with disk heartbeat: both configured, F mounted on both."""
    s = Scenario()
    for n in (1, 2):
        s.boot(n)
    s.process("n1", O2CB, Process.STARTED, pid=101)
    s.daemon_logs("n1", O2CB, Event.STARTING, pid=101, driver="classic")
    s.configured(1, 1, 2)
    s.report_membership(1, 1, 2)
    s.make(1, 1)
    s.make(1, 2)
    s.kernel("n1", Kernel.MAKE_REGION, fs=F, errno=0)
    s.mounted(1)
    s.kernel("n1", Kernel.BEATS, fs=F, number=2)
    return s


def classic_removal_of_a_beating_node() -> Scenario:
    """n2 has left the configuration and lost its connection, but its disk heartbeat continues."""
    s = classic_pair()
    s.configured(1, 1)
    s.rmdir(1, 2)
    return s


def classic_removal_of_a_dead_but_configured_node() -> Scenario:
    s = classic_pair()
    s.kernel("n1", Kernel.SILENT, fs=F, number=2)
    s.report_membership(1, 1, left=(2,))
    s.rmdir(1, 2)
    return s


def classic_mkdir_overtaken() -> Scenario:
    """n2 is removed and comes back, and leaves the configuration again while its mkdir runs."""
    s = classic_pair()
    s.kernel("n1", Kernel.SILENT, fs=F, number=2)
    s.configured(1, 1)
    s.daemon_logs("n1", O2CB, Event.NODE_UNWANTED, number=2)
    s.rmdir(1, 2)
    s.daemon_logs("n1", O2CB, Event.NODE_REMOVED, number=2, name="n2", address="10.0.0.2", port=7777)
    s.configured(1, 1, 2)
    s.daemon_logs("n1", O2CB, Event.NODE_WANTED, number=2, name="n2", address="10.0.0.2", port=7777)
    s.configured(1, 1)
    s.daemon_logs("n1", O2CB, Event.NODE_UNWANTED, number=2)
    s.make(1, 2)
    return s


def classic_unwanted_while_made() -> Scenario:
    """In addition, n2 returns during its rmdir, which is the next call."""
    s = classic_mkdir_overtaken()
    s.daemon_logs("n1", O2CB, Event.NODE_MADE, number=2, name="n2", address="10.0.0.2", port=7777)
    s.configured(1, 1, 2)
    s.daemon_logs("n1", O2CB, Event.NODE_WANTED, number=2, name="n2", address="10.0.0.2", port=7777)
    return s


def classic_second_removal_of_a_returned_node() -> Scenario:
    """The rmdir that n2's return overtook is allowed. A second one, after n2 was recreated, is not."""
    s = classic_unwanted_while_made()
    s.rmdir(1, 2)
    s.daemon_logs("n1", O2CB, Event.NODE_REMOVED, number=2, name="n2", address="10.0.0.2", port=7777)
    s.make(1, 2)
    s.daemon_logs("n1", O2CB, Event.NODE_MADE, number=2, name="n2", address="10.0.0.2", port=7777)
    s.rmdir(1, 2)
    return s


def classic_removal_after_it_was_made_and_wanted() -> Scenario:
    """n2 returns before its mkdir completes, so no rmdir is due, but one is made."""
    s = classic_pair()
    s.kernel("n1", Kernel.SILENT, fs=F, number=2)
    s.configured(1, 1)
    s.rmdir(1, 2)
    s.make(1, 2)
    s.configured(1, 1, 2)
    s.daemon_logs("n1", O2CB, Event.NODE_WANTED, number=2, name="n2", address="10.0.0.2", port=7777)
    s.daemon_logs("n1", O2CB, Event.NODE_MADE, number=2, name="n2", address="10.0.0.2", port=7777)
    s.rmdir(1, 2)
    return s


def classic_removal_after_its_change_was_cancelled() -> Scenario:
    """n2 returns before its heartbeat stops. The queued change is cancelled, but the rmdir is still made."""
    s = classic_pair()
    s.configured(1, 1)
    s.daemon_logs("n1", O2CB, Event.NODE_UNWANTED, number=2)
    s.daemon_logs("n1", O2CB, Event.CHANGE_QUEUED, number=2, name="n2", links=[F], cause="it beats")
    s.configured(1, 1, 2)
    s.daemon_logs("n1", O2CB, Event.NODE_WANTED, number=2, name="n2", address="10.0.0.2", port=7777)
    s.daemon_logs("n1", O2CB, Event.CHANGE_CANCELLED, number=2)
    s.kernel("n1", Kernel.SILENT, fs=F, number=2)
    s.rmdir(1, 2)
    return s


def classic_forgotten_removal() -> Scenario:
    """n2 has left the configuration and has no heartbeat, but its entry stays."""
    s = classic_pair()
    s.kernel("n1", Kernel.SILENT, fs=F, number=2)
    s.configured(1, 1)
    s.report_membership(1, 1, left=(2,))
    return s


def link_to_nothing() -> Scenario:
    s = mounted_pair()
    s.kernel("n1", Kernel.LINK, fs=F, name="n7", errno=2)
    return s


def link_to_incomplete() -> Scenario:
    s = mounted_pair()
    s.kernel("n1", Kernel.MAKE_NODE, name="n3", errno=0)
    s.attribute(1, "n3", "ipv4_port", 7777)
    s.kernel("n1", Kernel.LINK, fs=F, name="n3", errno=0)
    return s


def link_before_local() -> Scenario:
    s = Scenario()
    s.boot(1)
    s.kernel("n1", Kernel.MAKE_NODE, name="n1", errno=0)
    s.attribute(1, "n1", "ipv4_port", 7777)
    s.attribute(1, "n1", "ipv4_address", "10.0.0.1")
    s.attribute(1, "n1", "num", 1)
    s.kernel("n1", Kernel.MAKE_REGION, fs=F, errno=0)
    s.kernel("n1", Kernel.LINK, fs=F, name="n1", errno=0)
    return s


def number_first() -> Scenario:
    s = Scenario()
    s.boot(1)
    s.kernel("n1", Kernel.MAKE_NODE, name="n2", errno=0)
    s.attribute(1, "n2", "num", 2, errno=22)
    return s


def local_first() -> Scenario:
    s = Scenario()
    s.boot(1)
    s.kernel("n1", Kernel.MAKE_NODE, name="n1", errno=0)
    s.attribute(1, "n1", "local", 1, errno=22)
    return s


def forgotten_removal() -> Scenario:
    s = Scenario()
    s.cluster(1, 2)
    s.off(2)
    s.report_membership(1, 1, left=(2,))
    return s


def forgotten_addition() -> Scenario:
    s = Scenario()
    s.cluster(1, 2)
    s.report_membership(1, 1, 2, 3)
    s.report_membership(2, 1, 2)
    return s


def held_by_something_else() -> Scenario:
    """n2 is off, and something other than a link pins its entry."""
    s = Scenario()
    s.cluster(1, 2)
    s.off(2)
    s.kernel("n1", Kernel.HELD, name="n2")
    s.report_membership(1, 1, left=(2,))
    s.rmdir(1, 2, errno=16)
    return s


def forgotten_after_release() -> Scenario:
    s = held_by_something_else()
    s.kernel("n1", Kernel.RELEASED, name="n2")
    return s


def ebusy_internal() -> Scenario:
    s = mounted_pair()
    s.daemon_logs("n1", O2CB, Event.SURPRISE, state="idle", cause="internal failure: rmdir n2: EBUSY")
    return s


def ebusy_ends_the_daemon() -> Scenario:
    s = Scenario()
    s.cluster(1)
    s.daemon_logs("n1", O2CB, Event.EXITING, cause="rmdir n2: Device or resource busy")
    return s


def ebusy_refused_as_internal() -> Scenario:
    s = Scenario()
    s.cluster(1)
    s.daemon_logs("n1", O2CB, Event.NODE_REFUSED, number=2, name="n2", errno=16, cause="internal failure")
    return s


def link_to_unknown_address() -> Scenario:
    s = Scenario()
    s.boot(1)
    s.boot(2)
    s.kernel("n1", Kernel.MAKE_REGION, fs=F, errno=0)
    s.make(1, 2, "10.0.0.99")
    s.kernel("n1", Kernel.LINK, fs=F, name="n2", errno=0)
    return s


def new_boot_on_old_address() -> Scenario:
    s = Scenario()
    s.cluster(1, 2)
    s.off(2)
    s.back(2, "10.0.0.22")
    s.kernel("n1", Kernel.MAKE_REGION, fs=F, errno=0)
    s.link(1, 2)
    return s


def old_address_stays() -> Scenario:
    s = mounted_pair()
    s.off(2)
    s.back(2, "10.0.0.22")
    return s


def restart_tears_down() -> Scenario:
    s = mounted_pair()
    s.process("n1", OCFS2, Process.KILLED)
    s.up(1, OCFS2)
    s.unlink(1, 2)
    return s


def restart_removes_member() -> Scenario:
    s = mounted_three()
    s.process("n1", OCFS2, Process.KILLED)
    for n in (1, 2, 3):
        s.unlink(1, n)
    s.rmdir(1, 3)
    return s


def removes_itself() -> Scenario:
    s = mounted_pair()
    s.unlink(1, 1)
    s.rmdir(1, 1)
    return s


def removes_a_member_whose_removal_was_queued() -> Scenario:
    """n3 leaves, its removal is queued, and it returns. No rmdir is in progress that could be excused."""
    s = Scenario()
    s.cluster(1, 2, 3)
    s.mount_all(1, 2)
    s.report_membership(1, 1, 2, left=(3,))
    s.daemon_logs("n1", O2CB, Event.NODE_UNWANTED, number=3)
    s.daemon_logs("n1", O2CB, Event.CHANGE_QUEUED, number=3, name="n3", links=[], cause="ocfs2_controld holds its lock")
    s.report_membership(1, 1, 2, 3)
    s.daemon_logs("n1", O2CB, Event.NODE_WANTED, number=3, name="n3", address="10.0.0.3", port=7777)
    s.rmdir(1, 3)
    return s


def removes_a_member_twice() -> Scenario:
    """The first rmdir was under way when n3 came back; the second was begun after it."""
    s = back_while_its_rmdir_is_under_way()
    s.rmdir(1, 3)
    return s


def removes_a_recreated_member() -> Scenario:
    """n1 had an rmdir in progress, but that cannot excuse one after n3 was recreated."""
    s = Scenario()
    s.cluster(1, 2)
    s.mount_all(1, 2)
    s.daemon_logs("n1", O2CB, Event.NODE_UNWANTED, number=3)
    s.boot(3)
    s.report_membership(1, 1, 2, 3)
    s.daemon_logs("n1", O2CB, Event.NODE_WANTED, number=3, name="n3", address="10.0.0.3", port=7777)
    s.make(1, 3)
    s.daemon_logs("n1", O2CB, Event.NODE_MADE, number=3, name="n3", address="10.0.0.3", port=7777)
    s.rmdir(1, 3)
    return s


def _unpinned_and_back() -> Scenario:
    """n3 dies, and its link delays its removal. A START removes the link, and n3 returns."""
    s = mounted_three()
    s.lose(3, 1, 2)
    s.daemon_logs("n1", O2CB, Event.NODE_UNWANTED, number=3)
    s.daemon_logs("n1", O2CB, Event.CHANGE_QUEUED, number=3, name="n3", links=[F], cause="F links it")
    for survivor in (1, 2):
        s.fenced(3, survivor)
        s.start(survivor, s.lives(1, 2), s.lives(3))
        s.unlink(survivor, 3)
    s.daemon_logs("n1", O2CB, Event.CHANGE_QUEUED, number=3, name="n3", links=[], cause="ocfs2_controld holds its lock")
    s.daemon_logs("n1", OCFS2, Event.LOCK_CLOSED, number=3, address="10.0.0.3", port=7777)
    s.back(3)
    s.report_membership(1, 1, 2, 3)
    return s


def back_while_its_queued_rmdir_is_under_way() -> Scenario:
    """The rmdir had begun when its node returned. No invariant is violated."""
    s = _unpinned_and_back()
    s.daemon_logs("n1", O2CB, Event.NODE_WANTED, number=3, name="n3", address="10.0.0.3", port=7777)
    s.rmdir(1, 3)
    s.daemon_logs("n1", O2CB, Event.NODE_REMOVED, number=3, name="n3", address="10.0.0.3", port=7777)
    s.make(1, 3)
    s.daemon_logs("n1", O2CB, Event.NODE_MADE, number=3, name="n3", address="10.0.0.3", port=7777)
    for survivor in (1, 2):
        s.finish(survivor, s.lives(1, 2))
    s.report_membership(2, 1, 2, 3)
    return s


def removes_a_member_whose_change_was_cancelled() -> Scenario:
    """The rmdir had not begun, and its cancellation was logged."""
    s = _unpinned_and_back()
    s.daemon_logs("n1", O2CB, Event.CHANGE_CANCELLED, number=3)
    s.rmdir(1, 3)
    return s


def removes_a_member_that_was_back_before_its_unlink() -> Scenario:
    """n3 returns while it is still linked. Its change is cancelled, so the unlink must start no rmdir."""
    s = mounted_three()
    s.lose(3, 1, 2)
    s.daemon_logs("n1", O2CB, Event.NODE_UNWANTED, number=3)
    s.daemon_logs("n1", O2CB, Event.CHANGE_QUEUED, number=3, name="n3", links=[F], cause="F links it")
    for survivor in (1, 2):
        s.fenced(3, survivor)
    lost = s.lives(3)
    s.back(3)
    s.report_membership(1, 1, 2, 3)
    s.start(1, s.lives(1, 2), lost)
    s.unlink(1, 3)
    s.daemon_logs("n1", OCFS2, Event.LOCK_CLOSED, number=3, address="10.0.0.3", port=7777)
    s.rmdir(1, 3)
    return s


def back_while_its_rmdir_is_under_way() -> Scenario:
    """n3 leaves, and returns during n1's rmdir, which completes; n3 is then recreated. No invariant is violated."""
    s = Scenario()
    s.cluster(1, 2, 3)
    s.mount_all(1, 2)
    s.report_membership(1, 1, 2, left=(3,))
    s.daemon_logs("n1", O2CB, Event.NODE_UNWANTED, number=3)
    s.report_membership(1, 1, 2, 3)
    s.daemon_logs("n1", O2CB, Event.NODE_WANTED, number=3, name="n3", address="10.0.0.3", port=7777)
    s.rmdir(1, 3)
    s.daemon_logs("n1", O2CB, Event.NODE_REMOVED, number=3, name="n3", address="10.0.0.3", port=7777)
    s.make(1, 3)
    s.daemon_logs("n1", O2CB, Event.NODE_MADE, number=3, name="n3", address="10.0.0.3", port=7777)
    return s


BREAKS: dict[int, tuple[ScenarioFactory, ...]] = {
    1: (
        rmdir_under_link,
        write_under_link,
        classic_removal_of_a_beating_node,
        classic_removal_of_a_dead_but_configured_node,
        classic_second_removal_of_a_returned_node,
        classic_removal_after_it_was_made_and_wanted,
        classic_removal_after_its_change_was_cancelled,
    ),
    2: (link_to_nothing, link_to_incomplete, link_before_local, number_first, local_first),
    3: (
        forgotten_removal,
        classic_forgotten_removal,
        forgotten_addition,
        forgotten_after_release,
        ebusy_internal,
        ebusy_ends_the_daemon,
        ebusy_refused_as_internal,
    ),
    4: (link_to_unknown_address, new_boot_on_old_address, old_address_stays),
    5: (
        restart_tears_down,
        restart_removes_member,
        removes_itself,
        removes_a_member_whose_removal_was_queued,
        removes_a_member_that_was_back_before_its_unlink,
        removes_a_member_whose_change_was_cancelled,
        removes_a_member_twice,
        removes_a_recreated_member,
    ),
}
"""For each invariant, the scenarios that violate it."""
