"""Dropping a fence disk, and the initiator name of a clone. tests/real/vm/scsi/test_disks.py has a real target."""

import pytest

from libo2cb.command.common import Failure
from libo2cb.ctl.setup.drop import without_disks
from libo2cb.fence.scsi import initiators
from libo2cb.fence.scsi.dropping import forget_dropped, still_needed_by, why_not_drop
from libo2cb.fence.scsi.rules import Cluster, Node, Reading, Registration, observe

TEXT = """\
[engine]\r
kind = "corosync"\r
[kernel]\r
driver = "dlm"\r
[fencing]\r
kind = "agents"\r
# options = { devices = "/dev/a, /dev/ab" }\r
[[fencing.device]]\r
agent = "fence_scsi"\r
options = { devices = '/dev/a, /dev/ab' }  # ours\r
"""


def cluster(**of_n2):
    return Cluster(1, (Node(1, "n1", 1), Node(2, "n2", 2, **of_n2)))


def test_only_the_list_changes_and_one_disk_has_to_stay():
    assert without_disks(TEXT, ["/dev/a"]) == TEXT.replace("'/dev/a, /dev/ab'", "'/dev/ab'")
    with pytest.raises(Failure, match="--replacement"):
        without_disks(TEXT, ["/dev/a", "/dev/ab"])


@pytest.mark.parametrize(
    ("of_n2", "why"),
    [
        ({}, ""),
        ({"mounted": True, "in_use": frozenset({"naa.kept"})}, ""),
        ({"mounted": True, "in_use": frozenset({"naa.kept", "naa.old"})}, "n2 uses naa.old"),
        ({"undeclared": True}, "ocfs2_controld does not run on n2, which may use the disk"),
        ({"mounted": True}, "n2 has a volume in use, and has not said on which disks"),
    ],
)
def test_a_disk_that_may_be_in_use_is_not_dropped(of_n2, why):
    assert why_not_drop(cluster(**of_n2), {"naa.kept"}).partition(":")[0] == why


@pytest.mark.parametrize(
    "of_n2",
    [{"disks": frozenset({"naa.old"})}, {"devices": frozenset({"/dev/old"})}, {"member": False}, {"announced": False}],
)
def test_the_reservation_stays_while_any_node_may_have_the_disk(of_n2):
    assert still_needed_by(cluster(**of_n2), {"naa.old", "/dev/old"}) == ["n2"]
    assert still_needed_by(cluster(), {"naa.old", "/dev/old"}) == []


def test_a_disk_that_is_added_again_does_not_look_like_a_fence():
    own, back = Registration(1, frozenset("ab")), [Reading("b", frozenset({2}), reserved=True)]
    assert observe(own, back).fenced
    assert not observe(forget_dropped(own, ["a"]), back).fenced


def test_only_a_name_that_both_use_is_a_clash():
    iqn, host = "iSCSI initiator name iqn.a", "NVMe host id 0a"
    assert initiators.clash([iqn], {"n2": [host], "n3": []}, registered=False) is None
    assert "initiatorname.iscsi" in initiators.clash([iqn], {"n2": [iqn]}, registered=False).do
    assert "/etc/nvme/hostid" in initiators.clash([host], {"n2": [host]}, registered=False).do
    assert "shut n2 down" in initiators.clash([iqn], {"n2": [iqn]}, registered=True).do
