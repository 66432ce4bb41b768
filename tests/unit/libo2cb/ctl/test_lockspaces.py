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

HEAD = b"id nodeid remid pid xid exflags flags sts grmode rqmode time_ms r_nodeid r_len r_name\n"
GRANTED = b'1a 0 0 412 0 48 0 2 3 -1 1905 0 31 "M000000000000000000000561f0a3b7"\n'
CONVERTS = b'1b 2 7 412 0 4c 0 3 3 5 88 2 31 "N00000000000005\n\xff"\n'
OF_A_PEER = b'1c 2 9 377 0 48 10000 2 3 -1 911 0 31 "M000000000000000000000561f0a3b7"\n'
LOCKS = f"sys/kernel/debug/dlm/{samples.VM}_locks"


def lay(root: Path, files: dict[str, bytes]) -> None:
    for name, content in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(content)


def other(name: str, *numbers: int) -> Group:
    return Group(fs=name, state="running", here=1 in numbers, members=tuple(map(samples.member, numbers)))


def test_the_screen_shows_owners_and_lock_counts(tmp_path: Path) -> None:
    files = {
        LOCKS: HEAD + 312 * GRANTED + 2 * CONVERTS + 40 * OF_A_PEER,
        "sys/kernel/debug/dlm/lvm_global_locks": b"",
        "sys/kernel/debug/dlm/web_locks": HEAD + 20 * GRANTED,
        f"sys/kernel/debug/dlm/{samples.BK}_locks": HEAD + 2 * GRANTED,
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
    lay(tmp_path, {LOCKS: b'1 0 0 1 0 0 0 2 3 -1 1 0 1 "M"\n' * 1_000_000})
    os.mkfifo(hangs := tmp_path / "sys/kernel/debug/dlm/web_locks")
    writer = os.open(hangs, os.O_RDWR)
    many, silent = uses((samples.vm(), other("web", 1)), tmp_path, 0.05)
    hangs.unlink()
    os.close(writer)
    assert many.locks is None or not many.locks.whole
    assert silent.locks is None
