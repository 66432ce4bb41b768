"""Simulation and search of POSIX locks; and that they fail when a rule is removed from the lock manager."""

import inspect
import sys
import textwrap

import pytest

from ocfs2_controld.plugins.plocks.file import LockedFile
from ocfs2_controld.plugins.plocks.manager import LockManager
from ocfs2_controld.plugins.plocks.peers import Peers
from ocfs2_controld.plugins.plocks.table import LockTable
from ocfs2_controld.plugins.plocks.wait_queue import WaitQueue
from tests.plocks.proofs import SHORT, search, simulate

BREAKS = {
    "GIVEs that cross are wide": (LockedFile, "_give", "if self.queue.local else", "if False else"),
    "an ASK outlives a GIVE": (LockedFile, "_give", "in rivals:", "in ():"),
    "the giver keeps the right to read": (LockedFile, "_give", "reading=r.exclusive", "reading=False"),
    "a blocked waiter holds others up": (LockedFile, "_goes_first", " or ours.blocked_by", ""),
    "BUSY is kept back": (LockedFile, "_send_busy", "urgent=not can_wait or ", "urgent="),
    "a downgrade wakes nobody": (LockedFile, "_serve_local", "if held:", "if False:"),
    "only the first on a byte is woken": (LockedFile, "run_queue", "if key is not None:", "if False:"),
    "a crowd has no next leader": (WaitQueue, "_leave_crowd", "elif was_first:", "elif False:"),
    "rights outlive a leave": (LockManager, "set_groups", "file.rights.pop(node, None)", "pass"),
    "a cut is a daemon's end": (LockManager, "handle_members", "Reason.LEAVE", "Reason.NODEDOWN"),
    "nobody asks a new daemon": (LockManager, "_void_asks", "file.withdraw(ours, asked)", "pass"),
    "a close leaves the waiter": (LockManager, "_release", "if r.flags & CLOSE else ()", "if False else ()"),
    "an absent daemon has no locks": (Peers, "is_exempt", " and number not in uses.numbers", ""),
    "old answers are written again": (LockTable, "replay", "self.writes.clear()", "pass"),
    "answers are written one by one": (
        LockTable,
        "decide",
        'append([other.reply or b"" for',
        "extend([[other.reply] for",
    ),
}
RARE = {"rights outlive a leave": "a leave", "answers are written one by one": "a kill, two answers"}
"""Faults that random histories rarely hit, and the scenario that shows each."""


@pytest.mark.parametrize("name", SHORT)
def test_search(name):
    assert search(name) > 30


def test_simulation():
    assert sum(map(simulate, range(50))) > 10_000


@pytest.mark.apart
@pytest.mark.parametrize("name", BREAKS)
def test_a_broken_rule_is_noticed(monkeypatch, name):
    kind, method, old, new = BREAKS[name]
    source, made = textwrap.dedent(inspect.getsource(getattr(kind, method))), {}
    assert source.count(old) == 1
    exec(source.replace(old, new), vars(sys.modules[kind.__module__]), made)  # noqa: S102 (our own source)
    monkeypatch.setattr(kind, method, made[method])
    with pytest.raises(AssertionError):
        search(RARE[name]) if name in RARE else sum(map(simulate, range(300)))
