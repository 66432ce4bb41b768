"""Simulation and search of POSIX locks, and checks that they fail when a rule is removed from the lock manager."""

import inspect
import textwrap
from graphlib import CycleError

import pytest

from ocfs2_controld.plugins.plocks import lockspaces, messages
from ocfs2_controld.plugins.plocks.file import LockedFile
from ocfs2_controld.plugins.plocks.interruptions import Interruptions
from ocfs2_controld.plugins.plocks.lane import Lane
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
    "rights outlive a leave": (lockspaces, "set_groups", "file.rights.pop(node, None)", "pass"),
    "a cut is a daemon's end": (messages, "handle_members", "Reason.LEAVE", "Reason.NODEDOWN"),
    "nobody asks a new daemon": (messages, "_void_asks", "file.withdraw(ours, asked)", "pass"),
    "a close leaves the waiter": (Interruptions, "close", "if waiter.pid == r.pid", "if False"),
    "a killed child ends its parent's locks": (Interruptions, "close", "if question.answer and", "if False and"),
    "a killed child's unread request is not suspected": (LockManager, "try_fast_path", "if flags and", "if False and"),
    "a child keeps what it got as it died": (
        LockedFile,
        "unlock_all_but",
        "self.locks.unlock(owner, start, end)",
        "pass",
    ),
    "a restart gives it back": (LockedFile, "unlock_all_but", "<= MAX_EXTRA_ENTRIES", "<= 0"),
    "no snapshot for many gaps": (LockedFile, "unlock_all_but", "unlocks > MAX_EXTRA_ENTRIES", "False"),
    "a signal always ends a wait": (Interruptions, "cancel", "if question.answer:", "if False:"),
    "every close ends a wait": (LockManager, "_release", " and not self.interruptions.kernel_cancels", ""),
    "a reader overtakes a downgrade": (LockedFile, "_serve_local", "if self.downgraders and", "if False and"),
    "a restart forgets a downgrade": (LockManager, "resume", "self.table.replayed):", "()):"),
    "no deadlock is found": (LockManager, "_serve", "may_close_cycle(self.table, r)", "False"),
    "an absent daemon has no locks": (Peers, "is_exempt", " and number not in uses.numbers", ""),
    "old answers are written again": (LockTable, "replay", "self.writes.clear()", "pass"),
    "a lane takes over a reader": (Lane, "fits", "r.exclusive and ", ""),
    "a lane takes over a waiter that no lock blocks": (Lane, "fits", " and r.parked_on is not None", ""),
    "a lane takes over two waiters for one range": (Lane, "fits", "== len(remote)", ">= 0"),
    "a lock passes a lane's waiter": (Lane, "lock", "not self._asked and ", ""),
    "a lane has two waiters": (Lane, "wait", "self._asked or ", ""),
    "a close leaves a lane's waiter": (Lane, "unlock", "first <= end and start <= last", "False"),
    "a partial unlock wakes nobody in a lane": (Lane, "unlock", " and other != unlocked", " and False"),
    "a lane gives what another owner holds": (Lane, "unlock", "(alone or ", "(True or "),
    "a lane gives what is locked": (Lane, "handle_ask", " or self.file.locks.is_locked(start, end)", ""),
    "a lane forgets the first of two ASKs": (Lane, "handle_ask", "asked in self.owed or ", ""),
    "one GIVE is enough": (Lane, "handle_give", "if not self._asked:", "self._asked.clear()\n        if True:"),
    "a lane forgets a BUSY": (Lane, "handle_busy", "self._busy.add(serial)", "pass"),
    "a DROP is for every waiter": (Lane, "handle_drop", "if ask[:2] != (node, serial)", "if False"),
    "a lane never stalls": (Lane, "has_stalled", " or not seen.isdisjoint(self._seen)", ""),
    "a lane closes without its remote waiters": (Lane, "close", "in self.owed.items()", "in ()"),
    "a lane gives what it has asked for": (Lane, "_give", "(file.last_range, *self._loans)", "self._loans"),
    "a lane keeps the right that it gives": (Lane, "_give", "reading=True", "reading=False"),
    "an F_SETLK waits in a lane": (messages, "try_fast_message", "exclusive and wait and", "exclusive and"),
    "a lane serves a local reader": (LockManager, "try_fast_path", "wait and exclusive and", "wait and"),
    "a lane outlives a HELLO": (messages, "handle_message", "yield from manager.close_lanes(now)", "pass"),
    "a lane outlives a change of members": (lockspaces, "set_groups", "yield from manager.close_lanes(now)", "pass"),
    "a snapshot lacks a lane's waiter": (LockTable, "open_requests", "in self.lane_waiters.values()", "in ()"),
    "a lane's waiter keeps its serial": (LockTable, "renumber", "self.lane_waiters[key] = serial, user, raw", "pass"),
    "a lane's grant is not stored": (LockTable, "grant_lane_waiter", "self.entries.append(", "bool("),
    "answers are written one by one": (
        LockTable,
        "decide",
        'append([other.reply or b"" for',
        "extend([[other.reply] for",
    ),
}
CHILD = "a killed child shares its parent's file"
RARE = {
    "a killed child ends its parent's locks": CHILD,
    "a killed child's unread request is not suspected": CHILD,
    "a child keeps what it got as it died": CHILD,
    "a restart gives it back": "a child and a kill",
    "no snapshot for many gaps": "a killed child gets all gaps",
    "every close ends a wait": "a thread closes beside a wait",
    "a reader overtakes a downgrade": "a reader polls beside a downgrade",
    "a downgrade wakes nobody": "a reader waits for a downgrade",
    "a restart forgets a downgrade": "a downgrade and a kill",
    "no deadlock is found": "a deadlock within a node",
    "rights outlive a leave": "a leave",
    "answers are written one by one": "a kill, two answers",
    "a lane takes over a reader": "a remote reader beside a lane",
    "a lane takes over a waiter that no lock blocks": "a lane after a turn",
    "a lane takes over two waiters for one range": "a lane finds two waiters",
    "a lock passes a lane's waiter": "more processes beside a lane",
    "a lane has two waiters": "more processes beside a lane",
    "a close leaves a lane's waiter": "a signal in a lane",
    "a partial unlock wakes nobody in a lane": "a wider unlock in a lane",
    "a lane gives what another owner holds": "a stranger unlocks in a lane",
    "a lane forgets the first of two ASKs": "a second waiter finds a lane",
    "a lane forgets a BUSY": "a BUSY for a lane",
    "a DROP is for every waiter": "a DROP for a lane",
    "a lane never stalls": "a reserved range",
    "a lane gives what it has asked for": "ASKs cross in lanes",
    "an F_SETLK waits in a lane": "an F_SETLK meets a lane",
    "a lane serves a local reader": "a local reader beside a lane",
    "a lane outlives a HELLO": "a new ring in a lane",
    "a lane outlives a change of members": "a death in a lane",
}
"""Faults that random histories rarely hit, and the scenario that shows each."""


@pytest.mark.parametrize("name", SHORT)
def test_search_finds_no_violation(name):
    assert search(name) > 30


def test_simulation_finds_no_violation():
    assert sum(map(simulate, range(50))) > 10_000


@pytest.mark.apart
@pytest.mark.parametrize("name", BREAKS)
def test_a_removed_rule_is_detected(monkeypatch, name):
    kind, method, old, new = BREAKS[name]
    source, made = textwrap.dedent(inspect.getsource(getattr(kind, method))), {}
    assert source.count(old) == 1
    exec(source.replace(old, new), vars(inspect.getmodule(kind)), made)  # noqa: S102 (our own source)
    monkeypatch.setattr(kind, method, made[method])
    with pytest.raises((AssertionError, CycleError, KeyError)):
        search(RARE[name]) if name in RARE else sum(map(simulate, range(600)))
