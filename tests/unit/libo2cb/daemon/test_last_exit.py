"""The exit record that a daemon leaves for status."""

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


def test_error_record_stays_until_a_run_is_ready_or_exits_normally(tmp_path: Path) -> None:
    assert read(tmp_path, NAME) is None, "an earlier release leaves no record"
    end = LastExit(tmp_path, NAME)
    for well in (log(Event.READY, cause="all stands"), log(Event.EXITING, cause="asked to end")):
        end.observe(WHY)
        end.observe(log(Event.STARTING))
        assert cause(tmp_path) == "its name is empty"
        end.observe(well)
        assert read(tmp_path, NAME) is None


def test_exception_is_recorded_and_reraised(tmp_path: Path) -> None:
    refusal = ConfigurationError("libquorum.so.5", says="cannot be loaded", do="install it")
    for error, output in ((refusal, str(refusal)), (KeyError("x"), "internal error, see its log: KeyError('x')")):
        with pytest.raises(type(error)), LastExit(tmp_path, NAME):
            raise error
        assert cause(tmp_path) == output


def test_killed_daemon_is_recognized_by_its_stale_pid_file(tmp_path: Path) -> None:
    pid_file = tmp_path / f"{NAME}.pid"
    LastExit(tmp_path, NAME).observe(WHY)
    with PidFile.take(pid_file):
        assert cause(tmp_path) == "its name is empty", "a new run is starting"
    assert cause(tmp_path) == "its name is empty"
    pid_file.write_text("4194304 1\n")  # above the largest pid
    assert read(tmp_path, NAME) == ExitRecord()


@pytest.mark.parametrize("content", ["", "{", "[]", '{"cause": "x"}', "\xff"])
def test_invalid_record_is_ignored(tmp_path: Path, content: str) -> None:
    (tmp_path / f"{NAME}.ended").write_text(content, "latin-1")
    assert read(tmp_path, NAME) is None


def test_unknown_fields_in_a_record_are_ignored(tmp_path: Path) -> None:
    (tmp_path / f"{NAME}.ended").write_text(json.dumps({"pid": 1, "at": "soon", "cause": "x", "more": 1}))
    assert read(tmp_path, NAME) == ExitRecord("x", "soon")


def test_missing_run_directory_is_not_an_error(tmp_path: Path) -> None:
    end = LastExit(tmp_path / "none", NAME)
    end.observe(WHY)
    end.forget()
    assert read(tmp_path / "none", NAME) is None
