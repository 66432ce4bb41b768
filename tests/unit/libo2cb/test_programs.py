"""Running a system tool to its end."""

import os
import sys

import pytest

from libo2cb.programs import run_program


def test_returns_the_exit_code_and_both_outputs():
    assert run_program(("sh", "-c", r"cat; echo out; printf '\377' >&2; exit 3")) == (3, "out\n", os.fsdecode(b"\xff"))


def test_a_time_out_is_an_os_error():
    with pytest.raises(OSError, match="timed out"):
        run_program(("sleep", "600"), 0.01)


@pytest.mark.parametrize("detached", [False, True])
def test_only_a_detached_program_leaves_the_session(detached):
    done = run_program((sys.executable, "-S", "-c", "import os; print(os.getsid(0))"), detached=detached)
    assert (int(done.stdout) != os.getsid(0)) == detached
