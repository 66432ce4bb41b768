"""The parts of the drill that need no cluster: its silence, its records and its verdict."""

import errno
import re
import signal
import subprocess
import sys
from types import SimpleNamespace

import psutil
import pytest

from libo2cb.command.common import Failure
from libo2cb.ctl.validation import drill as command
from libo2cb.ctl.validation import drill_conditions, drill_verdict, journal, records, silence
from libo2cb.ctl.validation.journal import Drill, Entry, Journal, Kind
from protocol.validation import Account
from tests.support.waiting import until

_TRACER = """
import subprocess, sys
from libo2cb.ctl.validation import silence
child = subprocess.Popen(("sleep", "600"), stdout=subprocess.DEVNULL)
with silence.stopped(child.pid, 600):
    print(child.pid, flush=True)
    sys.stdin.read()
"""


def test_a_process_runs_on_when_the_command_that_has_stopped_it_is_killed():
    with subprocess.Popen((sys.executable, "-c", _TRACER), stdin=subprocess.PIPE, stdout=subprocess.PIPE) as tracer:
        stopped = psutil.Process(int(tracer.stdout.readline()))
        try:
            assert stopped.status() == psutil.STATUS_TRACING_STOP
            tracer.send_signal(signal.SIGKILL)
            until("it runs", lambda: stopped.status() == psutil.STATUS_SLEEPING)
        finally:
            stopped.kill()


def test_the_silence_ends_by_itself_while_the_command_is_busy():
    cat = subprocess.Popen(("cat",), stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    with cat, silence.stopped(cat.pid, 0.01):
        assert cat.communicate(b"heard")[0] == b"heard"
    with pytest.raises(ProcessLookupError), silence.stopped(cat.pid, 1):
        pytest.fail("a process that has ended cannot be stopped")


def test_each_lost_or_changed_record_is_found_and_a_torn_entry_is_ignored(tmp_path):
    drill = Drill(str(tmp_path), "F", "token", "boot", 1.0, False)
    notes = journal.Writer(tmp_path / "state", drill)
    records.prepare(drill)
    with records.writing(drill, notes):
        until("more is written", lambda: len(journal.read(tmp_path / "state").of(Kind.BLOCK)) > 1)
    with (tmp_path / "state" / journal.FILE).open("ab") as file:
        file.write(b'["file", 9.0, 99')
    found = journal.read(tmp_path / "state")
    assert (found.drill, records.lost(found)) == (drill, [])
    (drill.scratch / "1").unlink()
    with (drill.scratch / "blocks").open("r+b") as file:
        file.write(bytes(8))
    assert {(it.kind, it.record) for it in records.lost(found)} == {(Kind.FILE, 1), (Kind.BLOCK, 0)}
    assert drill_verdict.records_line(found, records.lost(found)).what.startswith(f"{tmp_path} has lost 2 of ")


@pytest.mark.parametrize(
    ("fstype", "kind", "counted"),
    [
        ("ocfs2", Kind.DIRECT, r"\d+ direct and \d+ forced$"),
        ("ocfs2", Kind.FORCED, r"\d+ direct and \d+ forced$"),
        ("gfs2", Kind.MAPPED, r"\d+ forced and \d+ mapped$"),
        ("gfs2", Kind.FORCED, r"\d+ forced and \d+ mapped$"),
    ],
)
def test_with_the_module_further_records_are_written_and_their_loss_is_told_apart(tmp_path, fstype, kind, counted):
    drill = Drill(str(tmp_path), "F", "token", "boot", 1.0, False)
    notes = journal.Writer(tmp_path / "state", drill)
    records.prepare(drill, fstype, with_module=True)
    with records.writing(drill, notes, fstype, with_module=True):
        until("more is written", lambda: len(journal.read(tmp_path / "state").of(kind)) > 1)
    found = journal.read(tmp_path / "state")
    assert re.search(f"has all of .* among them {counted}", drill_verdict.records_line(found, records.lost(found)).what)
    with (drill.scratch / kind).open("r+b") as file:
        file.write(bytes(8))
    line = drill_verdict.records_line(found, records.lost(found))
    assert line.grade == "wrong"
    assert re.search(f"lost 1 of .* {kind} writes, which {fstype}_safe_writes ", line.what)


@pytest.mark.parametrize("content", [b"", b"[]\n", b'{"version": 1}\n', b'{"version": 2}\n'])
def test_a_journal_that_cannot_be_read_is_named(tmp_path, content):
    (tmp_path / journal.FILE).write_bytes(content)
    with pytest.raises(Failure, match=journal.FILE):
        journal.read(tmp_path)


FENCED = Account("", True, lost=7.0, fenced=8.0, result="off by fence_ipmilan", resumed=9.5, stopped=2.5)
WAITING = Account("", True, lost=7.0)


@pytest.mark.parametrize(
    ("entries", "account", "may_survive", "grade", "text"),
    [
        ("block 7.5", FENCED, False, "fine", "n1 fenced n2 7.0 s after it fell silent: off by fence_ipmilan"),
        ("block 7.5, alive 50", FENCED, True, "fine", "n1 fenced n2"),
        ("block 7.5, error 7.9, alive 50", FENCED, False, "fine", "n1 fenced n2"),
        ("block 8.1, block 20", FENCED, True, "wrong", "n2 wrote 2 records in the 12.0 s after that"),
        ("block 7.5, alive 50", FENCED, False, "wrong", "n2 kept running for 42.0 s"),
        ("block 7.5, resumed 7.6", FENCED, False, "skipped", "had ended before"),
        ("block 1.5, alive 50", FENCED, True, "skipped", "had ended before"),
        ("block 1.5", FENCED, False, "skipped", "had ended before"),
        ("resumed 61", Account("", True, 7.0, 70.0), False, "wrong", "only after 69.0 s"),
        ("resumed 61", Account("", True, 7.0, result="no route"), False, "wrong", "n1 could not fence n2: no route"),
        ("resumed 61", WAITING, False, "wrong", "no node has fenced n2, although it was silent for 60.0 s"),
        ("alive 9", Account("", True, 7.0, resumed=30.0, stopped=23.0), False, "skipped", "before any fence"),
        ("block 7.5", Account(), False, "skipped", "all daemons have restarted"),
    ],
)
def test_a_fence_passes_only_if_it_has_stopped_the_writes_before_it_was_confirmed(
    entries, account, may_survive, grade, text
):
    pairs = (each.split() for each in f"silent 1, {entries}".split(", "))
    drill = Drill("/srv/vm", "F", "token", "boot", 60.0, may_survive)
    notes = Journal(drill, tuple(Entry(Kind(kind), float(at)) for kind, at in pairs))
    first, *others = drill_verdict.fence_lines("n2", notes, {"n1": account, "n2": Account()})
    assert (first.grade, text in first.what) == (grade, True), first
    if account is FENCED:
        assert "frozen on n1 for 2.5 s" in others[0].what
        assert "held up for 8.5 s" in others[0].what


@pytest.mark.parametrize(
    ("last_write", "may_survive", "grade"), [(60.0, True, "wrong"), (8.0, False, "wrong"), (8.0, True, "skipped")]
)
def test_a_node_that_outlives_its_drill_has_failed_unless_only_its_storage_may_be_gone(last_write, may_survive, grade):
    drill = Drill("/srv/vm", "F", "token", "boot", 60.0, may_survive)
    notes = Journal(drill, (Entry(Kind.BLOCK, last_write), Entry(Kind.RESUMED, 61.0)))
    assert drill_verdict.outlived("n2", notes).grade == grade


@pytest.mark.parametrize("failing", [journal, records], ids=["the local disk", "the volume"])
def test_a_drill_that_cannot_begin_deletes_its_files_and_no_others(tmp_path, monkeypatch, failing):
    def full(*_):
        raise OSError(errno.ENOSPC, "full")

    (tmp_path / "data").touch()
    monkeypatch.setattr(failing, "sync", full)
    monkeypatch.setattr(command, "_plan", lambda *_: Drill(str(tmp_path), "F", "token", "boot", 1.0, may_survive=False))
    monkeypatch.setattr(command.validated, "directory", lambda _: tmp_path)
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    daemons, output = SimpleNamespace(name=str, engine=SimpleNamespace(local=1)), SimpleNamespace(progress=print)
    with pytest.raises(Failure, match="cannot be written"):
        list(command.run(None, daemons, str(tmp_path), output, sure=True))
    assert [each.name for each in tmp_path.iterdir()] == ["data"]


@pytest.mark.parametrize("name", ["image", "lost+found/image"])
def test_a_volume_with_only_an_empty_lost_and_found_counts_as_empty(tmp_path, name):
    (tmp_path / "lost+found").mkdir()
    drill_conditions._require_empty(str(tmp_path))
    (tmp_path / name).touch()
    with pytest.raises(Failure, match="image, and a fence that fails would damage it"):
        drill_conditions._require_empty(str(tmp_path))
