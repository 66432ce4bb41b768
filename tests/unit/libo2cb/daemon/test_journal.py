"""Priorities and syncs. A socket stands in for journald; tests/real/vm/test_cause_of_a_fence.py has the real one."""

import json
import os
import socket
import threading

import pytest

from libo2cb.daemon.journal import JournalSync
from libo2cb.daemon.logs import Logger, Origin
from libo2cb.events import Event, log

LEVELS = ("debug", "info", "warning", "error")


@pytest.mark.parametrize("form", ["human", "json"])
@pytest.mark.parametrize("is_journal", [True, False], ids=["journal", "inherited variable"])
def test_only_lines_for_the_journal_have_a_priority(tmp_path, monkeypatch, form, is_journal):
    with (tmp_path / "log").open("wb") as file:
        status = os.fstat(file.fileno())
        monkeypatch.setenv("JOURNAL_STREAM", f"{status.st_dev}:{status.st_ino + (not is_journal)}")
        logger = Logger(Origin("ocfs2_controld", "run"), form=form, level="debug", descriptor=file.fileno())
        for level in LEVELS:
            logger.write(log(Event.NOTE, level, cause="first\n<0>second"))
        assert logger.close()
    lines = (tmp_path / "log").read_text().splitlines()
    prefixes = ["<7>", "<6>", "<4>", "<3>"] if is_journal else [""] * 4
    for line, prefix, level in zip(lines, prefixes, LEVELS, strict=True):
        assert line.startswith(prefix)
        text = line.removeprefix(prefix)
        assert (json.loads(text)["level"] if form == "json" else text.split()[1]) == level
        assert text[0] in "{2"
    assert not any(line.startswith(b"<") for line in logger.ring.text().splitlines())


def test_a_loss_is_synced_after_its_line_and_a_journal_that_hangs_gets_one_call_at_a_time(tmp_path):
    flushes = threading.Semaphore(0)
    with socket.socket(socket.AF_UNIX) as journald:
        journald.bind(str(tmp_path / "j"))
        journald.listen()
        journald.settimeout(60)
        sync = JournalSync(flushes.release, tmp_path / "j")
        sync.observe(log(Event.VIOLATION, "warning"))
        assert not flushes.acquire(timeout=0.1), "any user could have the journal synced"
        sync.observe(log(Event.LIFE_LOST, "warning"))
        with journald.accept()[0] as first:
            assert flushes.acquire(blocking=False)
            assert json.loads(first.recv(999).rstrip(b"\0")) == {"method": "io.systemd.Journal.Synchronize"}
            for _ in range(100):
                sync.observe(log(Event.KERNEL_PROBLEM, "error"))
            assert not flushes.acquire(timeout=0.1)
        with journald.accept()[0] as second:
            second.recv(999)
            assert flushes.acquire(blocking=False)
        assert not flushes.acquire(timeout=0.1)


@pytest.mark.parametrize(
    ("cause", "syncs"),
    [("this node will reset itself: sda has no path left", True), ("the reset is cancelled", True), ("other", False)],
)
def test_only_the_notes_on_a_countdown_are_synced(tmp_path, cause, syncs):
    flushes = threading.Semaphore(0)
    JournalSync(flushes.release, tmp_path / "j").observe(log(Event.NOTE, "warning", cause=cause))
    assert flushes.acquire(timeout=60 if syncs else 0.1) == syncs
