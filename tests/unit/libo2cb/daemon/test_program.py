"""Whether a configured program can be run, and the message if it cannot."""

from pathlib import Path

import pytest

from libo2cb.daemon.program import why_not_runnable


@pytest.fixture
def fence(tmp_path: Path) -> Path:
    """An executable script."""
    path = tmp_path / "fence"
    path.write_text("#!/bin/sh\n")
    path.chmod(0o755)
    return path


def why_not(*command: str) -> str:
    return why_not_runnable("fencing.command", command)


def test_runnable_program_is_accepted(fence: Path) -> None:
    assert why_not(str(fence), "--off") == ""
    assert why_not("sh") == ""


def test_command_in_one_string_gets_the_list_form_as_advice(fence: Path) -> None:
    assert why_not(f'{fence} --ip "a b"', "--off").endswith(f'write  command = ["{fence}", "--ip", "a b", "--off"]')


def test_missing_or_nonexecutable_program_is_named(fence: Path) -> None:
    assert "does not exist" in why_not("/nowhere/fence x")
    assert "does not exist" in why_not('it"s')
    fence.chmod(0o644)
    assert "chmod +x" in why_not(str(fence))
    assert "does not exist" in why_not(str(fence.parent))
