"""The lock table of one file, compared with the locks of the kernel that runs this test."""

import fcntl
import random
import struct
from contextlib import ExitStack
from pathlib import Path

import pytest

from ocfs2_controld.plugins.plocks import held
from ocfs2_controld.plugins.plocks.held import FileLocks
from ocfs2_controld.plugins.plocks.interval_tree import IntervalTree
from ocfs2_controld.plugins.plocks.quota import Quota, Usage
from protocol.plocks import LAST_BYTE


def kernels(file):
    lines = [x.split() for x in Path(f"/proc/self/fdinfo/{file.fileno()}").read_text().splitlines() if "OFDLCK" in x]
    return {(int(x[-2]), LAST_BYTE if x[-1] == "EOF" else int(x[-1]), "WRITE" in x) for x in lines}


@pytest.mark.parametrize(("few", "indexed"), [(0, 99), (0, 2), (2, 99), (99, 99)])
def test_locks_split_merge_and_conflict_as_in_linux(tmp_path, monkeypatch, few, indexed):
    monkeypatch.setattr(held, "MAX_UNINDEXED", few)
    monkeypatch.setattr(held, "MAX_INDEXED", indexed)
    usage = Usage(Quota())
    chance, locks = random.Random(few), FileLocks(usage)  # noqa: S311 (reproducible from the seed)
    with ExitStack() as stack:
        files = [stack.enter_context((tmp_path / "file").open("w+")) for _ in range(4)]
        for _ in range(2000):
            owner, start, length = chance.randrange(4), chance.randrange(20), chance.randrange(7)
            kind = chance.choice((fcntl.F_RDLCK, fcntl.F_WRLCK, fcntl.F_UNLCK, fcntl.F_UNLCK))
            what = (owner, start, start + length - 1 if length else LAST_BYTE, kind == fcntl.F_WRLCK)
            holder = locks.conflict(*what)
            try:
                fcntl.fcntl(files[owner], fcntl.F_OFD_SETLK, struct.pack("hhqqi4x", kind, 0, start, length, 0))
            except BlockingIOError:
                assert holder[:3] in kernels(files[holder.owner])
                continue
            if kind == fcntl.F_UNLCK:
                locks.unlock(*what[:3])
            else:
                assert holder is None
                locks.lock(*what, pid=1)
            assert {lock[:3] for lock in locks if lock.owner == owner} == kernels(files[owner])
            assert usage.held == usage.quota.total == len(list(locks))


def test_the_interval_tree_agrees_with_a_linear_search():
    chance, tree, intervals = random.Random(1), IntervalTree(), {}  # noqa: S311 (reproducible from the seed)
    for _ in range(3000):
        owner, start = chance.randrange(4), chance.randrange(300)
        end = start + chance.choice((0, 0, 2, 40))
        others = sorted(key for key, last in intervals.items() if key[1] != owner and key[0] <= end and start <= last)
        assert tree.find(start, end, owner) == (others[0][1] if others else None)
        low = max((min(start, last + 1) for (first, _), last in intervals.items() if first < start), default=0)
        high = min((max(end, first - 1) for (first, _), last in intervals.items() if last > end), default=LAST_BYTE)
        assert tree.widened(start, end) == (low, high)
        if len(intervals) > 60 or (start, owner) in intervals:
            del intervals[key := chance.choice(list(intervals))]
            tree.remove(*key)
        else:
            intervals[start, owner] = end
            tree.add(start, end, owner)
