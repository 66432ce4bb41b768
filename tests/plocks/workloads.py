"""Patterns of n locks or waiters that are expensive for a naive lock table. Tests and the benchmark share them.

A workload yields (node, call): a request on node 1 or 2 of one lockspace. All its processes end, and nothing is left.
"""

import sys
from collections import deque
from itertools import pairwise

from ocfs2_controld.plugins.plocks import lockspaces, messages
from ocfs2_controld.plugins.plocks.manager import LockManager
from ocfs2_controld.plugins.plocks.table import LockTable
from protocol.plocks import HEAD, LAST_BYTE, decode
from tests.plocks.kernel import FSID, drain, record

FAR = 10**9


def ranges(n):
    """One process locks n records, and unlocks them."""
    yield from ((1, (kind, 1, 2 * i, 2 * i)) for kind in "wu" for i in range(n))


def files(n):
    """One process locks n files."""
    yield from ((1, (kind, 1, 0, 0, i)) for kind in "wc" for i in range(n))


def owners(n):
    """Each of n processes locks a record."""
    yield from ((1, (kind, i, i, i)) for kind in "wc" for i in range(n))


def readers_and_ranges(n):
    """Half are readers of the whole file, and half are records of one more reader."""
    yield from ((1, ("r", i, 0, LAST_BYTE)) for i in range(1, n // 2))
    yield from ((1, ("r", 0, 2 * i, 2 * i)) for i in range(n // 2))
    yield from ((1, ("c", i)) for i in range(n // 2))


def _line(n, kind, where, node=1):
    yield 1, ("w", n, 0, LAST_BYTE)
    yield from ((node, (kind, i, *where(i))) for i in range(n))
    yield 1, ("c", n)
    yield from ((node, ("c", i)) for i in range(n))


def waiting_readers(n):
    """One close lets n readers through."""
    return _line(n, "R", lambda _: (0, 9))


def waiting_writers(n):
    """N writers take one range in turn."""
    return _line(n, "W", lambda _: (0, 9))


def overlapping_writers(n):
    """N writers take turns, each with a range of its own."""
    return _line(n, "W", lambda i: (i, FAR + i))


def remote_writers(n):
    """N writers wait for a range that another node holds."""
    return _line(n, "W", lambda _: (0, 9), node=2)


def remote_records(n):
    """N processes wait for different records that another node holds."""
    return _line(n, "W", lambda i: (i, i), node=2)


def waiting_threads(n):
    """One process holds many records, and its threads wait for the whole file."""
    yield from ((1, ("r", i, FAR, FAR)) for i in range(2, 22))
    yield from ((1, ("r", 1, 2 * i, 2 * i)) for i in range(n // 2))
    yield from ((1, ("W", 1, 0, FAR + i)) for i in range(n // 2))
    yield from ((1, ("c", i)) for i in range(21, 0, -1))


WORKLOADS = {
    workload.__name__: workload
    for workload in (
        ranges,
        files,
        owners,
        readers_and_ranges,
        waiting_readers,
        waiting_writers,
        overlapping_writers,
        remote_writers,
        remote_records,
        waiting_threads,
    )
}


def steps(name, n):
    """Run a workload on two lock managers, and yield wherever the daemon could."""
    managers = {node: LockManager(LockTable(), node, node << 32) for node in (1, 2)}
    for node, manager in managers.items():
        manager.table.quota.user_of = lambda _: 1000
        drain(lockspaces.set_groups(manager, {FSID: (3 - node,)}, 0.0))
    for now, (node, call) in enumerate(WORKLOADS[name](n)):
        if not managers[node].try_fast_path(raw := record(*call), now):
            yield from managers[node].handle_request(raw, now)
        yield
        senders = deque([node])
        while senders and managers[sender := senders.popleft()].out.due:
            message = HEAD + b"".join(managers[sender].out.take())
            yield from messages.handle_message(managers[3 - sender], sender, decode(message), now)
            senders.append(3 - sender)
        for manager in managers.values():
            for done in (manager.table.entries, manager.table.writes):
                while done:  # as the daemon writes them
                    done.pop()
                    yield
    assert not any(manager.table.quota.total or manager.table.quota.exceeded for manager in managers.values())


def count_lines(name, n):
    """Return the lines of Python that a workload takes in all, and in its longest step."""
    lines, marks, before = 0, [0], sys.gettrace()

    def trace(*_):
        nonlocal lines
        lines += 1
        return trace

    sys.settrace(trace)
    try:
        marks += (lines for _ in steps(name, n))
    finally:
        sys.settrace(before)
    return lines, max(b - a for a, b in pairwise(marks))
