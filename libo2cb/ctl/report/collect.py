"""Runs the commands of a bug report side by side, under one deadline.

Everything that touches a disk or the kernel's lock state runs in a child process. With a frozen volume it may sleep
uninterruptibly: a thread in that state would keep this process from ever exiting, but a child can be left behind.
"""

import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from typing import IO, Final

from libo2cb.programs import with_system_path

MAX_OUTPUT_BYTES: Final = 32 << 20
"""The output limit for one command. The end is kept, because that is the newest part of a log."""
_KILL_SECONDS: Final = 0.2


@dataclass(frozen=True)
class Output:
    """What a command printed on stdout and stderr, and how it ended, in words."""

    text: str
    outcome: str


def run_all(commands: Mapping[str, str], seconds: float) -> dict[str, Output]:
    """Run these shell commands. One that misses the deadline is killed, and what it has printed so far is kept."""
    deadline = time.monotonic() + seconds
    with ExitStack() as stack:
        running = {}
        for name, command in commands.items():
            file = stack.enter_context(tempfile.TemporaryFile())
            # The working directory may be on the frozen volume.
            process = subprocess.Popen(  # noqa: S602 (our own commands, with quoted arguments)
                command,
                shell=True,
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
                cwd="/",
                start_new_session=True,
                env=with_system_path(),
            )
            stack.callback(_kill, process)
            running[name] = process, file
        return {name: _wait(process, file, deadline) for name, (process, file) in running.items()}


def _wait(process: subprocess.Popen[bytes], file: IO[bytes], deadline: float) -> Output:
    try:
        outcome, complete = f"exit code {process.wait(max(deadline - time.monotonic(), 0))}", True
    except subprocess.TimeoutExpired:
        outcome, complete = "timed out", False
    size = os.fstat(file.fileno()).st_size
    data = os.pread(file.fileno(), MAX_OUTPUT_BYTES, max(size - MAX_OUTPUT_BYTES, 0))
    # Only whole lines are kept: a secret that is cut in two would not be recognised.
    if size > MAX_OUTPUT_BYTES:
        data, outcome = data.partition(b"\n")[2], f"{outcome}; only the last {MAX_OUTPUT_BYTES >> 20} MiB are kept"
    if not complete:
        data = data[: data.rfind(b"\n") + 1]
    return Output(data.decode("utf-8", "surrogateescape"), outcome)


def _kill(process: subprocess.Popen[bytes]) -> None:
    if process.poll() is None:
        with suppress(ProcessLookupError, subprocess.TimeoutExpired):
            os.killpg(process.pid, signal.SIGKILL)
            process.wait(_KILL_SECONDS)
