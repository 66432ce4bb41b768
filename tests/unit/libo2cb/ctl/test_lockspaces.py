"""The owners and locks of lockspaces, read from files in the kernel's layout, and their status screen."""

import os
from dataclasses import replace
from pathlib import Path

from libo2cb.ctl.lockspaces import uses
from libo2cb.status import screens
from libo2cb.status.facts import Facts
from libo2cb.status.lockspaces import LockCount
from libo2cb.status.schema import Group, PosixLocks, RefusedJoin
from tests import expected
from tests.unit import samples

HEAD = b"version rsb 1.1 lvb 1.1 lkb 1.1\n"
RESOURCE = b"rsb 00000000f00d 0 0 0 0 0 0 31 str M000000000000000000000561f0a3b7\n"
GRANTED = RESOURCE + b"lkb 1a 0 0 412 0 48 0 2 3 -1 0 0 0 0 1905 0\n"
CONVERTS = RESOURCE + b"lvb 1 64 00 00\nlkb 1b 2 7 412 0 4c 0 3 3 5 0 0 2 0 88 0\n"
OF_A_PEER = b"lkb 1c 2 9 377 0 48 10000 2 3 -1 0 0 0 0 911 0\n"
LOCKS = f"sys/kernel/debug/dlm/{samples.VM}_all"


def lay(root: Path, files: dict[str, bytes]) -> None:
    for name, content in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(content)


def other(name: str, *numbers: int) -> Group:
    return Group(fs=name, state="running", here=1 in numbers, members=tuple(map(samples.member, numbers)))


def test_the_screen_shows_owners_and_lock_counts(tmp_path: Path) -> None:
    files = {
        LOCKS: HEAD + 312 * GRANTED + 2 * CONVERTS + 40 * OF_A_PEER,
        "sys/kernel/debug/dlm/lvm_global_all": b"",
        "sys/kernel/debug/dlm/web_all": HEAD + 20 * GRANTED,
        f"sys/kernel/debug/dlm/{samples.BK}_all": HEAD + 2 * GRANTED,
        "sys/fs/gfs2/prod:web/id": b"254:16\n",
        "proc/self/mountinfo": b"40 1 254:16 / /srv/www rw - gfs2 /dev/vdb rw\n",
    }
    lay(tmp_path, files | {f"sys/class/misc/dlm_{name}": b"" for name in ("lvm_global", samples.BK, samples.VM)})
    vm = samples.vm(mount_points=("/srv/vm",))
    groups = (other(samples.BK, 1), other("lvm_global", 1, 2, 3), other("mail", 2, 3), other("web", 1, 2), vm)
    why = "no quorum (1/3 nodes present)"
    report = samples.ocfs2(
        driver="dlm",
        groups=groups,
        live_regions=4,
        posix_locks=(PosixLocks(lockspace=samples.VM, held=4, waiting=1),),
        refused_joins=(RefusedJoin(lockspace="lvm_images", errno=107, why=why, ago=40.0, at=samples.MADE),),
    )
    facts = Facts(ocfs2=report, lockspaces=tuple(uses(groups, tmp_path, 60.0)))
    expected.check(Path(samples.__file__).parent / "expected/lockspaces.txt", "\n".join(screens.status(facts)) + "\n")
    cut_short = replace(facts, lockspaces=(replace(facts.use(vm), locks=LockCount(9, 0, whole=False)),))
    assert "9+; POSIX 4, 1 waits" in screens.filesystem(cut_short, samples.VM, 0)[-1]


def test_status_waits_neither_for_a_million_locks_nor_for_a_kernel_that_hangs(tmp_path: Path) -> None:
    lay(tmp_path, {LOCKS: b"lkb 1 0 0 1 0 0 0 2 3 -1\n" * 1_000_000})
    os.mkfifo(hangs := tmp_path / "sys/kernel/debug/dlm/web_all")
    writer = os.open(hangs, os.O_RDWR)
    many, silent = uses((samples.vm(), other("web", 1)), tmp_path, 0.05)
    hangs.unlink()
    os.close(writer)
    assert many.locks is None or not many.locks.whole
    assert silent.locks is None
