"""Reservations on a disk with two paths, which may lead to gateways with keys of their own. Its sysfs is made up."""

import os
import shlex

import pytest

from libo2cb.fence.proof import Proof
from libo2cb.fence.scsi import abort, disk, doubts, parallel
from libo2cb.fence.scsi.tables import MULTIPATH, SCSI
from tests.real.fence.agents import script
from tests.real.fence.pair import NODES, Machine
from tests.real.fence.storage import Lun, Storage
from tests.support.waiting import until
from tests.unit.libo2cb.fence.scsi.sysfs import Sysfs

REGISTERED = {"keys": {"n1": 1, "n2": 2}, "holder": "n2"}


class Array:
    """n1's multipath disk, on which both nodes are registered. The path sdb can lead to a gateway of its own."""

    def __init__(self, root, monkeypatch):
        monkeypatch.setattr(abort, "UNSEEN_ABORT_SECONDS", 0.0)
        monkeypatch.setattr(parallel, "_hanging", set())
        self.root, self.storage, self.sysfs = root, Storage(root, MULTIPATH), Sysfs(root, monkeypatch)
        self.first, self.second = self.storage.luns[0], Lun(root / "gateway")
        self.sysfs.disk("sda", "1"), self.sysfs.disk("sdb", "1")
        self.sysfs.mapped(self.first.path.name, "mpath-31", "sda", "sdb")
        self.first.set(**REGISTERED), self.second.set(**REGISTERED)
        self.connect("sda", self.first), self.connect("sdb", self.first)
        tool = script(root / "sg_persist", f'for path; do :; done; echo "$*" >>{root}/sent; . {root}/${{path##*/}}')
        self.n1 = Machine(self.storage, 1, sg_persist_path=tool)
        self.n1.note_registration()

    def connect(self, path, lun, initiator="n1", before=""):
        script(self.root / path, f'{before}\nexec {self.storage.tool(initiator, SCSI)} -d {lun.path} "$@"')

    def fail(self, path):
        script(self.root / path, "echo Transport error; exit 35")

    def sent(self, argument):
        """The paths on which commands with this argument were sent."""
        return [
            words[-1] for words in map(shlex.split, (self.root / "sent").read_text().splitlines()) if argument in words
        ]


@pytest.fixture
def array(tmp_path, monkeypatch):
    return Array(tmp_path, monkeypatch)


def test_a_fence_reads_all_paths_and_preempts_on_one(array):
    assert array.n1.fence().proved is Proof.STORAGE_LOST
    assert (array.sent("-A"), set(array.sent("-k"))) == (["/dev/sda"], {"/dev/sda", "/dev/sdb"})


def page(*types):
    """An identification page with designators of these types. Their data looks like further headers."""
    designators = b"".join(bytes((1, 0x90 | each, 0, 8, 1, 1, 0, 0, 1, 4, 0, 0)) for each in types)
    return bytes((0, 0x83, *divmod(len(designators), 256))) + designators


@pytest.mark.parametrize(
    ("attribute", "value"),
    [
        ("wwid", b"naa.6001405abc\n"),
        ("wwid", b"naa.6e843b6abc\n"),
        ("wwid", b"t10.LIO-ORG disk:1\n"),
        ("vendor", b"LIO-ORG \n"),
        pytest.param("vpd_pg83", page(3, 1, 4, 5, 6, 8, 8), id="its page"),
        pytest.param("vpd_pg83", page(3, 1, 4, 8, 8), id="its page without ALUA groups"),
        pytest.param("vpd_pg83", page(1, 4, 5, 6, 8), id="its page without a serial number"),
    ],
)
def test_linux_s_own_target_gets_no_abort(array, attribute, value):
    (array.sysfs.sys / "sdb" / "device" / attribute).write_bytes(value)
    result = array.n1.fence()
    assert (result.ok, "waiting" in result.output, array.sent("-P")) == (True, True, ["/dev/sda"])
    assert (array.n1.test().ok, array.sent("-A")) == (True, [])


@pytest.mark.parametrize(
    "content",
    [page(0, 1, 4, 5, 2, 3), page(1, 3, 8, 4, 5, 8), page(3, 1, 8, 8, 4, 5, 6), page(3, 1, 4, 5, 6, 8)[:-10], b""],
    ids=["SCST", "CTL", "SPDK", "cut short", "empty"],
)
def test_the_page_of_another_target_leaves_its_abort_trusted(array, content):
    (array.sysfs.sys / "sdb" / "device" / "vpd_pg83").write_bytes(content)
    assert array.n1.disks[0].why_no_abort() == ""


def test_a_gateway_that_the_reservation_has_not_reached_fails_the_test_and_is_not_reserved(array):
    array.connect("sdb", array.second)
    array.first.set(holder=None), array.second.set(holder=None)
    array.n1.disks[0].reserve(1)
    result = array.n1.test()
    assert (result.ok, "disagree" in result.text, array.sent("-R")) == (False, True, ["/dev/sda"])


def test_a_key_that_stays_on_one_gateway_proves_no_fence_until_both_agree(array):
    array.connect("sdb", array.second)
    assert "disagree" in array.n1.fence().text
    assert "disagree" in array.n1.fence().text
    assert (array.first.writers(NODES), array.second.writers(NODES)) == (["n1"], ["n1", "n2"])

    array.fail("sdb")
    assert "/dev/sdb has not answered since" in array.n1.fence().text
    doubts.forget_removed_paths(array.n1.disks[0], array.n1.context.run_dir)  # it is still a path of the disk
    assert not array.n1.fence().ok
    array.connect("sdb", array.first)
    assert array.n1.fence().ok
    array.fail("sdb")
    assert array.n1.fence().ok


def test_only_an_operator_forgets_a_path_that_has_disagreed_and_is_gone(array):
    array.connect("sdb", array.second)
    assert not array.n1.fence().ok
    (array.sysfs.sys / array.first.path.name / "slaves" / "sdb").unlink()
    assert "has not answered since" in array.n1.fence().text
    doubts.forget_removed_paths(array.n1.disks[0], array.n1.context.run_dir)
    assert array.n1.fence().ok


def test_a_disagreement_is_remembered_without_a_usable_run_directory(array):
    (lun,), nowhere = array.n1.disks, array.root / "missing"
    array.second.set(holder=None), array.connect("sdb", array.second)
    assert doubts.read(lun, nowhere).split
    array.fail("sdb")
    assert doubts.read(lun, nowhere).split


def test_a_change_between_the_answers_of_two_paths_is_no_disagreement(array):
    array.second.set(keys={"n1": 1, "n2": 2, "n3": 3})
    flag = array.root / "read"
    stale = f'[ -e {flag} ] || exec {array.storage.tool("n1", SCSI)} -d {array.first.path} "$@"'
    array.connect(
        "sda",
        array.second,
        before=f"case $* in *-k*) ({stale}); s=$?; [ -e {flag} ] || {{ touch {flag}; exit $s; }};; esac",
    )
    array.connect("sdb", array.second)
    assert array.n1.disks[0].read().keys == {1, 2, 3}


@pytest.mark.parametrize("how", ["fails", "blocked", "hangs"])
def test_a_dead_path_that_has_never_disagreed_does_not_prevent_a_fence(array, monkeypatch, how):
    monkeypatch.setattr(parallel, "LATE_SECONDS", 0.1 if how == "hangs" else 60)
    os.mkfifo(pipe := array.root / "pipe")
    script(array.root / "sda", "exit 35" if how == "fails" else f"read -r _ <{pipe}; exit 126")
    if how == "blocked":
        (array.sysfs.sys / "sda" / "device" / "state").write_text("blocked\n")
    try:
        assert (array.n1.fence().proved, array.sent("-A")) == (Proof.STORAGE_LOST, ["/dev/sdb"])
        assert how == "fails" or array.sent("-r").count("/dev/sda") == (how == "hangs")
    finally:
        until("the command ends", lambda: os.close(os.open(pipe, os.O_RDWR)) or not parallel._hanging)


def test_a_path_that_only_reads_is_passed_over(array):
    array.connect("sda", array.first, before="case $* in *-A*) exit 2;; esac")
    assert (array.n1.fence().ok, array.sent("-A")[-1]) == (True, "/dev/sdb")


def test_a_fence_counts_only_after_an_uncached_read_that_follows_the_abort(array, monkeypatch):
    monkeypatch.setattr(disk, "_has_driver", lambda _: True)
    monkeypatch.setenv("PATH", str(array.root), prepend=":")
    script(array.root / "dd", f'echo "$*" >>{array.root}/sent; echo Input/output error; exit 1')
    assert "cannot be read, so it may still hold writes" in array.n1.fence().text
    lines = (array.root / "sent").read_text()
    assert lines.index(" -A ") < lines.index("if=/dev/sda of=/dev/null iflag=direct") < lines.index("if=/dev/sdb")
    script(array.root / "dd", "case $1 in *sda) exit 1;; esac")
    assert array.n1.fence().ok


def test_a_new_key_replaces_the_stored_one_and_each_path_is_tested_alone(array):
    array.first.set(keys={}, holder=None, prkey=0x77)
    array.connect("sdb", array.first, initiator="late")  # the stand-in for mpathpersist registers only the first
    (lun,) = array.n1.disks
    lun.register(1, present=False)
    assert lun.test_connection(1).refused
    assert (array.first["keys"], array.first["aptpl"]) == ({"n1": 1}, True)
    (array.sysfs.sys / "sdb" / "device" / "state").write_text("blocked\n")
    assert lun.test_connection(1).confirms(lun.read())


def test_a_failed_test_of_the_connection_counts_only_on_a_path_that_can_be_read(array):
    (lun,) = array.n1.disks
    array.fail("sdb")
    assert not lun.test_connection(1).failure(lun.read())
    array.connect("sdb", array.first, before="case $* in *-G*) exit 35;; esac")
    assert lun.test_connection(1).failure(lun.read()).startswith("/dev/sdb: ")
    assert not lun.test_connection(1).confirms(lun.read())
