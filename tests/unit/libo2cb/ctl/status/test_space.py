"""How status learns of a full volume. A script stands in for stat; tests/real/vm/proxmox has the real kernel."""

import fcntl
import os
import time
from dataclasses import replace

import pytest

from libo2cb.ctl.status import space
from libo2cb.status import screens
from libo2cb.status.facts import Facts, NoAnswer, Space
from libo2cb.status.schema import KernelProblem
from libo2cb.status.verdict import exit_code, findings
from tests.support.waiting import until
from tests.unit import samples

OK = Facts(samples.o2cb(), samples.ocfs2(groups=(samples.vm(),)))
MOUNTS = """1 0 8:1 / / rw - ext4 /dev/sda1 rw
2 1 8:16 / /srv/vm rw - ocfs2 /dev/sdb rw
3 1 8:16 /images /var/lib/libvirt/images rw - ocfs2 /dev/sdb rw
4 1 8:32 / /srv/archive ro - ocfs2 /dev/sdc ro
"""


def write(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


@pytest.fixture
def root(tmp_path, monkeypatch):
    stat = f'#!/bin/sh\ncd {tmp_path}; echo "$4" >>asked; flock -s frozen cat answer\n'
    files = {"proc/self/mountinfo": MOUNTS, "sys/dev/block/8:16/dev": "8:16", "answer": "7461636f 65536 16384 3"}
    write(tmp_path, {**files, "stat": stat, "asked": "", "frozen": ""})
    (tmp_path / "stat").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin")
    monkeypatch.setattr(space, "ROOT", tmp_path)
    monkeypatch.setattr(space, "WAIVERS", tmp_path / "waivers")
    monkeypatch.setattr(space, "STATFS_SECONDS", 60)
    return tmp_path


def test_a_full_volume_is_action_with_its_remedy_until_it_is_waived(root):
    facts = space.with_space(OK, root)
    assert (root / "asked").read_text() == "/srv/vm\n"
    assert screens.status(facts)[:2] == [
        "ACTION  vm-images: /srv/vm has no room left  [volume_full]",
        "  why  0 MiB of 1024 MiB are free",
    ]
    assert "restart each container" in dict(findings(facts)[0].lines)["then"]
    write(root, {f"waivers/{samples.VM}": ""})
    facts = space.with_space(OK, root)
    assert findings(facts) == ()
    assert screens.status(facts)[-1].endswith(f"rm {root}/waivers/{samples.VM}")


@pytest.mark.parametrize(
    ("size", "free", "code"),
    [
        *((1 << 30, 11 << 20, 0), (1 << 30, 10 << 20, 2), (1 << 44, 1 << 28, 0), (1 << 44, 1 << 27, 2)),
        *((200 << 20, 4 << 20, 0), (200 << 20, 2588 << 10, 2)),
    ],
)
def test_only_the_last_room_counts_as_none(size, free, code):
    assert exit_code(findings(replace(OK, spaces=(Space("/srv/vm", samples.VM, size, free),)))) == code


@pytest.mark.parametrize("answer", ["ef53 4096 100 0", "", "7461636f 0 0 0"])
def test_the_answer_for_a_volume_that_has_just_been_unmounted_is_dropped(root, answer):
    (root / "answer").write_text(answer)
    assert space.with_space(OK, root) == replace(OK, unmeasured=("/srv/vm",))


def stalled():
    problem = KernelProblem(kind="disk_stalled", node="n2", lockspaces=(samples.VM,), seconds=9, what="W", why="Y")
    return Facts(samples.o2cb(), samples.ocfs2(kernel_problems=(problem,)))


@pytest.mark.parametrize("facts", [samples.dead(), stalled(), Facts(silent=(NoAnswer("ocfs2_controld", "", ""),))])
def test_a_volume_that_may_stand_still_is_not_asked(root, facts):
    assert space.with_space(facts, root).unmeasured == ("/srv/vm",)
    assert (root / "asked").read_text() == ""


@pytest.mark.parametrize("user", [0, 1000])
def test_a_statfs_that_hangs_is_left_behind_and_no_second_joins_it(root, monkeypatch, user):
    monkeypatch.setattr(os, "geteuid", lambda: user)
    with (root / "frozen").open() as frozen, monkeypatch.context() as hurried:
        fcntl.flock(frozen, fcntl.LOCK_EX)
        hurried.setattr(space, "STATFS_SECONDS", 0.2)
        until("it hangs", lambda: space.with_space(OK, root).unmeasured and (root / "asked").read_text())
        for _ in range(3):
            assert space.with_space(OK, root).spaces == ()
        assert (root / "asked").read_text() == "/srv/vm\n"
    assert len(space.with_space(OK, root).spaces) == 1


@pytest.mark.parametrize(
    ("image", "error", "after_mount", "journal", "is_found"),
    [
        ("/srv/vm/ct.raw", 2, 5, "878", True),
        ("/srv/vm/ct.raw", 2, -5, "878", False),
        ("/srv/vm/ct.raw", 0, 5, "878", False),
        ("/srv/vm/ct.raw", 2, 5, "<none>", False),
        ("/srv/vm2/ct.raw", 2, 5, "878", False),
    ],
)
def test_an_image_with_an_error_since_its_mount_is_named(root, *, image, error, after_mount, journal, is_found):
    ticks = int(time.clock_gettime(time.CLOCK_BOOTTIME) * os.sysconf("SC_CLK_TCK"))
    files = {
        "answer": "7461636f 65536 16384 9000",
        "sys/fs/ext4/loop3/last_error_errcode": f"{error}\n",
        "sys/fs/ext4/loop3/last_error_time": f"{int(time.time()) + after_mount}\n",
        "sys/fs/ext4/loop3/journal_task": f"{journal}\n",
        "proc/878/stat": f"878 (jbd2/loop3-8) S 2 0 0 0 -1 2359360 0 0 0 0 0 0 0 0 20 0 1 0 {ticks} 0 0\n",
        "sys/class/block/loop3/loop/backing_file": f"{image}\n",
    }
    write(root, files)
    heads = [finding.head for finding in findings(space.with_space(OK, root))]
    assert heads == [f"the filesystem in {image} has had errors"] * is_found
