"""POSIX locks for people: lists, counts, and what waits."""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Final

from libo2cb.status.schema import PosixLocks
from ocfs2_controld.plugins.plocks.manager import LockMind
from protocol.plocks import LockWord, Verb

MOST_LISTED: Final = 20_000
"""Locks of a lockspace that a node lists for another: more than dlm_tool has room for."""


@dataclass(frozen=True, slots=True, order=True)
class ListedLock:
    """A lock that is held, or waited for.

    Attributes:
        number: the file, as its filesystem numbers it.
        start: first byte.
        end: last byte.
        exclusive: for writing.
        node: where its process runs.
        pid: the process.
        owner: that kernel's name for its owner. It is an address of the kernel: for root only.
        waiting: it is not granted yet.
    """

    number: int
    start: int
    end: int
    exclusive: bool
    node: int
    pid: int
    owner: int
    waiting: bool


def counts(mind: LockMind, fsid: int, name: str) -> PosixLocks | None:
    """This node's locks in a lockspace, counted; None where it has none."""
    files = [file for file in mind.volumes[fsid].files.values() if file.locks.owners or file.requests]
    if not files:
        return None
    held, waiting = sum(file.locks.count() for file in files), sum(len(file.requests) for file in files)
    return PosixLocks(lockspace=name, held=held, waiting=waiting, files=len(files))


def listed(mind: LockMind, fsid: int) -> Iterator[ListedLock]:
    """This node's locks and waiters in a lockspace."""
    for number, file in mind.volumes[fsid].files.items() if fsid in mind.volumes else ():
        for waiting, locks in ((False, iter(file.locks)), (True, (r.lock for r in file.requests if r.wait))):
            for start, end, exclusive, pid, owner in locks:
                yield ListedLock(number, start, end, exclusive, mind.me, pid, owner, waiting)


def tell(mind: LockMind, node: int, question: LockWord) -> None:
    """Answer a LIST."""
    head = (node, question.fsid, question.serial)
    locks = list(islice(listed(mind, question.fsid), MOST_LISTED))
    for x in locks:
        mind.out.say(LockWord(Verb.LISTED, *head, x.number, x.start, x.end, x.exclusive, x.waiting, x.owner, x.pid))
    mind.out.say(LockWord(Verb.LIST_END, *head, value=len(locks)))


def told(node: int, word: LockWord) -> ListedLock:
    """The lock of a LISTED."""
    return ListedLock(word.number, word.start, word.end, word.exclusive, node, word.pid, word.value, word.wait)


def unanswered(mind: LockMind, present: frozenset[int]) -> dict[tuple[int, int], float]:
    """By lockspace and node, since when a request waits for its daemon; node 0 where the members are not known.

    F_SETLKW counts only for a daemon that is not on the channel: to wait for a lock is what it is for.
    """
    found: dict[tuple[int, int], float] = {}
    for r in mind.book.undecided.values():
        for node in (0,) if mind.volumes[r.fsid].peers.nodes is None else r.asked:
            if not r.wait or node not in present:
                found[r.fsid, node] = min(r.since, found.get((r.fsid, node), r.since))
    return found
