"""Scenarios that satisfy every invariant, although most look like a violation."""

from libo2cb.events import Event
from tests.invariants.history import O2CB, OCFS2, Engine, Kernel, Process
from tests.invariants.scenarios.cluster import (
    SECOND,
    F,
    G,
    Scenario,
    ScenarioFactory,
    answered_alone,
    joining_pair,
    mounted_pair,
    mounted_three,
)
from tests.invariants.scenarios.lifecycle import mount_wait_is_reported, ready_with_queue, resets_itself
from tests.invariants.scenarios.ordering import (
    back_while_its_queued_rmdir_is_under_way,
    back_while_its_rmdir_is_under_way,
    classic_mkdir_overtaken,
    classic_pair,
    classic_unwanted_while_made,
    held_by_something_else,
)


def death_and_recovery() -> Scenario:
    """The basic case: n3 dies, and is fenced, recovered and removed."""
    s = mounted_three()
    s.lose(3, 1, 2)
    for survivor in (1, 2):
        s.fenced(3, survivor)
    s.recover(3, 1, 2)
    return s


def return_and_leave() -> Scenario:
    """n3 comes back at another address and mounts; n2 unmounts; n1 is killed in between and comes back."""
    s = death_and_recovery()
    s.engine("n3", Engine.READDRESSED, number=3, address="10.0.0.23")
    s.back(3, "10.0.0.23")
    s.next_ring()
    s.up(3)
    s.report_membership(3, 1, 2, 3)
    s.make(3, 1)
    s.make(3, 2)
    s.make(3, 3, "10.0.0.23")
    for n in (1, 2):
        s.report_membership(n, 1, 2, 3)
        s.make(n, 3, "10.0.0.23")
    s.ask(3, Event.MOUNT_ASKED, uid=0, pid=1)
    s.kernel("n3", Kernel.MAKE_REGION, fs=F, errno=0)
    for n in (1, 2):
        s.stop(n)
    for n in (1, 2, 3):
        s.link(3, n)
        if n != 3:
            s.link(n, 3)
        s.start(n, s.lives(1, 2, 3))
    for n in (1, 2, 3):
        s.finish(n, s.lives(1, 2, 3))
    s.ask(3, Event.MOUNT_ANSWERED, code=0)
    s.mounted(3)
    s.ask(3, Event.MOUNT_RESULT, code=0)
    s.process("n1", O2CB, Process.KILLED)
    s.up(1, O2CB)
    s.daemon_logs("n1", O2CB, Event.MEMBERS, ring=s.ring, quorate=True, members=[1, 2, 3], joined=[], left=[])
    s.daemon_logs("n1", O2CB, Event.READY, cause="adopted")
    s.unmounted(2)
    s.ask(2, Event.UNMOUNT_ASKED, uid=0)
    s.ask(2, Event.UNMOUNT_ANSWERED, code=0)
    s.daemon_logs("n2", OCFS2, Event.LEFT, fs=F, life=s.life(2))
    for n in (1, 2, 3):
        s.unlink(2, n)
    s.kernel("n2", Kernel.REMOVE_REGION, fs=F, errno=0)
    for n in (1, 3):
        s.stop(n)
    for n in (1, 3):
        s.start(n, s.lives(1, 3), count=2)
        s.unlink(n, 2)
    for n in (1, 3):
        s.finish(n, s.lives(1, 3), count=2)
    return s


def killed_before_the_stop_line() -> Scenario:
    """n2 stops, answers, and is killed before its line is written; n1, who has its answer, starts."""
    s = mounted_three()
    s.lose(3, 1)
    s.fenced(3, 1)
    s.start(1, s.lives(1, 2), s.lives(3))
    s.unlink(1, 3)
    s.rmdir(1, 3)
    s.process("n2", OCFS2, Process.KILLED)
    s.daemon_logs("n1", OCFS2, Event.AWAY, life=s.life(2))
    s.stop(1)
    s.up(2, OCFS2)
    s.report_membership(2, 1, 2, left=())
    for n in (1, 2):
        s.start(n, s.lives(1, 2), s.lives(3), count=2)
    s.unlink(2, 3)
    s.rmdir(2, 3)
    for n in (1, 2):
        s.finish(n, s.lives(1, 2), count=2)
    return s


def killed_before_the_start_line() -> Scenario:
    """n2 performs the START, announces it, and is killed before its line is written; n1 finishes."""
    s = mounted_pair()
    for n in (1, 2):
        s.stop(n)
    s.start(1, s.lives(1, 2), count=2)
    s.finish(1, s.lives(1, 2), count=2)
    s.process("n2", OCFS2, Process.KILLED)
    return s


def late_log_lines_of_a_dead_daemon() -> Scenario:
    """A last call and a last line of n2 are recorded after its power-off, and are ignored."""
    s = mounted_pair()
    s.off(2)
    s.kernel("n2", Kernel.REMOVE_NODE, name="n1", errno=16)
    s.kernel("n2", Kernel.LINK, fs=F, name="n9", errno=2)
    s.daemon_logs("n2", OCFS2, Event.LIFE_FENCED, life=s.life(1), cause="assumed")
    return s


def pinned_at_rest() -> Scenario:
    """n2 is off and waits for a manual fence. Its link and entry remain, and the cluster counts as settled."""
    s = mounted_pair()
    s.off(2)
    s.report_membership(1, 1, left=(2,))
    s.stop(1)
    return s


def refused_while_held() -> Scenario:
    s = held_by_something_else()
    s.daemon_logs("n1", O2CB, Event.NODE_REFUSED, number=2, name="n2", errno=16, cause="EBUSY: something else pins it")
    return s


def assumed_and_true() -> Scenario:
    """Fencing "assumed" of a node whose power has really gone."""
    s = mounted_three()
    s.lose(3, 1, 2)
    s.fenced(3, 1, "assumed")
    s.recover(3, 1, 2)
    return s


def acknowledged() -> Scenario:
    s = mounted_three()
    s.lose(3, 1, 2)
    s.daemon_logs("n1", OCFS2, Event.ACKNOWLEDGED, life=s.life(3)[:10], uid=0)
    s.recover(3, 1, 2)
    return s


def daemon_comes_back() -> Scenario:
    s = mounted_pair()
    s.process("n2", OCFS2, Process.KILLED)
    s.daemon_logs("n1", OCFS2, Event.AWAY, life=s.life(2))
    s.stop(1)
    s.up(2, OCFS2)
    s.daemon_logs("n2", OCFS2, Event.MEMBERS, ring=s.ring, quorate=True, members=[1, 2], joined=[], left=[])
    for n in (1, 2):
        s.start(n, s.lives(1, 2), count=2)
    for n in (1, 2):
        s.finish(n, s.lives(1, 2), count=2)
    return s


def daemon_is_heard_again_and_then_dies() -> Scenario:
    """Only n2's corosync was away. n1 makes its START before it reads of the daemon's end."""
    s = mounted_pair()
    s.daemon_logs("n1", OCFS2, Event.AWAY, life=s.life(2))
    s.stop(1)
    s.daemon_logs("n1", OCFS2, Event.CHANGE_COMPLETE, change="c", ring=s.ring, members=s.lives(1, 2))
    s.stop(2)
    s.process("n2", OCFS2, Process.KILLED)
    s.start(1, s.lives(1, 2), count=2)
    return s


def replaced_under_mount() -> Scenario:
    s = mounted_pair()
    s.daemon_logs("n1", OCFS2, Event.REPLACED)
    s.daemon_logs("n1", OCFS2, Event.EXITING, cause="replaced")
    s.process("n1", OCFS2, Process.ENDED, code=0)
    return s


def signals_answered() -> Scenario:
    s = mounted_pair()
    s.process("n1", OCFS2, Process.SIGNALLED, signal="SIGTERM")
    s.daemon_logs("n1", OCFS2, Event.SIGNAL_REFUSED, signal="SIGTERM", cause=f"{F} is mounted")
    s.daemon_logs("n1", OCFS2, Event.SHUTDOWN_ASKED, question=1)
    s.daemon_logs("n1", OCFS2, Event.SHUTDOWN_ANSWERED, question=1, allow=False, cause=f"{F} is mounted")
    return s


def lost_client_that_mounted() -> Scenario:
    """The client dies after mount(2): the mount table decides, and the group is kept."""
    s = answered_alone()
    s.mounted(1)
    s.ask(1, Event.CLIENT_LOST, cause="closed")
    return s


def unprivileged_request_refused() -> Scenario:
    s = mounted_pair()
    s.ask(1, Event.MOUNT_ASKED, G, uid=1000)
    s.ask(1, Event.MOUNT_ANSWERED, G, code=13)
    s.daemon_logs("n1", OCFS2, Event.VIOLATION, peer="uid 1000 pid 77", cause="no such word: XYZZY")
    return s


def leaver_while_answering() -> Scenario:
    """n1 links n2, answers, and leaves before n2 replies to its client, so n1 needs no link any more."""
    s = joining_pair()
    s.link(2, 1)
    s.link(2, 2)
    s.stop(1)
    s.link(1, 2)
    for n in (1, 2):
        s.start(n, s.lives(1, 2), count=2)
    s.unmounted(1)
    s.unlink(1, 2)
    s.unlink(1, 1)
    s.kernel("n1", Kernel.REMOVE_REGION, fs=F, errno=0)
    s.daemon_logs("n1", OCFS2, Event.LEFT, fs=F, life=s.life(1))
    s.finish(2, s.lives(1, 2), count=2)
    s.ask(2, Event.MOUNT_ANSWERED, code=0)
    s.mounted(2)
    s.ask(2, Event.MOUNT_RESULT, code=0)
    return s


def leaver_before_the_finish() -> Scenario:
    """n1 leaves during n2's join. It is not in the FINISH, and n2 unlinks it before it replies."""
    s = joining_pair()
    s.link(2, 1)
    s.link(2, 2)
    s.stop(1)
    s.link(1, 2)
    for n in (1, 2):
        s.start(n, s.lives(1, 2), count=2)
    s.unmounted(1)
    s.unlink(1, 2)
    s.unlink(1, 1)
    s.kernel("n1", Kernel.REMOVE_REGION, fs=F, errno=0)
    s.daemon_logs("n1", OCFS2, Event.LEFT, fs=F, life=s.life(1))
    s.unlink(2, 1)
    s.finish(2, s.lives(2), count=2)
    s.ask(2, Event.MOUNT_ANSWERED, code=0)
    s.mounted(2)
    s.ask(2, Event.MOUNT_RESULT, code=0)
    return s


def all_requests_answered() -> Scenario:
    """Each kind of answer to a LOCK, and a client that goes away while its MOUNT waits."""
    s = Scenario()
    s.mono = 0
    s.cluster(1)
    answers = (Event.LOCK_GRANTED, Event.LOCK_QUEUED, Event.LOCK_REFUSED, Event.LOCK_CANCELLED)
    for request, answer in enumerate(answers):
        s.daemon_logs("n1", O2CB, Event.LOCK_ASKED, number=1, address="10.0.0.1", port=7777, request=request)
        s.daemon_logs("n1", O2CB, answer, number=1, request=request)
    s.ask(1, Event.MOUNT_ASKED, uid=0)
    s.ask(1, Event.CLIENT_LOST, cause="closed")
    s.mono = 60 * SECOND
    s.ask(1, Event.MOUNT_ASKED, G, uid=0)
    s.ask(1, Event.MOUNT_ANSWERED, G, code=16)
    return s


def requests_to_a_dead_daemon() -> Scenario:
    """Both daemons are killed with requests pending, which then need no reply."""
    s = Scenario()
    s.mono = 0
    s.cluster(1)
    s.daemon_logs("n1", O2CB, Event.LOCK_ASKED, number=1, address="10.0.0.1", port=7777, request=1)
    s.daemon_logs("n1", O2CB, Event.CHANGE_QUEUED, number=2, name="n2", links=[F], cause="linked")
    s.ask(1, Event.MOUNT_ASKED, uid=1000)
    s.ask(1, Event.UNMOUNT_ASKED, G, uid=0)
    for daemon in (O2CB, OCFS2):
        s.process("n1", daemon, Process.SIGNALLED, signal="SIGTERM")
        s.daemon_logs("n1", daemon, Event.SHUTDOWN_ASKED, question=1)
        s.process("n1", daemon, Process.KILLED)
    s.mono = 60 * SECOND
    s.up(1)
    s.report_membership(1, 1)
    s.ask(1, Event.MOUNT_ASKED, uid=0)
    s.ask(1, Event.MOUNT_ANSWERED, code=16)
    return s


def two_daemons_of_one_kind() -> Scenario:
    """A second daemon is started by mistake. It finds the socket name in use, and exits."""
    s = mounted_pair()
    s.daemon_logs("n1", OCFS2, Event.NAME_TAKEN, socket="@ocfs2_controld_sock", pid=101, program="ocfs2_controld")
    s.daemon_logs("n1", OCFS2, Event.EXITING, cause="its name is taken")
    return s


def unknown_boot_ends_by_state_exchange() -> Scenario:
    """n2's previous boot is unknown. Its current boot announces itself, and mounts."""
    s = mounted_pair()
    s.daemon_logs("n2", OCFS2, Event.STATED, ring=s.ring, life=s.life(2))
    s.daemon_logs("n1", OCFS2, Event.LIFE_FENCED, life="2/unknown", cause="a newer life")
    return s


def unmounted_and_still_in_use() -> Scenario:
    """`umount -l` with a file still open: the group stays, and the daemon logs what it waits for."""
    s = mounted_pair()
    s.unmounted(1)
    s.ask(1, Event.UNMOUNT_ASKED, uid=0)
    s.ask(1, Event.UNMOUNT_ANSWERED, code=0)
    s.daemon_logs("n1", OCFS2, Event.WAITING, what=f"the leave of {F}", seconds=5, cause="its device is still in use")
    return s


def unmounted_and_mounted_again() -> Scenario:
    s = mounted_pair()
    s.unmounted(1)
    s.ask(1, Event.UNMOUNT_ASKED, uid=0)
    s.ask(1, Event.UNMOUNT_ANSWERED, code=0)
    s.ask(1, Event.MOUNT_ASKED, uid=0)
    s.ask(1, Event.MOUNT_ANSWERED, code=0)
    return s


def waits_that_end_in_time() -> Scenario:
    """Every wait ends at once, so a minute later no WAITING line is due."""
    s = Scenario()
    s.mono = 0
    s.cluster(1, 2)
    s.mount_all(1, 2)
    s.daemon_logs("n1", O2CB, Event.CHANGE_QUEUED, number=3, name="n3", links=[F], cause="linked")
    s.daemon_logs("n1", O2CB, Event.NODE_MADE, number=3, name="n3", address="10.0.0.3", port=7777)
    for n in (1, 2):
        s.stop(n)
    for n in (1, 2):
        s.start(n, s.lives(1, 2), count=2)
    s.stop(1, G)
    s.daemon_logs("n1", OCFS2, Event.LEFT, fs=G, life=s.life(1))
    s.stop(2, G)
    s.daemon_logs("n2", OCFS2, Event.JOIN_UNDONE, fs=G, life=s.life(2), cause="refused")
    s.mono = 60 * SECOND
    s.daemon_logs("n1", O2CB, Event.CHANGE_QUEUED, number=4, name="n4", links=[F], cause="linked")
    s.daemon_logs("n1", O2CB, Event.CHANGE_CANCELLED, number=4)
    s.stop(1)
    s.daemon_logs("n1", OCFS2, Event.GROUP_STOPPED, fs=G, cause="a join")
    s.start(1, s.lives(1), count=3, fs=G)
    s.stop(2)
    for n in (1, 2):
        s.start(n, s.lives(1, 2), count=3)
    return s


def paused_while_it_waits() -> Scenario:
    """A paused node logs nothing, and does not have to."""
    s = Scenario()
    s.mono = 0
    s.cluster(1)
    s.ask(1, Event.MOUNT_ASKED, uid=0)
    s.engine("n1", Engine.PAUSED)
    s.mono = 60 * SECOND
    s.engine("n1", Engine.RESUMED)
    s.ask(1, Event.MOUNT_ANSWERED, code=110)
    return s


def leaver_without_the_start() -> Scenario:
    """n2 leaves during a START without performing it, and nobody waits for it."""
    s = mounted_pair()
    for n in (1, 2):
        s.stop(n)
    s.start(1, s.lives(1, 2), count=2)
    s.unmounted(2)
    s.ask(2, Event.UNMOUNT_ASKED, uid=0)
    s.ask(2, Event.UNMOUNT_ANSWERED, code=0)
    s.daemon_logs("n2", OCFS2, Event.LEFT, fs=F, life=s.life(2))
    for n in (1, 2):
        s.unlink(2, n)
    s.kernel("n2", Kernel.REMOVE_REGION, fs=F, errno=0)
    s.finish(1, s.lives(1, 2), count=2)
    return s


def leave_that_missed_its_deadline() -> Scenario:
    s = mounted_pair()
    s.ask(1, Event.UNMOUNT_ASKED, uid=0)
    s.ask(1, Event.UNMOUNT_ANSWERED, code=0)
    s.unmounted(1)
    s.report_membership(1, 1, quorate=False, left=(2,))
    s.stop(1)
    s.daemon_logs(
        "n1", OCFS2, Event.DEADLINE, fs=F, cause="the engine is silent; the leave is tried again when it answers"
    )
    return s


def classic_removal() -> Scenario:
    """n2 dies and keeps its entry. It leaves the configuration, its heartbeat stops, and it is removed."""
    s = classic_pair()
    s.report_membership(1, 1, left=(2,))
    s.configured(1, 1)
    s.kernel("n1", Kernel.SILENT, fs=F, number=2)
    s.rmdir(1, 2)
    return s


def classic_beats_at_rest() -> Scenario:
    s = classic_pair()
    s.configured(1, 1)
    return s


def classic_dead_at_rest() -> Scenario:
    s = classic_pair()
    s.kernel("n1", Kernel.SILENT, fs=F, number=2)
    s.report_membership(1, 1, left=(2,))
    return s


def classic_back_while_its_second_rmdir_is_under_way() -> Scenario:
    """The rmdir that follows n2's obsolete mkdir cannot be cancelled either; n2 is recreated."""
    s = classic_unwanted_while_made()
    s.rmdir(1, 2)
    s.daemon_logs("n1", O2CB, Event.NODE_REMOVED, number=2, name="n2", address="10.0.0.2", port=7777)
    s.make(1, 2)
    s.daemon_logs("n1", O2CB, Event.NODE_MADE, number=2, name="n2", address="10.0.0.2", port=7777)
    return s


def classic_back_before_the_daemon_is_notified() -> Scenario:
    """n1 logs that n2 is created and begins to remove it, before it learns that n2 is configured again."""
    s = classic_mkdir_overtaken()
    s.configured(1, 1, 2)
    s.daemon_logs("n1", O2CB, Event.NODE_MADE, number=2, name="n2", address="10.0.0.2", port=7777)
    s.rmdir(1, 2)
    s.make(1, 2)
    return s


def classic_gone_before_the_daemon_is_notified() -> Scenario:
    """n1 logs n2 as created and wanted before it learns otherwise. n2's return then overtakes the rmdir."""
    s = classic_pair()
    s.kernel("n1", Kernel.SILENT, fs=F, number=2)
    s.daemon_logs("n1", O2CB, Event.NODE_WANTED, number=2, name="n2", address="10.0.0.2", port=7777)
    s.configured(1, 1)
    s.daemon_logs("n1", O2CB, Event.NODE_MADE, number=2, name="n2", address="10.0.0.2", port=7777)
    s.daemon_logs("n1", O2CB, Event.NODE_UNWANTED, number=2)
    s.configured(1, 1, 2)
    s.daemon_logs("n1", O2CB, Event.NODE_WANTED, number=2, name="n2", address="10.0.0.2", port=7777)
    s.rmdir(1, 2)
    s.make(1, 2)
    return s


def classic_end() -> Scenario:
    """Nothing needs the daemon any more, and it removes its tree."""
    s = classic_pair()
    s.kernel("n1", Kernel.SILENT, fs=F, number=2)
    s.unmounted(1)
    s.kernel("n1", Kernel.REMOVE_REGION, fs=F, errno=0)
    s.daemon_logs("n1", O2CB, Event.NOT_READY, cause="this daemon is ending")
    s.rmdir(1, 2)
    s.rmdir(1, 1)
    s.daemon_logs("n1", O2CB, Event.EXITING, cause="asked to end")
    s.process("n1", O2CB, Process.ENDED, code=0)
    return s


def start_made_again() -> Scenario:
    """n1's answer to a START is lost in a membership change. When n2 is back, the same START is repeated."""
    s = mounted_pair()
    for n in (1, 2):
        s.stop(n)
    s.start(1, s.lives(1, 2), count=2)
    s.stop(1)
    for n in (1, 2):
        s.start(n, s.lives(1, 2), count=2)
    for n in (1, 2):
        s.finish(n, s.lives(1, 2), count=2)
    return s


def joiner_behind() -> Scenario:
    """n3 joins and withdraws. When it performs its START, n1 and n2 have already started without it."""
    s = mounted_pair()
    s.mono = 0
    s.boot(3)
    s.up(3)
    s.report_membership(3, 1, 2, 3)
    for n in (1, 2):
        s.report_membership(n, 1, 2, 3)
    for n in (1, 2, 3):
        s.make(n, 3)
    for n in (1, 2):
        s.make(3, n)
    for n in (1, 2):
        s.stop(n)
    for n in (1, 2):
        s.link(n, 3)
        s.start(n, s.lives(1, 2, 3), count=2)
    for n in (1, 2):
        s.stop(n)
    for n in (1, 2):
        s.unlink(n, 3)
        s.start(n, s.lives(1, 2), count=3)
    s.kernel("n3", Kernel.MAKE_REGION, fs=F, errno=0)
    for n in (1, 2, 3):
        s.link(3, n)
    s.start(3, s.lives(1, 2, 3), count=2)
    s.stop(3)
    for n in (1, 2, 3):
        s.unlink(3, n)
    s.kernel("n3", Kernel.REMOVE_REGION, fs=F, errno=0)
    s.daemon_logs("n3", OCFS2, Event.REGION_REMOVED, fs=F)
    s.mono = 60 * SECOND
    s.daemon_logs("n3", O2CB, Event.CHANGE_CANCELLED, number=1)
    return s


def expelled_with_nothing_mounted() -> Scenario:
    """n1's daemon hangs, is expelled, and exits. Its kernel has nothing, so the next daemon may mount."""
    s = Scenario()
    s.cluster(1)
    s.daemon_logs("n1", OCFS2, Event.READY, cause="this node's mount groups are known")
    s.daemon_logs("n1", OCFS2, Event.PUT_OUT, cause="expelled by n2: it owes its statement for 30 s")
    s.daemon_logs("n1", OCFS2, Event.EXITING, cause="expelled by n2: it owes its statement for 30 s")
    s.process("n1", OCFS2, Process.ENDED, code=1)
    s.up(1, OCFS2)
    s.report_membership(1, 1)
    s.joins_alone()
    s.mounted(1)
    s.ask(1, Event.MOUNT_RESULT, code=0)
    return s


def incompatible_newcomer() -> Scenario:
    """n3's daemon cannot decode the others' messages. It logs that, and exits without ever being ready."""
    s = mounted_pair()
    s.boot(3)
    s.up(3)
    s.daemon_logs("n3", OCFS2, Event.VIOLATION, peer="n1", cause="protocol 2.0 is incompatible with our version, 1.0")
    s.daemon_logs("n3", OCFS2, Event.EXITING, cause="this daemon cannot talk to the running cluster: n1: protocol 2.0")
    s.process("n3", OCFS2, Process.ENDED, code=1)
    return s


def mount_behind_a_leave() -> Scenario:
    """The MOUNT waits for what the leave waits for, and that has been logged."""
    s = mounted_pair()
    s.mono = 0
    s.unmounted(1)
    s.daemon_logs("n1", OCFS2, Event.WAITING, what=f"leave of {F}", seconds=5, cause="its device is still in use")
    s.ask(1, Event.MOUNT_ASKED, uid=0)
    s.mono = 35 * SECOND
    s.ask(1, Event.MOUNT_ANSWERED, code=110)
    return s


def one_member_keeps_gfs2_stopped() -> Scenario:
    """n2 logs that in place of its START, which it has answered all the same."""
    s = mounted_pair()
    s.stop(1)
    s.stop(2)
    s.start(1, s.lives(1, 2), count=2)
    s.daemon_logs("n2", OCFS2, Event.GROUP_HELD, fs=F, start=s.start_name(F, 2), members=s.lives(1, 2), lost=[])
    s.finish(1, s.lives(1, 2), count=2)
    return s


def gfs2_stays_stopped_until_its_node_leaves() -> Scenario:
    """The error that says so is the reason for that wait."""
    s = mounted_pair()
    s.mono = 0
    s.stop(2)
    s.daemon_logs("n2", OCFS2, Event.GROUP_HELD, fs=F, start=s.start_name(F, 2), members=s.lives(1, 2), lost=[])
    s.mono = 35 * SECOND
    s.daemon_logs("n2", OCFS2, Event.REGION_REMOVED, fs=F)
    return s


def a_renewal_becomes_a_removal_and_is_queued_again() -> Scenario:
    s = Scenario()
    s.mono = 0
    s.cluster(1)
    s.daemon_logs("n1", O2CB, Event.STARTING, driver="dlm")
    s.daemon_logs("n1", O2CB, Event.NODE_WANTED, number=2, name="n2")
    s.daemon_logs("n1", O2CB, Event.CHANGE_QUEUED, number=2, name="n2", links=[], cause="EBUSY")
    s.daemon_logs("n1", O2CB, Event.NODE_UNWANTED, number=2, name="n2")
    s.mono = 5 * SECOND
    s.daemon_logs("n1", O2CB, Event.WAITING, what="removal of n2", seconds=5, cause="EBUSY")
    s.daemon_logs("n1", O2CB, Event.CHANGE_QUEUED, number=2, name="n2", links=[], cause="EBUSY")
    s.mono = 20 * SECOND
    s.daemon_logs("n1", O2CB, Event.NODE_REMOVED, number=2, name="n2")
    return s


def a_queued_removal_becomes_a_renewal() -> Scenario:
    """With dlm, the entry of a node that is back is recreated only when something needs that."""
    s = mounted_pair()
    s.mono = 0
    s.daemon_logs("n1", O2CB, Event.STARTING, driver="dlm")
    s.daemon_logs("n1", O2CB, Event.CHANGE_QUEUED, number=2, name="n2", links=[F], cause="linked")
    s.daemon_logs("n1", O2CB, Event.NODE_WANTED, number=2, name="n2", address="10.0.0.2", port=7777)
    s.mono = 35 * SECOND
    s.daemon_logs("n1", O2CB, Event.CHANGE_CANCELLED, number=2, name="n2")
    return s


KEEPS: tuple[ScenarioFactory, ...] = (
    one_member_keeps_gfs2_stopped,
    gfs2_stays_stopped_until_its_node_leaves,
    a_renewal_becomes_a_removal_and_is_queued_again,
    a_queued_removal_becomes_a_renewal,
    mount_behind_a_leave,
    classic_removal,
    classic_beats_at_rest,
    classic_dead_at_rest,
    classic_end,
    classic_back_while_its_second_rmdir_is_under_way,
    classic_back_before_the_daemon_is_notified,
    classic_gone_before_the_daemon_is_notified,
    mounted_pair,
    death_and_recovery,
    return_and_leave,
    killed_before_the_stop_line,
    killed_before_the_start_line,
    late_log_lines_of_a_dead_daemon,
    pinned_at_rest,
    refused_while_held,
    assumed_and_true,
    acknowledged,
    daemon_comes_back,
    daemon_is_heard_again_and_then_dies,
    replaced_under_mount,
    signals_answered,
    lost_client_that_mounted,
    unprivileged_request_refused,
    leaver_while_answering,
    leaver_before_the_finish,
    ready_with_queue,
    mount_wait_is_reported,
    resets_itself,
    all_requests_answered,
    requests_to_a_dead_daemon,
    two_daemons_of_one_kind,
    unknown_boot_ends_by_state_exchange,
    unmounted_and_still_in_use,
    unmounted_and_mounted_again,
    waits_that_end_in_time,
    paused_while_it_waits,
    leaver_without_the_start,
    leave_that_missed_its_deadline,
    start_made_again,
    joiner_behind,
    incompatible_newcomer,
    expelled_with_nothing_mounted,
    back_while_its_rmdir_is_under_way,
    back_while_its_queued_rmdir_is_under_way,
)
