"""Who keeps a check from running, and what the real fsck programs' passes show. See also real/vm/test_repair.py."""

import json
import os
import re
import subprocess

import pytest

from libo2cb.command.common import Failure
from libo2cb.ctl.fsck import command as fsck
from libo2cb.ctl.fsck import obstacles
from libo2cb.ctl.fsck.exclusion import Exclusion
from libo2cb.ctl.fsck.passes import Checker, Result, judge
from libo2cb.programs import find_program
from libo2cb.status.schema import ListedNode
from libo2cb.volumes import checks
from protocol import damage
from protocol.damage import Answer, Check, Damage, Place, Request
from tests.unit import samples


@pytest.mark.parametrize(
    ("of_n2", "expected"),
    [
        ({}, ""),
        ({"mounted": True}, "it is in use on n2"),
        ({"trying": True}, "a mount is still being tried on n2"),
        ({"unknown_sources": ("LABEL=vm",)}, "a mount is still being tried on n2"),
        ({"unknown_sources": ("LABEL=other",)}, ""),
        (None, "ocfs2_controld on n2 does not say whether it is in use"),
    ],
)
def test_each_member_has_to_say_that_it_leaves_the_volume_alone(of_n2, expected):
    nodes = tuple(ListedNode(name=f"n{n}", number=n, address="") for n in (1, 2))
    report = samples.ocfs2(engine=samples.engine(2, 2).model_copy(update={"nodelist": nodes}))
    answers = {1: Answer("", 1)} | ({} if of_n2 is None else {2: Answer("", 2, **of_n2)})
    assert "".join(obstacles.of_the_nodes(report, "F", answers, "LABEL=vm".__eq__)).partition(":")[0] == expected


@pytest.mark.parametrize("message", [Answer("id", 2), Request("id", "web"), Damage("id", "web", "", "n1", "", "", 1.0)])
def test_the_messages_of_the_last_release_are_understood(message):
    fields = {key: it for key, it in json.loads(damage.encode(message)).items() if key not in damage.LATER_FIELDS}
    assert damage.decode(json.dumps(fields).encode()) == message


def test_a_check_shows_while_it_runs_and_after_it_was_killed(tmp_path):
    volume = Place("a/b", "web", "/dev/sdb")
    with Exclusion(tmp_path, "a/b") as exclusion:
        with exclusion.marked(volume):
            assert checks.on_this_node(tmp_path) == [Check(volume)]
        assert checks.on_this_node(tmp_path) == []
    checks.file_of(tmp_path, "a/b").write_bytes(bytes(1))  # as the last release leaves it
    assert checks.on_this_node(tmp_path) == [Check(Place("a/b", ""), killed=True)]


def test_a_lost_member_may_be_writing():
    assert "n3 may be writing unseen" in next(obstacles.of_the_cluster(samples.dead().ocfs2, samples.vm().fs))
    assert not list(obstacles.of_the_cluster(samples.healthy().ocfs2, samples.vm().fs))


@pytest.mark.parametrize("line", ['Journal #1 ("journal0") is dirty', "jid=0: Failed", "pass2 interrupted   "])
def test_a_pass_that_skips_something_is_not_clean(line):
    assert judge(["Initializing fsck", "fsck.gfs2 complete"]) is Result.CLEAN
    assert judge(["Initializing fsck", line, "fsck.gfs2 complete"]) is Result.FAULTS
    assert judge(["Initializing fsck"]) is Result.FAULTS


@pytest.mark.skipif(not find_program("fsck.ocfs2"), reason="needs ocfs2-tools")
@pytest.mark.parametrize(
    ("file", "offset"), [("/lost+found", 42), ("//journal:0000", 184)], ids=["link count", "dirty journal"]
)
def test_faults_are_seen_although_fsck_ocfs2_exits_with_0(tmp_path, capsys, file, offset):
    image = tmp_path / "image"

    def tool(name, *words):
        return subprocess.run((find_program(name), *words, image), check=True, capture_output=True, text=True).stdout

    image.touch()
    os.truncate(image, 64 << 20)
    checker = Checker(str(image), "ocfs2")
    assert checker.run("n") is Result.NOT_BEGUN
    tool("mkfs.ocfs2", "-F", "-b4096", "-N2", "-Jsize=4M", "--cluster-stack=cman", "--cluster-name=demo")
    assert checker.run("n") is Result.CLEAN
    inode = tool("debugfs.ocfs2", "-R", f"stat {file}")
    with image.open("r+b") as disk:
        os.pwrite(disk.fileno(), b"\1", int(re.search(r"Inode: (\d+)", inode)[1]) * 4096 + offset)
        if "journal" in file:  # s_start of its superblock
            first = int(re.search(r"Block#.*\n\s*0\s+0\s+\d+\s+(\d+)", inode)[1])
            os.pwrite(disk.fileno(), b"\1", first * 4096 + 31)
    tool("fsck.ocfs2", "-fn")
    assert checker.run("n") is (Result.DIRTY_JOURNAL if "journal" in file else Result.FAULTS)
    assert checker.run("yF") is Result.FAULTS
    assert checker.run("n") is Result.CLEAN
    assert "continue" not in capsys.readouterr().out.replace("will not continue", "")


@pytest.mark.parametrize(("name", "advice"), [("/dev/no-vg/vm", r"\(lvchange -asy\)$"), ("/dev/no-disk", "in fstab$")])
def test_only_a_missing_logical_volume_gets_the_advice_to_activate_it(name, advice):
    with pytest.raises(Failure, match=advice):
        fsck._device(name)
