"""One run of a fence command or a fence agent.

It runs in a session of its own, and is killed with that session's process group at its timeout. One that runs when the
daemon ends goes on: to stop a power switch half-way helps nobody.
"""

import os
import select
import signal
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from typing import Final

from libo2cb.fence import call_lock
from libo2cb.fence.proof import Proof
from libo2cb.programs import with_system_path
from protocol.frozen import frozen

MAX_OUTPUT_BYTES: Final = 4096
"""Bytes kept from the end of the output."""
TEXT_CHARACTERS: Final = 200
"""Characters of the output that status shows."""
KILL_SECONDS: Final = 5.0
"""How long to wait for a killed command to exit."""

# Until the exec of a new process nothing of the daemon runs, not even its loop: were the command on a file server that
# has just died, all would wait for it. So that exec is the shell's.
_EXEC: Final = ("/bin/sh", "-c", 'exec "$@"', "sh")
_EXEC_KILLABLE: Final = ("/bin/sh", "-c", 'echo 0 2>/dev/null >/proc/self/oom_score_adj; exec "$@"', "sh")


@frozen
class FenceResult:
    """The result of a fence command.

    Attributes:
        code: its exit code; negative: minus the signal that ended it; None when it was given up, or never ran.
        output: the end of what it printed.
        seconds: how long it took.
        problem: why it was given up, or never ran; else empty.
        private: only root may see the output.
        proof: what was proved, where that is more than the exit code says.
        started: false if no process could be made for it.
    """

    code: int | None
    output: str
    seconds: float
    problem: str = ""
    private: bool = False
    proof: Proof | None = None
    started: bool = True

    @property
    def ok(self) -> bool:
        """Whether the command exited with 0."""
        return self.code == 0

    @property
    def proved(self) -> Proof:
        """What the coordinator is told."""
        return self.proof or (Proof.OFF if self.ok else Proof.NOTHING)

    @property
    def summary(self) -> str:
        """One line for status, which every user can read."""
        if not (self.private and self.output.strip()):
            return self.text
        public = replace(self, output="").text
        return public if self.ok else f"{public}; its output is in the daemon's log"

    @property
    def text(self) -> str:
        """One line, with the end of the output."""
        lines = [" ".join(line.split()) for line in self.output.splitlines()]
        message = next((line for line in reversed(lines) if line), "")[:TEXT_CHARACTERS]
        if self.problem:
            return f"{self.problem}: {message}" if message else self.problem
        if self.ok:
            return message or "the fence command reports that it is off"
        how = f"exit code {self.code}" if self.code is None or self.code > 0 else f"killed by signal {-self.code}"
        return f"{message} ({how})" if message else how


def execute(
    title: str,
    command: Sequence[str],
    timeout: float,
    *,
    environment: Mapping[str, str] | None = None,
    given: bytes = b"",
    kept: int = MAX_OUTPUT_BYTES,
    killable: bool = False,
    if_unkillable: Callable[[subprocess.Popen[bytes]], None] | None = None,
) -> FenceResult:
    """Run a program to its end. Blocks for as long as it takes: for a thread.

    Args:
        title: what messages call it.
        command: program and arguments.
        timeout: seconds.
        environment: in place of ours.
        given: its input. It lies in memory, where a program that does not read it holds nobody up.
        kept: bytes of its output, from the end.
        killable: it does not inherit our protection from the OOM killer. An administrator's script that leaks memory
            would otherwise cost every other program on the node.
        if_unkillable: is called with the process if that is still running after its time-out and SIGKILL.
    """
    begun = time.monotonic()
    with ExitStack() as ours, ExitStack() as theirs:
        try:
            reading, writing = os.pipe()
            ours.callback(os.close, reading)
            theirs.callback(os.close, writing)
            stdin = subprocess.DEVNULL
            if given:
                stdin = os.memfd_create("options")
                theirs.callback(os.close, stdin)
                os.pwrite(stdin, given, 0)
            process = subprocess.Popen(  # noqa: S603 (the operator's own command)
                (*(_EXEC_KILLABLE if killable else _EXEC), *command),
                stdin=stdin,
                stdout=writing,
                stderr=writing,
                env=with_system_path(environment),
                start_new_session=True,
                pass_fds=call_lock.INHERITED.get(),
            )
        except (OSError, ValueError) as error:
            return FenceResult(None, "", time.monotonic() - begun, f"{title} cannot be run: {error}", started=False)
        theirs.close()
        output, ended = _collect_output(process, reading, begun + timeout, kept)
        problem = "" if ended else _give_up(process, timeout, title)
        code = process.wait() if ended else None
        if if_unkillable and process.returncode is None:
            if_unkillable(process)
    return FenceResult(code, output.decode("utf-8", "backslashreplace"), time.monotonic() - begun, problem)


def _collect_output(process: subprocess.Popen[bytes], reading: int, deadline: float, kept: int) -> tuple[bytes, bool]:
    """The end of the output, and whether the command has ended in time.

    The end of the output is not waited for: a child that the command left behind may hold the pipe for ever.
    """
    output = b""
    os.set_blocking(reading, False)
    ending = os.pidfd_open(process.pid)
    try:
        poll = select.poll()
        for each in (reading, ending):
            poll.register(each, select.POLLIN)
        ended = False
        while not ended and (left := deadline - time.monotonic()) > 0:
            ready = {fd for fd, _ in poll.poll(left * 1000)}
            ended = ending in ready
            if reading in ready:
                more = _read(reading)
                output = (output + more)[-kept:]
                if not more:
                    poll.unregister(reading)
        while ended and (more := _read(reading)):
            output = (output + more)[-kept:]
            if time.monotonic() > deadline:
                break
        return output, ended
    finally:
        os.close(ending)


def _read(reading: int) -> bytes:
    try:
        return os.read(reading, 65536)
    except BlockingIOError:
        return b""


def _give_up(process: subprocess.Popen[bytes], timeout: float, title: str) -> str:
    message = f"{title} did not finish within {timeout:g} s"
    try:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait(KILL_SECONDS)
    except ProcessLookupError:
        process.wait()
    except subprocess.TimeoutExpired:
        return f"{message}, and was still running {KILL_SECONDS:g} s after SIGKILL"
    return message
