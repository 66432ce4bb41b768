"""Whether a program of the configuration can be run, and what is said when it cannot."""

from pathlib import Path

import pytest

from libo2cb.daemon.program import why_not_runnable


@pytest.fixture
def fence(tmp_path: Path) -> Path:
    """A program."""
    path = tmp_path / "fence"
    path.write_text("#!/bin/sh\n")
    path.chmod(0o755)
    return path


def said(*command: str) -> str:
    return why_not_runnable("fencing.command", command)


def test_a_program_that_can_be_run_is_no_trouble(fence: Path) -> None:
    assert said(str(fence), "--off") == ""
    assert said("sh") == ""


def test_program_and_arguments_in_one_text_are_shown_as_a_list(fence: Path) -> None:
    assert said(f'{fence} --ip "a b"', "--off").endswith(f'write  command = ["{fence}", "--ip", "a b", "--off"]')


def test_what_is_not_there_or_cannot_be_executed_is_named(fence: Path) -> None:
    assert "does not exist" in said("/nowhere/fence x")
    assert "does not exist" in said('it"s')
    fence.chmod(0o644)
    assert "chmod +x" in said(str(fence))
    assert "does not exist" in said(str(fence.parent))
