"""What a daemon's run leaves behind for status."""

import json
from pathlib import Path

import pytest

from libo2cb.daemon.last_exit import ExitRecord, LastExit, read
from libo2cb.daemon.pidfile import PidFile
from libo2cb.errors import ConfigurationError
from libo2cb.events import Event, log

NAME = "o2cb_controld"
WHY = log(Event.EXITING, "error", cause="its name is empty")


def cause(run: Path) -> str | None:
    end = read(run, NAME)
    return None if end is None else end.cause


def test_an_error_stays_until_a_run_is_ready_or_ends_as_it_should(tmp_path: Path) -> None:
    assert read(tmp_path, NAME) is None, "a run directory of an earlier version"
    end = LastExit(tmp_path, NAME)
    for well in (log(Event.READY, cause="all stands"), log(Event.EXITING, cause="asked to end")):
        end.observe(WHY)
        end.observe(log(Event.STARTING))
        assert cause(tmp_path) == "its name is empty"
        end.observe(well)
        assert read(tmp_path, NAME) is None


def test_an_exception_is_recorded_and_goes_on(tmp_path: Path) -> None:
    refusal = ConfigurationError("libquorum.so.5", says="cannot be loaded", do="install it")
    for error, said in ((refusal, str(refusal)), (KeyError("x"), "internal error, see its log: KeyError('x')")):
        with pytest.raises(type(error)), LastExit(tmp_path, NAME):
            raise error
        assert cause(tmp_path) == said


def test_who_was_killed_has_left_its_pid_and_no_word(tmp_path: Path) -> None:
    pid_file = tmp_path / f"{NAME}.pid"
    LastExit(tmp_path, NAME).observe(WHY)
    with PidFile.take(pid_file):
        assert cause(tmp_path) == "its name is empty", "a new run is starting"
    assert cause(tmp_path) == "its name is empty"
    pid_file.write_text("4194304 1\n")  # beyond every pid
    assert read(tmp_path, NAME) == ExitRecord()


@pytest.mark.parametrize("content", ["", "{", "[]", '{"cause": "x"}', "\xff"])
def test_what_is_no_record_is_none(tmp_path: Path, content: str) -> None:
    (tmp_path / f"{NAME}.ended").write_text(content, "latin-1")
    assert read(tmp_path, NAME) is None


def test_a_later_version_may_say_more(tmp_path: Path) -> None:
    (tmp_path / f"{NAME}.ended").write_text(json.dumps({"pid": 1, "at": "soon", "cause": "x", "more": 1}))
    assert read(tmp_path, NAME) == ExitRecord("x", "soon")


def test_without_a_directory_nothing_fails(tmp_path: Path) -> None:
    end = LastExit(tmp_path / "none", NAME)
    end.observe(WHY)
    end.forget()
    assert read(tmp_path / "none", NAME) is None
