"""The fence command: its arguments, its result and its timeout."""

import os
import signal
import sys
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from libo2cb.config import Fencing
from libo2cb.fence.method import FenceContext, Target
from libo2cb.fence.methods import method_for
from libo2cb.fence.runner import MAX_OUTPUT_BYTES, TEXT_CHARACTERS, FenceResult
from libo2cb.kernel.tasks.processes import Process
from tests.support.waiting import until

DB3 = Target("db 3", 3, "10.0.0.13", "0b0a0d0c-1111-4222-8333-444455556666")
LONG = 60.0


def run(command, target, timeout) -> FenceResult:
    return method_for(Fencing(kind="command", command=command, timeout=timeout), FenceContext()).fence(target)


def script(text: str) -> tuple[str, ...]:
    return (sys.executable, "-c", text)


def test_command_gets_the_target_in_arguments_and_environment() -> None:
    names = "('NODE', 'NUMBER', 'ADDRESS', 'LIFE')"
    say = f"import os, sys; print(sys.argv[1:], [os.environ['OCFS2_FENCE_' + n] for n in {names}])"
    outcome = run((*script(say), "--off"), DB3, LONG)
    assert outcome.ok
    assert outcome.text == f"['--off', 'db 3'] ['db 3', '3', '10.0.0.13', '{DB3.boot}']"


def test_unknown_boot_id_is_empty_in_the_environment() -> None:
    fence = Target("db3", 3, "10.0.0.13")
    assert run(("/bin/sh", "-c", 'echo "<$OCFS2_FENCE_LIFE>"'), fence, LONG).text == "<>"


def test_command_does_not_inherit_the_daemons_oom_score() -> None:
    score = Path("/proc/self/oom_score_adj")
    before = score.read_text()
    try:
        score.write_text("0")
    except PermissionError:
        pytest.skip("this container allows no OOM score of 0")
    score.write_text("7")  # the daemon's is negative, which needs a privilege
    try:
        assert int(run(("/bin/sh", "-c", f"cat {score}"), DB3, LONG).text) == 0
    finally:
        score.write_text(before)


def test_output_is_kept_out_of_the_public_summary() -> None:
    for code in (0, 1):
        outcome = run(("/bin/sh", "-c", f"echo password=hush; exit {code}"), DB3, LONG)
        assert "hush" in outcome.output
        assert "hush" not in outcome.summary
    assert outcome.summary == "exit code 1; its output is in the daemon's log"


def test_nothing_in_a_name_is_run_by_a_shell(tmp_path: Path) -> None:
    made = tmp_path / "made"
    fence = Target(f"$(touch {made}); touch {made} `touch {made}`")
    outcome = run(("printf", "%s"), fence, LONG)
    assert outcome.output == fence.name
    assert not made.exists()


def test_nonzero_exit_code_fails_with_the_commands_output() -> None:
    outcome = run(("/bin/sh", "-c", "echo first; echo 'connection  timed out' >&2; exit 3"), DB3, LONG)
    assert not outcome.ok
    assert outcome.code == 3
    assert outcome.output == "first\nconnection  timed out\n"
    assert outcome.text == "connection timed out (exit code 3)"


def test_command_killed_by_a_signal_fails() -> None:
    outcome = run(("/bin/sh", "-c", "kill -9 $$"), DB3, LONG)
    assert not outcome.ok
    assert outcome.text == "killed by signal 9"


def test_missing_command_is_named() -> None:
    outcome = run(("/nonexistent/fence",), DB3, LONG)
    assert not outcome.ok
    assert "/nonexistent/fence" in outcome.text


def test_node_name_with_a_nul_fails() -> None:
    outcome = run(("true",), Target("a\0b"), LONG)
    assert not outcome.ok
    assert "cannot be run" in outcome.text


def test_at_the_timeout_the_command_and_its_children_are_killed(tmp_path: Path) -> None:
    pids = tmp_path / "pids"
    outcome = run(("/bin/sh", "-c", f"sleep 1000 & echo $! $$ > {pids}; echo working; wait"), DB3, 1.0)
    assert not outcome.ok
    assert outcome.code is None
    assert outcome.text == "the fence command did not finish within 1 s: working"
    assert outcome.seconds < LONG
    processes = [Process.of(int(pid)) for pid in pids.read_text().split()]
    until("the command and its child have ended", lambda: not any(p and p.alive() for p in processes), LONG)


def test_background_child_holding_the_output_is_not_waited_for(tmp_path: Path) -> None:
    pid = tmp_path / "pid"
    outcome = run(("/bin/sh", "-c", f"sleep 1000 & echo $! > {pid}; echo off"), DB3, LONG)
    os.kill(int(pid.read_text()), signal.SIGKILL)
    assert outcome.ok
    assert outcome.text == "off"
    assert outcome.seconds < LONG / 2


def test_only_the_end_of_long_output_is_kept() -> None:
    outcome = run(script("print('x' * 10_000_000); print('the end')"), DB3, LONG)
    assert outcome.ok
    assert len(outcome.output) == MAX_OUTPUT_BYTES
    assert outcome.text == "the end"


def test_silent_success_gets_a_default_text() -> None:
    assert run(("true",), DB3, LONG).text == "the fence command reports that it is off"


@given(st.integers(-64, 255), st.text(), st.sampled_from(["", "it was given up"]))
def test_the_text_is_one_line_and_never_empty(code: int, output: str, problem: str) -> None:
    text = FenceResult(None if problem else code, output, 1.0, problem).text
    assert text
    assert len(text.splitlines()) == 1
    assert len(text) <= TEXT_CHARACTERS + 40
