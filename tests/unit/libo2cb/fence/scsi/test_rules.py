"""The rules of reservations, one at a time. Node n has the key n."""

from dataclasses import replace

import pytest

from libo2cb.fence.scsi import abort, paths
from libo2cb.fence.scsi.rules import (
    NO_SUCH_DEVICE,
    Blocked,
    Done,
    Fenced,
    Preempt,
    Reading,
    Register,
    Registration,
    Reserve,
    adoptable,
    came_back,
    fence_step,
    observe,
    presence,
    registered,
    together,
    unfence_step,
)
from tests.support.reservation_states import cluster, disks

NEW = Registration(1)
OWN = Registration(1, frozenset("ab"))
LOST = {"member": False, "mounted": True}


def unfence(own, readings, view, **more):
    return unfence_step(observe(own, readings), readings, view, **more)


def fence(readings, view, own=OWN):
    return fence_step(2, observe(own, readings), readings, view)


def test_a_fence_is_proved_by_reserved_disks_with_keys_of_survivors_alone():
    view = cluster(n2=LOST)
    assert fence(disks({1, 2, 3}), view) == Preempt("a", 2)
    assert fence(disks({1, 3}, {1, 2, 3}), view) == Preempt("b", 2)
    assert fence(disks({1, 3}), view) == Done()


def test_victims_key_is_preempted_although_it_is_still_a_member():
    assert fence(disks({1, 2, 3}), cluster()) == Preempt("a", 2)


def test_unknown_keys_are_preempted_after_the_victims_and_absent_nodes_keep_theirs():
    view = cluster(n2={**LOST, "key": 8}, n3={"member": False})
    assert fence(disks({1, 3, 7, 8}), view) == Preempt("a", 8)
    assert fence(disks({1, 3, 7}), view) == Preempt("a", 7)
    assert fence(disks({1, 3}), view) == Done()


def test_absent_nodes_key_is_preempted_if_the_victim_may_have_it():
    assert fence(disks({1, 3}), cluster(n2={**LOST, "key": 3}, n3={"member": False})) == Preempt("a", 3)
    unannounced = {**LOST, "announced": False}
    assert fence(disks({1, 3}), cluster(n2=unannounced, n3={"member": False}, shifted=True)) == Preempt("a", 3)
    assert fence(disks({1, 3}), cluster(n2=unannounced, n3=LOST, shifted=True)) == Done()


def test_a_key_derived_from_a_position_is_not_spared_unless_the_victim_has_announced_its_own():
    """n2 has left the nodelist, and n3, which is off, has moved up to its position."""
    absent = {"member": False, "announced": False}
    view = cluster(n2={**LOST, **absent, "key": 0}, n3={**absent, "key": 2}, positional=True)
    assert fence(disks({1, 2}), view) == Preempt("a", 2)
    assert fence(disks({1, 3}), cluster(n2=LOST, n3=absent, positional=True)) == Done()


def test_a_fence_waits_for_a_restarting_node_whose_key_may_be_the_victims():
    view = cluster(n2={**LOST, "announced": False}, n3={"member": False, "restarting": True})
    assert "n3 may be about to come back" in fence(disks({1, 3, 7}), view).why
    assert fence(disks({1, 7}), view) == Preempt("a", 7)


def test_no_key_is_removed_without_quorum():
    view = cluster(n2=LOST, has_quorum=False)
    assert fence(disks({1, 2, 3}), view) == Blocked("this node has lost quorum during the fence")
    assert fence(disks({1, 3}), view) == Done()


def test_machine_whose_node_id_was_reassigned_needs_the_operator():
    assert "fence ack old" in fence_step(0, OWN, disks({1, 2, 3}), cluster(replaced="old")).do


def test_no_disk_is_reserved_while_a_node_of_the_ring_may_have_a_mount():
    assert "fence ack n2" in unfence(OWN, disks({1}, reserved=False), cluster(n2={"undeclared": True})).do
    assert unfence(OWN, disks({1}), cluster(n2={"undeclared": True})) == Done()


@pytest.mark.parametrize(
    ("own", "readings", "why"),
    [
        (NEW, disks((), reserved=False), "no key"),
        (NEW, disks({1}), "no key"),
        (OWN, disks((), reserved=False), "no key"),
        (OWN, [Reading("a", frozenset({1}), reserved=True), Reading("b", frozenset({1}))], "b is not reserved"),
        (OWN, [Reading("a", frozenset({1}), reserved=True), Reading("b", error="timed out")], "timed out"),
        (OWN, [], "no shared disk"),
    ],
)
def test_a_missing_key_of_the_victim_is_not_enough(own, readings, why):
    assert why in fence(readings, cluster(n2=LOST), own).why


def test_the_loser_of_the_first_disk_leaves_the_second_alone():
    assert isinstance(fence(disks({2}, {1, 2}), cluster(n2=LOST)), Fenced)


def test_a_key_that_the_victim_shares_with_a_survivor_proves_nothing():
    assert "shares its key" in fence(disks({1, 3}), cluster(n2={**LOST, "key": 3})).why


@pytest.mark.parametrize(("keys", "shifted"), [({1, 3, 4}, False), ({1, 3}, True)])
def test_a_derived_key_is_not_trusted_once_keys_and_nodelist_disagree(keys, shifted):
    silent = {"announced": False}
    view = cluster(n2=LOST | silent, n3=silent | {"mounted": True}, shifted=shifted)
    assert "n3 has not announced" in fence(disks(keys), view).why
    assert fence(disks(keys), cluster(n2=LOST | silent, n3=silent, shifted=shifted)) == Preempt("a", 3)


def test_a_derived_key_is_trusted_while_every_key_has_its_owner():
    assert fence(disks({1, 3}), cluster(n2=LOST, n3={"announced": False, "mounted": True})) == Done()


def test_node_is_fenced_only_if_a_reserved_disk_lacks_its_key_of_this_boot():
    assert observe(OWN, disks({1, 2}, {2})).fenced == "b"
    assert not observe(NEW, disks({2})).fenced
    assert not observe(OWN, disks({2}, reserved=False)).fenced
    assert observe(OWN, [Reading("a", reserved=True, error="no answer")]) == OWN


def test_being_fenced_is_final_even_for_an_operator():
    own = observe(OWN, disks({2}))
    assert isinstance(unfence(own, disks({1, 2}), cluster(), operator=True), Fenced)
    assert isinstance(unfence(own, disks((), reserved=False), cluster(), operator=True), Fenced)


def test_a_new_cluster_registers_and_then_reserves():
    assert unfence(NEW, disks((), reserved=False), cluster()) == Register(("a", "b"))
    half = disks({1}, (), reserved=False)
    assert unfence(registered(NEW, half), half, cluster()) == Register(("b",))
    assert unfence(OWN, disks({1}, reserved=False), cluster()) == Reserve(("a", "b"))
    assert unfence(OWN, disks({1}), cluster()) == Done()


@pytest.mark.parametrize(
    ("view", "why"),
    [
        (cluster(quorate=False), "quorum"),
        (cluster(being_fenced=True), "previous boot"),
        (cluster(n3={"key": 1}), "same key"),
        (cluster(shifted=True), "nodelist has changed"),
    ],
)
def test_operator_cannot_override_some_refusals_to_register(view, why):
    step = unfence(NEW, disks({1, 2}), view, operator=True)
    assert why in step.why
    assert not step.may_fence


def test_a_mounted_node_registers_only_with_disks_that_cannot_have_fenced_it():
    view = cluster(n1={"mounted": True})
    assert unfence(NEW, disks({2}, reserved=False), view) == Register(("a", "b"))
    assert unfence(NEW, disks({2}), view, operator=True).do.startswith("reboot it")
    apart = cluster(n1={"mounted": True}, n2=LOST)
    assert "may have fenced it" in unfence(OWN, disks((), reserved=False), apart, operator=True).why


def test_after_a_restart_of_the_target_only_an_operator_registers():
    view, empty = cluster(n1={"mounted": True}), disks((), reserved=False)
    step = unfence(OWN, empty, view)
    assert ("fence unfence" in step.do, step.may_fence) == (True, False)
    assert unfence(OWN, empty, view, operator=True) == Register(("a", "b"))
    assert registered(observe(OWN, empty), disks({1})) == OWN


@pytest.mark.parametrize("key", [2, 9])
def test_contested_quorum_needs_an_operator_while_an_absent_key_is_registered(key):
    view = cluster(n2={"member": False}, contested=True)
    assert "absent but still registered" in unfence(NEW, disks((), {key}), view).why
    assert isinstance(unfence(NEW, disks({key}), view, operator=True), Register)
    assert isinstance(unfence(NEW, disks({key}), replace(view, contested=False)), Register)
    assert isinstance(unfence(NEW, disks({1, 3}), view), Register)


@pytest.mark.parametrize(
    ("n2", "keys"), [({"mounted": True}, {1}), (LOST, {1}), (LOST | {"registering": True}, {1, 2})]
)
def test_no_reservation_before_every_node_with_a_mount_has_registered(n2, keys):
    assert unfence(OWN, disks(keys, reserved=False), cluster(n2=n2)).do.startswith("run on n2:")


def test_no_reservation_without_quorum():
    assert isinstance(unfence(OWN, disks({1}, reserved=False), cluster(quorate=False)), Blocked)


@pytest.mark.parametrize(
    ("errors", "drop"),
    [
        (("no answer", "no answer"), False),
        (("", "no answer"), False),
        ((NO_SUCH_DEVICE, NO_SUCH_DEVICE), False),
        (("", NO_SUCH_DEVICE), True),
    ],
)
def test_a_drop_is_advised_only_for_a_disk_that_is_missing_while_another_answers(errors, drop):
    readings = [replace(disk, error=error) for disk, error in zip(disks({1}), errors, strict=True)]
    assert ("fence drop" in unfence(OWN, readings, cluster()).do) == drop


def test_unreadable_disk_does_not_keep_a_registered_node_from_fencing():
    dead = [Reading("a", error="no answer")]
    assert unfence(OWN, dead, cluster()).may_fence
    assert not unfence(NEW, dead, cluster()).may_fence


def test_a_key_without_a_record_is_adopted_only_under_a_mount():
    readings = disks({1, 2}, {2})
    assert adoptable(NEW, readings, cluster(n1={"mounted": True})) == (readings[0],)
    assert adoptable(NEW, readings, cluster()) == ()


def test_presence_needs_all_disks():
    assert presence(disks({1, 2}, {1}), cluster()) == ({1}, {3})
    assert presence(disks({1}, reserved=False), cluster()) == ({1}, set())
    assert presence([*disks({1}), Reading("c", error="no answer")], cluster()) == (set(), set())


def test_a_fence_does_not_count_while_the_victim_can_reach_another_disk():
    ours, more = {"disks": frozenset("a")}, {"disks": frozenset("ac")}
    assert "do not cover /srv" in fence(disks({1, 3}), cluster(n2=LOST | {"uncovered": "/srv"})).why
    assert "do not cover /srv" in fence(disks({1, 3}), cluster(n1={"uncovered": "/srv"}, n2=LOST)).why
    assert "the disk c" in fence(disks({1, 3}), cluster(n1=ours, n2=LOST | more)).why
    assert fence(disks({1, 3}), cluster(n1=more, n2=LOST | ours, n3={"uncovered": "/srv"})) == Done()


def test_a_key_lost_with_the_target_is_no_fence_for_a_node_without_a_mount():
    own = observe(OWN, disks((), reserved=False))
    assert "fence unfence" in unfence(own, disks({2}), cluster()).do
    assert unfence(own, disks({2}), cluster(), operator=True) == Register(("a", "b"))
    assert isinstance(unfence(own, disks({2}), cluster(n1={"mounted": True}), operator=True), Fenced)


def test_a_new_connection_is_registered_only_without_a_lockspace_and_a_fence():
    def refused(keys):
        first, second = disks(keys)
        return [first, replace(second, refused=True)]

    assert unfence(OWN, refused({1, 2}), cluster()) == Register(("b",))
    assert isinstance(unfence(OWN, refused({2}), cluster(), operator=True), Fenced)
    for view in (cluster(n1={"mounted": True}), cluster(quorate=False), cluster(being_fenced=True)):
        assert isinstance(unfence(OWN, refused({1, 2}), view, operator=True), Blocked)
    assert "n2 is absent" in unfence(OWN, refused({1, 2}), cluster(n2=LOST, contested=True)).why
    assert not unfence(OWN, refused({1, 2}), cluster(n1={"mounted": True}, n2=LOST)).may_fence
    assert unfence(OWN, refused({1, 2}), cluster(n1={"mounted": True}, n2=LOST, n3=LOST)).may_fence


def confirmed(readings):
    return [replace(each, confirmed=True) for each in readings]


def test_an_empty_answer_is_forgiven_once_the_key_is_listed_and_passes_its_test():
    own, view = observe(OWN, disks((), reserved=False)), cluster(n1={"mounted": True})
    assert "has not accepted it" in unfence(own, disks({1, 2}), view).why
    assert observe(own, confirmed(disks({1, 2}))) == OWN
    assert observe(own, confirmed(disks((), reserved=False))) == own


@pytest.mark.parametrize("between", [disks({2}), disks({2}, reserved=False)], ids=["reserved", "other keys"])
def test_a_key_that_was_really_missing_is_not_forgiven(between):
    empty = disks((), reserved=False)
    for history in ((empty, between), (empty, between, empty), (between, empty)):
        own = OWN
        for readings in history:
            own = observe(own, readings)
        assert isinstance(unfence(own, confirmed(disks({1, 2})), cluster(n1={"mounted": True})), Fenced)


def test_a_node_is_fenced_if_one_of_two_gateways_has_shut_it_out():
    def split(first, second):
        answers = [replace(first, disk="sda"), replace(second, disk="sdb")]
        return [paths.combine("a", answers, answers)]

    (with_key, without), unreserved = disks({1, 2}, {2}), Reading("a")
    assert observe(OWN, split(with_key, without)).fenced == "a"
    assert observe(OWN, split(with_key, unreserved)) == OWN
    assert "disagree" in fence(split(with_key, replace(with_key, holder=2)), cluster(n2=LOST)).why


def test_a_path_that_has_disagreed_has_to_answer_and_agree():
    (agreed, _), both = disks({1}), frozenset({"sda", "sdb"})
    reading, doubted = paths.judge(agreed, ["sda"], both)
    assert ("sdb has not answered since" in reading.error, doubted) == (True, both)
    assert paths.judge(agreed, both, both) == paths.judge(agreed, ["sda"], frozenset()) == (agreed, frozenset())


def test_no_fence_counts_while_a_member_or_the_victim_has_paths_that_disagree():
    split = {"split": True}
    assert "n3 has found" in fence(disks({1, 3}), cluster(n2=LOST, n3=split)).why
    assert "n2 has found" in fence(disks({1, 3}), cluster(n2=LOST | split)).why
    assert fence(disks({1}), cluster(n2=LOST, n3=LOST | split)) == Done()


def test_a_clone_does_not_register_under_the_host_id_of_another_node():
    def with_host_key(key):
        return [replace(each, host_key=key) for each in disks({key})]

    assert "NVMe host id of n2" in unfence(NEW, with_host_key(2), cluster(), operator=True).why
    assert isinstance(unfence(NEW, with_host_key(9), cluster()), Register)


def test_a_key_has_come_back_only_for_a_node_that_was_locked_out_and_is_absent():
    view = cluster(n2=LOST, n3=LOST)
    assert came_back({2}, disks({1, 3}, {1, 2, 3}), view) == {2}
    assert not came_back({2}, disks({1, 3}), view)
    assert not came_back({2}, disks({1, 2}), cluster())
    assert not came_back({2}, disks({1, 3}), cluster(n2=LOST | {"key": 3}))


@pytest.mark.parametrize(
    ("commands", "waits"),
    [
        ([("a", 2, True), ("b", 2, True)], False),
        ([("a", 2, True), ("b", 2, False)], True),
        ([("a", 2, True)], True),
        ([("a", 2, True), ("b", 7, True)], True),
        ([("a", 2, True), ("b", 2, True), ("b", 7, False)], True),
    ],
)
def test_a_fence_reads_after_its_last_abort_and_waits_unless_all_have_succeeded(commands, waits):
    progress, steps = abort.Progress(drained=True, waited=True), []
    for disk, key, ok in commands:
        progress = abort.after(progress, Preempt(disk, key), ok=ok)
    while (step := abort.next_step(2, OWN, disks({1, 3}), cluster(n2=LOST), progress)) != Done():
        steps.append(step)
        progress = abort.after(progress, step)
    assert steps == [abort.Drain(), *[abort.Wait("b", abort.UNSEEN_ABORT_SECONDS)] * waits]


def test_a_key_goes_from_one_disk_alone_and_then_from_all_others_together():
    def batch(sent, *keys):
        readings = [Reading(name, frozenset(each), True) for name, each in zip("abcd", keys, strict=True)]
        step = fence_step(2, Registration(1, frozenset("abcd")), readings, cluster(n2=LOST))
        return "".join(each.disk for each in together(step, readings, sent))

    both, won = {1, 2}, {1}
    assert batch([], both, both, both, both) == "a"
    assert batch([Preempt("a", 2)], won, both, won, both) == "bd"
    assert batch([], won, both, both, both) == "b"  # the victim may not have the disk a, and begin with b
    assert batch([Preempt("a", 7)], won, both, both, both) == "b"
    assert batch([Preempt("b", 2)], both, won, both, both) == "a"  # it has registered meanwhile
