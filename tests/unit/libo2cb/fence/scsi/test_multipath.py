"""Questions to a multipathd that is busy. That of Debian 12 answers "timeout", and its client exits with 0."""

from pathlib import Path

import pytest

from libo2cb.fence.scsi import multipath
from libo2cb.fence.secret_file import DeviceError


@pytest.fixture
def busy(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")

    def for_calls(count):
        script = f"echo >>$0.calls; if [ $(wc -l <$0.calls) -le {count} ]; then echo timeout; else echo 0x12; fi"
        (tmp_path / "multipathd").write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / "multipathd").chmod(0o755)

    return for_calls


@pytest.mark.parametrize(
    "ask",
    [multipath.in_force, multipath.stored_key, multipath.has_stopped_registering, lambda _, it: multipath.queueing(it)],
)
def test_a_time_out_is_not_taken_for_an_empty_answer(busy, ask):
    busy(99)
    with pytest.raises(DeviceError, match="too busy"):
        ask(Path("/nowhere"), 60)


def test_a_short_delay_is_waited_for(busy):
    busy(2)
    assert multipath.stored_key(Path("/nowhere"), 60) == 0x12
