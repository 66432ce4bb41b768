"""Device and journal, ended at each line. A socket leads to the model of the kernel."""

import os
import socket
import struct
import sys
from contextlib import closing, suppress
from itertools import count

import pytest

from libo2cb.errors import IoError
from ocfs2_controld.plugins.plocks import device, journal
from ocfs2_controld.plugins.plocks.device import LockDevice
from ocfs2_controld.plugins.plocks.journal import LockJournal
from ocfs2_controld.plugins.plocks.manager import LockMind
from ocfs2_controld.plugins.plocks.records import RECORD
from ocfs2_controld.plugins.plocks.table import MOST_ANSWERS
from tests.plocks.kernel import FSID, PlockKernel, record


class EndedHere(BaseException):
    """Stands for SIGKILL: nothing catches it."""


class Wired(PlockKernel):
    """In the place of the device's file. What writev(2) has brought comes first."""

    def __init__(self):
        super().__init__()
        self.ours, self.theirs = socket.socketpair(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)

    def readinto(self, view):
        self.drain()
        if not self.unread:
            return None
        view[:] = self.take()
        return len(view)

    def drain(self):
        with suppress(BlockingIOError):
            while True:
                self.write(self.ours.recv(RECORD.size))

    def close(self):
        self.ours.close()
        self.theirs.close()

    def daemon(self, path, boot="boot"):
        before = sys.gettrace()
        sys.settrace(None)
        opened = LockDevice(os.dup(self.theirs.fileno()), LockJournal(path, boot))
        opened.close()
        opened.fd, opened._file = self.theirs.fileno(), self
        sys.settrace(before)
        opened.take_over()
        mind = LockMind(opened.book, 1, 0, 0.0)
        opened.flush()
        return opened, mind


def scene(kernel, path, rounds):
    """Until the members are known requests pile up; later ones are answered at once."""
    opened, mind = kernel.daemon(path)
    while True:
        opened.serve(mind, float)
        mind.groups({FSID: ()}, 0.0)
        opened.flush()
        kernel.drain()
        if not rounds:
            return mind
        rounds.pop(0)()


def ended_at(line, path):
    """Whether the scene has so many lines."""
    lines = count()

    def trace(frame, event, _):
        if event == "line" and next(lines) == line:
            raise EndedHere
        return trace if frame.f_code.co_filename in (device.__file__, journal.__file__) else None

    with closing(Wired()) as kernel:
        for call in (("w", 1, 0, 1), ("u", 9), ("w", 2), ("W", 3), ("W", 4), ("r", 5, 2, 2)):
            kernel.call(*call).excused = call[1] == 2
        rounds = [
            lambda: kernel.interrupt(3),
            lambda: kernel.call("c", 1),
            lambda: (kernel.call("w", 2, 1, 1), kernel.call("c", 5), kernel.call("w", 6, 2, 2)),
        ]
        before = sys.gettrace()
        sys.settrace(trace)
        with suppress(EndedHere):
            scene(kernel, path, rounds)
        sys.settrace(before)
        mind = scene(kernel, path, rounds)
        assert not kernel.calls
        assert not mind.book.undecided
        assert set(kernel.holds) == {(x.owner, 0, x.start) for x in mind.book.locks[FSID][0]}
        assert set(kernel.holds) == {(4, 0, 0), (2, 0, 1), (6, 0, 2)}
    path.unlink()
    return next(lines) > line


@pytest.mark.parametrize("room", [2, 99])
def test_a_successor_goes_on_from_any_line(tmp_path, monkeypatch, room):
    monkeypatch.setattr(journal, "ROOM", room)
    assert next(line for line in count() if not ended_at(line, tmp_path / "journal")) > 300


def test_no_more_is_read_than_one_write_answers(tmp_path):
    with closing(Wired()) as kernel:
        for owner in range(MOST_ANSWERS + 5):
            kernel.call("w", owner, number=owner)
        opened, mind = kernel.daemon(tmp_path / "journal")
        assert not opened.serve(mind, float)
        mind.groups({FSID: ()}, 0.0)
        opened.flush()
        assert opened.serve(mind, float)
        assert not kernel.calls


VERSION_1 = struct.pack("=4sI72s64sQB7x", b"o2pj", 1, b"boot", record("w", 5, 1, 2), 0, 4)


@pytest.mark.parametrize(("boot", "locks"), [("boot", [(1, 2, True, 5, 5)]), ("another", [])])
def test_a_journal_of_version_1_counts_in_its_own_boot(tmp_path, boot, locks):
    (tmp_path / "journal").write_bytes(VERSION_1)
    with closing(Wired()) as kernel:
        assert list(kernel.daemon(tmp_path / "journal", boot)[0].book.file(FSID, 0)) == locks


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b"", "no journal"),
        (VERSION_1[:-1], "within an entry"),
        (struct.pack("=4sI72s", b"o2pj", 2, b"boot"), "version 2"),
        (VERSION_1[:-8] + b"\2" + bytes(7), "a request that it does not have"),
    ],
    ids=range(4),
)
def test_a_journal_that_is_not_understood_is_never_taken_for_empty(tmp_path, data, why):
    (tmp_path / "journal").write_bytes(data)
    with closing(Wired()) as kernel, pytest.raises(IoError, match=f"{why}.*reboot this node"):
        kernel.daemon(tmp_path / "journal")
    assert (tmp_path / "journal").read_bytes() == data
