"""Keys that have changed since an earlier boot, or since the previous daemon's record."""

import asyncio

import pytest

from libo2cb.fence.scsi import rules
from libo2cb.fence.scsi.rules import Blocked, Preempt, Register, Registration
from ocfs2_controld.plugins.reservations import former_keys, view
from protocol.reservations import Announcement, decode, encode
from tests.support.reservation_states import cluster, disks
from tests.support.waiting import until

OLD = frozenset({9})


def first_step(keys, **more):
    return rules.unfence_step(Registration(1), disks(keys), cluster(contested=True, former_keys=OLD, **more))


def test_a_former_key_does_not_keep_a_node_from_registering_and_is_removed():
    assert first_step({2, 9}) == Register(("a", "b"))
    assert rules.leftovers(OLD, disks({1, 2, 8}, {1, 2, 9}), cluster()) == (Preempt("b", 9),)


def test_the_key_of_a_removed_machine_still_does():
    assert "unknown owner of key 0x8 is absent" in first_step({2, 8, 9}).why


@pytest.mark.parametrize(
    "change",
    [{"n3": {"key": 9, "member": False}}, {"n3": {"announced": False}, "positional": True}, {"replaced": "n4"}],
)
def test_a_former_key_that_may_be_another_machines_by_now_is_respected(change):
    assert isinstance(first_step({2, 9}, **change), Blocked)
    assert rules.leftovers(OLD, disks({1, 2, 9}), cluster(**change)) == ()


def test_a_successor_removes_no_key_that_may_be_the_new_one_of_a_member():
    known = view.doubting(cluster(n2={"member": False}, n3={"mounted": True}), frozenset({1, 2, 3}))
    own = Registration(1, frozenset("ab"))
    assert rules.fence_step(2, own, disks({1, 2, 3}), known) == Preempt("a", 2)
    assert "n3 has not announced" in rules.fence_step(2, own, disks({1, 9}), known).why


@pytest.mark.parametrize(("running", "former"), [({2: 9}, OLD), ({}, set())])
def test_a_peer_vouches_for_a_key_only_if_its_node_was_renamed_while_it_ran_and_is_back(tmp_path, running, former):
    keys = former_keys.FormerKeys(tmp_path)
    for announced, derived in (({2: 9}, {2: 9}), (running, {2: 2}), ({}, {2: 2})):
        keys.follow_peers(announced, derived)
    assert not keys.keys
    keys.follow_peers({2: 2}, {2: 2})
    assert keys.keys == former


def test_former_keys_are_announced():
    assert decode(encode(Announcement(1, former=(9,)))).former == (9,)


def test_the_keys_outlast_a_reboot_but_not_on_a_clone_or_in_a_damaged_file(tmp_path):
    async def register():
        keys = former_keys.FormerKeys(tmp_path)
        await keys.load(1)
        keys.remember(OLD)

    asyncio.run(register())
    file = tmp_path / former_keys.FILE
    until("the file is written", file.exists)
    assert (former_keys.read(file, 1), former_keys.read(file, 2)) == (OLD, set())
    file.write_text("[]")
    assert not former_keys.read(file, 1)
