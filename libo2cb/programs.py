"""Runs a system tool to its end, and collects its output.

Fence agents and other commands from the configuration go through `libo2cb.fence.runner` instead, which limits their
output and kills their whole process group.
"""

import os
import subprocess
from collections.abc import Sequence
from typing import NamedTuple


class Finished(NamedTuple):
    """The exit code and output of a program."""

    code: int
    stdout: str
    stderr: str


def run_program(
    command: Sequence[str], timeout: float | None = None, *, detached: bool = False, descriptors: Sequence[int] = ()
) -> Finished:
    """Run a program without a shell and without input. Blocks.

    Args:
        timeout: seconds until it is killed.
        detached: let it finish even if the caller exits: it gets neither the caller's signals nor SIGPIPE.
        descriptors: those that it inherits.

    Raises:
        OSError: it cannot be started, or was killed at its time-out (TimeoutError).
    """
    try:
        done = subprocess.run(  # noqa: S603 (no shell)
            command,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=timeout,
            check=False,
            pass_fds=descriptors,
            start_new_session=detached,
            restore_signals=not detached,
        )
    except subprocess.TimeoutExpired as error:
        raise TimeoutError(str(error)) from None
    return Finished(done.returncode, os.fsdecode(done.stdout), os.fsdecode(done.stderr))
