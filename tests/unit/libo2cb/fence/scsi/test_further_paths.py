"""When two devices count as paths of one disk. The real thing is in tests/real/vm/scsi/test_second_path.py."""

from pathlib import Path

import pytest

from libo2cb.config.fencing import FenceDevice
from libo2cb.ctl.check.paths import paths_without_multipath
from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.scsi import further_paths, rules
from libo2cb.fence.scsi.disk import Disk
from libo2cb.fence.scsi.rules import Reading
from libo2cb.fence.scsi.sg import Scsi
from libo2cb.fence.scsi.tools import SG_PERSIST, Answer, Outcome
from libo2cb.kernel.disks import block, identifiers
from libo2cb.volumes import fstab, table
from protocol.frozen import replace
from tests.unit.libo2cb.fence.scsi.sysfs import Sysfs

WWN, OTHER = "60000000000000000e00000000010001", "60000000000000000e00000000010002"
RESERVED = Reading("", frozenset({1, 2}), reserved=True, holder=1, listed=(1, 2), generation=7)


class Node(Sysfs):
    """Its volume is on sda, and udev has moved the disk's link to sdb. `answers` has what each device shows."""

    def __init__(self, root, monkeypatch):
        super().__init__(root, monkeypatch)
        self.run, self.answers = root, {}
        monkeypatch.setattr(identifiers, "whole_disks", lambda: sorted(self.sys.iterdir()))
        monkeypatch.setattr(Scsi, "read", lambda _, path: replace(self.answers[Path(path).resolve().name], disk=path))
        for name in ("sdb", "sda"):
            self.lun(name, WWN)
        self.link = str(self.by_id / f"wwn-0x{WWN}")
        self.named = Disk(self.link, WWN, FenceAgent(FenceDevice(agent="fence_scsi"), 5), SG_PERSIST, 5)

    def lun(self, name, wwn):
        self.disk(name, wwn)
        (self.sys / name / "device/vpd_pg83").write_bytes(bytes.fromhex(f"0083001401030010{wwn}"))
        (self.sys / name / "diskseq").write_text(str(len(self.answers)))
        self.answers[name] = RESERVED

    def find(self):
        return further_paths.find([self.named], {self.sys / "sda"}, self.run)[0]

    def known(self):
        return further_paths.known([self.named], self.run)[0].further


@pytest.fixture
def node(tmp_path, monkeypatch):
    return Node(tmp_path, monkeypatch)


def test_a_device_with_the_same_identifier_and_reservation_is_a_path(node):
    node.lun("sdc", OTHER)
    assert node.known() == ()
    disk = node.find()
    assert disk.further == disk.mounted == node.known() == ("/dev/sda",)


@pytest.mark.parametrize(
    "shown",
    [
        {"keys": frozenset(), "listed": (), "reserved": False, "holder": 0},
        {"keys": frozenset({1}), "listed": (1,)},
        {"holder": 2},
        {"generation": 6},
        {"error": "no answer"},
    ],
)
def test_the_first_lun_of_another_tgt_is_not(node, shown):
    node.answers["sda"] = replace(RESERVED, **shown)
    assert node.find().further == ()


def test_two_disks_without_a_reservation_prove_nothing(node):
    node.answers = dict.fromkeys(node.answers, Reading(""))
    assert node.find().further == ()


def test_a_path_stays_known_while_it_is_down_but_not_when_its_name_goes_to_a_new_device(node):
    node.find()
    node.answers["sda"] = Reading("", error="no answer")
    assert node.find().further == ("/dev/sda",)
    (node.sys / "sda/diskseq").write_text("99")
    assert node.known() == node.find().further == ()


def test_a_path_that_stops_agreeing_stops_the_fences(node):
    disk = node.find()
    node.answers["sdb"] = replace(RESERVED, keys=frozenset({1}), listed=(1,))
    assert disk.read().split


@pytest.mark.parametrize(
    ("registered", "refused", "may_fence"), [("sda", True, True), ("sdb", True, False), ("sda sdb", False, None)]
)
def test_the_node_fences_only_while_the_path_of_its_volume_has_the_key(
    node, monkeypatch, registered, refused, may_fence
):
    def renew(path):
        return Answer(Outcome.DONE if Path(path).resolve().name in registered else Outcome.CONFLICT)

    monkeypatch.setattr(Scsi, "renewal", lambda *_: renew)
    test = node.find().test_connection(1)
    reading = replace(RESERVED, disk=node.link, refused=test.refused, new_path=test.new_path)
    cluster = rules.Cluster(1, (rules.Node(1, "n1", 1, mounted=True), rules.Node(2, "n2", 2)))
    step = rules.unfence_step(rules.Registration(1, frozenset({node.link})), [reading], cluster)
    assert (test.refused, getattr(step, "may_fence", None)) == (refused, may_fence)


@pytest.mark.parametrize(("source", "mounted"), [("/dev/disk/by-id/sdb", True), ("/dev/sdb", False)])
def test_a_volume_is_mounted_although_a_link_has_moved_to_another_path(node, source, mounted):
    node.lun("sdc", OTHER)
    for device, expected in (("sda", mounted), ("sdc", False)):
        mounts = {"/vm": fstab.parse(f"/dev/{device} /vm ocfs2 rw")[0]}
        assert [it for _, it in table.expected_mounts(fstab.parse(f"{source} /vm ocfs2 _netdev"), mounts)] == [expected]


def test_the_check_names_paths_that_no_multipath_device_has(node):
    def notes(device):
        return [
            it.what
            for it in paths_without_multipath([("D", block.in_sysfs(device))], [node.sys / "sda", node.sys / "sdb"])
        ]

    assert notes("sda") == [
        "/dev/sda and /dev/sdb have the same identifier, so the name D may lead to either at any time"
    ]
    assert notes(node.mapped("dm-0", f"mpath-3{WWN}", "sda", "sdb")) == []
