"""When a login takes the place of the wait. n1 fences n2, and n3 survives."""

import pytest

from libo2cb.fence.proof import Proof
from libo2cb.fence.scsi import abort, sessions
from libo2cb.fence.scsi.rules import Cluster, Done, Node, Preempt, Reading, Registration
from libo2cb.fence.scsi.sessions import Listing, LogIn, Postpone
from protocol.frozen import FrozenMap, replace
from protocol.reservations import Session

DISKS = ("a", "b")
OWN = Registration(1, frozenset(DISKS))
READINGS = [Reading(disk, frozenset({1, 3}), reserved=True) for disk in DISKS]


def two_paths(name, **fields):
    return tuple(replace(Session(f"iqn.{name}", "iqn.disks", 1, number), **fields) for number in (1, 2))


THEIRS = FIRST, SECOND = two_paths("N2")
PORTS = ("iqn.n2,i,0x00023d000002", "iqn.n2,i,0x00023d000001")


def cluster(**changes):
    nodes = {f"n{n}": Node(n, f"n{n}", n, member=n != 2, sessions=two_paths(f"N{n}")) for n in (1, 2, 3)}
    return Cluster(1, tuple(replace(node, **changes.get(name, {})) for name, node in nodes.items()))


def listing(ports=PORTS):
    return Listing("", frozenset({"iqn.disks"}), FrozenMap({2: ports}))


def removed(**listings):
    """The progress after a plain PREEMPT of each disk. One whose listing is None gets none."""
    progress = abort.Progress()
    for disk in DISKS:
        if (found := listings.get(disk, listing())) is not None:
            progress = abort.after_plain_preempt(progress, Preempt(disk, 2), found)
    return progress


def play(progress, view, *answers):
    """The steps after the read, while the logins get these answers: "", "refused", "late" or "late refusal"."""
    progress, steps, answers = abort.after(progress, abort.Drain()), [], list(answers)
    while (step := abort.next_step(2, OWN, READINGS, view, progress)) != Done():
        steps.append(step.session if isinstance(step, LogIn) else step)
        if isinstance(step, Postpone):
            break
        if isinstance(step, LogIn):
            answer = answers.pop(0) if answers else ""
            progress = abort.after_login(progress, step, answer * ("refus" in answer), unanswered="late" in answer)
        else:
            progress = abort.after(progress, step)
        assert len(steps) < 20
    return steps


def why_it_waits(progress, view):
    """Fails unless the fence waits without any login."""
    (wait,) = play(progress, view)
    assert wait.seconds == abort.UNSEEN_ABORT_SECONDS
    return wait.why


WAIT = abort.Wait("a", abort.UNSEEN_ABORT_SECONDS)


def test_a_login_for_each_session_takes_the_place_of_the_wait():
    assert play(removed(), cluster()) == [FIRST, SECOND]


def test_no_login_comes_before_the_read():
    assert abort.next_step(2, OWN, READINGS, cluster(), removed()) == abort.Drain()


def test_sessions_to_other_targets_are_left_alone():
    view = cluster(n2={"sessions": (*THEIRS, Session("iqn.N2", "iqn.backup", 1, 3))})
    assert play(removed(), view) == [FIRST, SECOND]


def test_a_disk_that_has_confirmed_an_abort_needs_no_listing():
    assert play(abort.after(removed(b=None), Preempt("b", 2)), cluster()) == [FIRST, SECOND]


def test_1_one_unsafe_target_forbids_all_logins():
    assert why_it_waits(removed(b=replace(listing(), obstacle="it is old")), cluster()) == "it is old"


@pytest.mark.parametrize("name", ["n1", "n2", "n3"])
def test_2_the_victim_and_every_member_have_announced_their_sessions(name):
    assert f"{name} has not announced" in why_it_waits(removed(), cluster(**{name: {"sessions": None}}))


def test_2_another_absent_node_need_not_have():
    assert play(removed(), cluster(n3={"sessions": None, "member": False})) == [FIRST, SECOND]


@pytest.mark.parametrize(
    "ports",
    [PORTS[:1], (*PORTS, "iqn.n2,i,0x00023d000007"), (*PORTS, PORTS[0]), (*PORTS, ""), ()],
    ids=["a session without a key", "an unannounced one", "another portal group", "all ports", "none"],
)
def test_2_each_disk_lists_exactly_the_announced_sessions(ports):
    assert "registrations of n2 on b" in why_it_waits(removed(b=listing(ports)), cluster())


def test_2_no_sessions_prove_nothing():
    assert "registrations of n2" in why_it_waits(removed(a=listing(()), b=listing(())), cluster(n2={"sessions": ()}))


@pytest.mark.parametrize(
    ("changes", "why"),
    [
        ({"n2": {"member": True}}, "n2 is a member"),
        ({"n2": {"boots_from_iscsi": True}}, "n2 boots from iSCSI"),
        ({"n3": {"sessions": two_paths("n2", number=9)}}, "n3 has the same iSCSI initiator name"),
    ],
)
def test_3_a_node_that_may_be_running_is_left_alone(changes, why):
    assert why in why_it_waits(removed(), cluster(**changes))


FENCED_MEMBER = {"member": True, "under_fence": True}


def test_3_the_member_that_is_being_fenced_gets_its_logins_under_the_other_conditions():
    assert play(removed(), cluster(n2=FENCED_MEMBER)) == [FIRST, SECOND]
    assert play(abort.Progress(), cluster(n2=HELD | FENCED_MEMBER)) == [FIRST, SECOND, WAIT]
    assert "boots from iSCSI" in why_it_waits(removed(), cluster(n2=FENCED_MEMBER | {"boots_from_iscsi": True}))
    assert "same iSCSI initiator name" in why_it_waits(removed(), cluster(n2=FENCED_MEMBER, n3={"sessions": THEIRS}))


@pytest.mark.parametrize(
    "progress",
    [
        abort.Progress(),
        removed(b=None),
        abort.after(removed(b=None), Preempt("b", 2), ok=False),
        abort.after_plain_preempt(removed(), Preempt("b", 7), listing()),
    ],
    ids=["the key was gone", "from one disk", "a command has failed", "a further key"],
)
def test_4_this_call_has_removed_that_key_and_no_other(progress):
    assert "this attempt has not removed" in why_it_waits(progress, cluster())


@pytest.mark.parametrize(
    ("changes", "why"), [({"group": 2}, "uses portal group 2"), ({"user": "other"}, "another CHAP user")]
)
def test_5_no_login_is_sent_that_would_fail(changes, why):
    view = cluster(n2={"sessions": (FIRST, replace(SECOND, **changes))})
    assert why in why_it_waits(removed(), view)


def test_5_after_a_quick_refusal_the_fence_waits():
    assert play(removed(), cluster(), "refused") == [FIRST, WAIT]
    assert play(removed(), cluster(), "", "refused") == [FIRST, SECOND, WAIT]


def test_5_after_an_unanswered_login_only_a_success_for_each_session_ends_the_fence():
    assert play(removed(), cluster(), "late refusal", "refused", "") == [FIRST, FIRST, FIRST, SECOND]
    assert play(removed(), cluster(), "late", "refused", "refused") == [FIRST, SECOND, SECOND, SECOND]


HELD = {"unanswered": frozenset(THEIRS), "sessions": None}


def test_5_a_later_call_needs_those_logins_besides_its_wait():
    assert play(abort.Progress(), cluster(n2=HELD), "refused") == [FIRST, FIRST, SECOND, WAIT]


def test_5_so_does_a_call_that_hears_of_them_during_its_wait():
    progress = abort.Progress(drained=True, waited=True)
    assert play(progress, cluster(n2=HELD)) == [FIRST, SECOND]


def test_5_a_login_proves_nothing_of_a_key_that_is_removed_after_it():
    progress = abort.Progress(logins=sessions.Attempt(ended=frozenset(THEIRS)))
    for disk in DISKS:
        progress = abort.after_plain_preempt(progress, Preempt(disk, 2), listing())
    assert play(progress, cluster()) == [FIRST, SECOND]


def test_5_they_are_put_off_while_the_victim_is_a_member():
    assert play(abort.Progress(), cluster(n2=HELD | {"member": True})) == [Postpone("n2 is a member of the cluster")]


def after_a_reboot(announced, logged_in=(), **changes):
    victim = {"member": True, "rebooted": True, "sessions": announced, "logged_in": frozenset(logged_in)}
    return cluster(n2=HELD | victim, **changes)


def owed(view):
    step = sessions.owed_step(2, view, sessions.Attempt())
    return step.session if isinstance(step, LogIn) else step and step.why


def test_5_the_logins_of_a_new_boot_count_once_they_are_answered():
    assert owed(after_a_reboot(THEIRS, THEIRS)) is None
    assert owed(after_a_reboot(two_paths("N2", user="new"), two_paths("N2", user="new"))) is None
    assert owed(after_a_reboot(THEIRS, [FIRST])) == "n2 has rebooted, and is logging in itself"


def test_5_those_of_the_failed_boot_do_not():
    assert owed(cluster(n2=HELD | {"logged_in": frozenset(THEIRS)})) == FIRST


def test_5_a_session_that_the_new_boot_does_not_have_gets_our_login():
    assert owed(after_a_reboot((FIRST,), [FIRST])) == SECOND
    assert owed(after_a_reboot(two_paths("n2"), two_paths("n2"))) == FIRST, "LIO heeds the capitals"
    assert "has not announced" in owed(after_a_reboot(None))
    assert "same iSCSI initiator name" in owed(after_a_reboot((), n3={"sessions": THEIRS}))


def test_5_a_new_boot_counts_only_when_all_members_have_said_what_they_know():
    view = cluster(n2={"member": True, "rebooted": True})
    assert owed(view) is None
    assert "have not all said" in owed(replace(view, quorate=False))


def test_5_logins_outlast_the_return_of_the_victim_but_not_the_need_for_its_fence_or_quorum():
    view = cluster(n2={"member": True, "awaited": True})
    assert sessions.goes_on_unwanted(2, view)
    assert sessions.goes_on_unwanted(2, cluster(n2=FENCED_MEMBER))
    assert not sessions.goes_on_unwanted(2, cluster(n2={"under_fence": True}))
    assert not sessions.goes_on_unwanted(2, replace(view, has_quorum=False))


@pytest.mark.parametrize(
    ("by_devices", "victim", "is_wanted", "proof", "after_logins"),
    [
        (Proof.OFF, {}, True, Proof.OFF, False),
        (Proof.OFF, HELD, True, Proof.OFF, True),
        (Proof.STORAGE_LOST, {"rebooted": True}, False, Proof.STORAGE_LOST, True),
        (Proof.SELF_FENCED, HELD | {"rebooted": True}, False, Proof.SELF_FENCED, False),
        (Proof.NOTHING, HELD, False, Proof.NOTHING, False),
        (Proof.NOTHING, {"rebooted": True}, True, Proof.NOTHING, False),
        (Proof.NOTHING, {"rebooted": True}, False, Proof.OFF, True),
    ],
)
def test_5_neither_a_device_nor_a_new_boot_is_enough(by_devices, victim, is_wanted, proof, after_logins):
    node = cluster(n2=victim).nodes[1]
    assert sessions.conclude(by_devices, node, is_wanted=is_wanted) == sessions.Conclusion(proof, after_logins)


@pytest.mark.parametrize(("theirs", "differs"), [(("a", "a"), False), (("a", "b"), True), ((), False)])
def test_status_promises_no_login_that_another_secret_would_fail_but_a_fence_tries_it(theirs, differs):
    secrets = {"n1": {"secrets": ("a", "a")}, "n2": {"secrets": theirs, **FENCED_MEMBER}}
    why = sessions.outlook(cluster(**secrets), {"a": listing()})
    assert why == "n2 has another CHAP secret than this node" * differs
    assert play(removed(), cluster(**secrets)) == [FIRST, SECOND]


def test_no_first_login_follows_the_wait():
    assert play(replace(removed(), waited=True), cluster()) == []


def test_status_judges_each_member_with_a_key_as_if_it_had_failed():
    running = {"member": True}
    assert sessions.outlook(cluster(n2=running), {"a": listing()}) == ""
    assert "registrations of n2" in sessions.outlook(cluster(n2=running), {"a": listing(PORTS[:1])})
    assert sessions.outlook(cluster(), {"a": listing(PORTS[:1])}) == ""
    assert sessions.outlook(cluster(), {"a": Listing("it is old")}) == "it is old"
