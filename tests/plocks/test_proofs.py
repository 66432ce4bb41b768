"""Simulation and search of POSIX locks; and that they notice when a rule is taken out of the mind."""

import inspect
import sys
import textwrap

import pytest

from ocfs2_controld.plugins.plocks.file import LockedFile
from ocfs2_controld.plugins.plocks.manager import LockMind
from ocfs2_controld.plugins.plocks.peers import LockPeers
from ocfs2_controld.plugins.plocks.table import LockBook
from tests.plocks.proofs import SHORT, search, simulate

BREAKS = {
    "gifts that cross are wide": (LockedFile, "_give", "if self.requests else", "if False else"),
    "an ask outlives a gift": (LockedFile, "_give", "if _clash(request, word)", "if False"),
    "the giver keeps the right to read": (LockedFile, "_give", "reading=word.exclusive", "reading=False"),
    "a blocked waiter holds others up": (LockedFile, "_serve_request", " or r.blocked", ""),
    "BUSY is kept back": (LockedFile, "_serve_ask", "urgent=held_up or ", "urgent="),
    "rights outlive a leave": (LockMind, "groups", "file.rights.pop(node, None)", "pass"),
    "a cut is a daemon's end": (LockMind, "members", "Reason.LEAVE", "Reason.NODEDOWN"),
    "nobody asks a new daemon": (LockMind, "_greeted", "file.withdraw(request, node)", "pass"),
    "a close leaves the waiter": (LockMind, "_release", "if r.flags & CLOSE:", "if False:"),
    "an absent daemon has no locks": (LockPeers, "spared", " and number not in uses.numbers", ""),
    "old answers are written again": (LockBook, "replay", "self.writes.clear()", "pass"),
    "answers are written one by one": (
        LockBook,
        "decide",
        'append([other.answer or b"" for',
        "extend([[other.answer] for",
    ),
}
RARE = {"rights outlive a leave": "a leave", "answers are written one by one": "a kill, two answers"}
"""What chance hardly meets, and the world that shows it."""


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
