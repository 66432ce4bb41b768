"""Our claim on dlm_controld's pid file, which it locks as a whole for writing, with F_SETLK."""

import fcntl
import os
from pathlib import Path

import pytest

from libo2cb.daemon.dlm_claim import take
from libo2cb.errors import ServiceUnavailable
from tests.support.dlm_claim import would_start


def test_claim_lasts_while_either_daemon_or_a_stored_descriptor_holds_it(tmp_path: Path) -> None:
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


def test_concurrently_unlinked_file_is_recreated(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def late(descriptor: int, command: int, lock: bytes) -> bytes:
        monkeypatch.undo()
        (tmp_path / "pid").unlink()
        return fcntl.fcntl(descriptor, command, lock)

    monkeypatch.setattr(fcntl, "fcntl", late)
    with os.fdopen(take(tmp_path / "pid")):
        assert not would_start(tmp_path / "pid")
