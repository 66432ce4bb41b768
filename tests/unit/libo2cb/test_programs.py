"""System tools are found without sbin in PATH, and an error of the system gets a place and a remedy."""

import errno
import os
from pathlib import Path

import pytest

from libo2cb import files, programs
from libo2cb.command import helper
from libo2cb.ctl.history import command as history
from libo2cb.ctl.report.collect import run_all
from libo2cb.fence.runner import execute
from libo2cb.kernel.disks import block


@pytest.fixture
def tool(tmp_path, monkeypatch):
    (tmp_path / "a-tool").write_text("#!/bin/sh\necho found\n")
    (tmp_path / "a-tool").chmod(0o755)
    monkeypatch.setattr(programs, "SYSTEM_DIRECTORIES", (str(tmp_path),))
    monkeypatch.setenv("PATH", "/usr/bin:/bin")
    return "a-tool"


def test_each_way_to_run_a_tool_searches_the_system_directories(tool, tmp_path):
    assert programs.find_program(tool) == str(tmp_path / tool)
    assert programs.run_program([tool]).stdout == "found\n"
    assert execute(tool, [tool], 60).output == "found\n"
    assert run_all({"it": tool}, 60)["it"].text == "found\n"


@pytest.mark.parametrize(
    ("action", "said"),
    [
        (lambda: programs.run_program(["no-such-tool"]), "no-such-tool is not installed: install its package"),
        (lambda: history._draw(Path("/dev/full"), "<svg/>"), "/dev/full: ENOSPC (No space left on device); free"),
        (lambda: files.sync(Path("/dev/null")), "/dev/null: EINVAL"),
        (lambda: os.stat("/no/such"), "/no/such: ENOENT (No such file or directory); check the name"),  # noqa: PTH116
        (
            lambda: block.by_number(0),
            "a system call has failed: EIO (Input/output error); see",
        ),
    ],
)
def test_an_error_of_the_system_has_its_place_and_a_remedy(capsys, monkeypatch, action, said):
    def fails(_):
        raise OSError(errno.EIO, "")

    monkeypatch.setattr(os, "major", fails)
    assert helper.guarded("it", "", action, failed=1, interrupted=("", 1)) == 1
    assert capsys.readouterr().err.startswith(f"it: {said}")
