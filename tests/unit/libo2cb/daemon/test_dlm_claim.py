"""The claim against the lock that dlm_controld takes: F_SETLK, for writing, of the whole pid file."""

import fcntl
import os
from pathlib import Path

import pytest

from libo2cb.daemon.dlm_claim import take
from libo2cb.errors import ServiceUnavailable
from tests.support.dlm_claim import would_start


def test_it_lasts_while_either_daemon_or_a_parked_copy_has_it(tmp_path: Path) -> None:
    path = tmp_path / "run" / "dlm_controld.pid"
    first, second = take(path), take(path)
    for descriptor in (first, second, os.dup(second)):
        assert not would_start(path)
        os.close(descriptor)
    assert would_start(path)


def test_a_running_dlm_controld_is_named(tmp_path: Path) -> None:
    with (tmp_path / "pid").open("w") as file:
        fcntl.lockf(file, fcntl.LOCK_EX)
        with pytest.raises(ServiceUnavailable, match=rf"dlm_controld is running \(pid {os.getpid()} .*--now dlm"):
            take(tmp_path / "pid")


def test_a_file_that_is_unlinked_meanwhile_is_made_anew(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def late(descriptor: int, command: int, lock: bytes) -> bytes:
        monkeypatch.undo()
        (tmp_path / "pid").unlink()
        return fcntl.fcntl(descriptor, command, lock)

    monkeypatch.setattr(fcntl, "fcntl", late)
    with os.fdopen(take(tmp_path / "pid")):
        assert not would_start(tmp_path / "pid")
