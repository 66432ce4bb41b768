"""Finds system tools, and runs one to its end or in the background.

Fence agents and other commands from the configuration go through `libo2cb.fence.runner` instead, which limits their
output and kills their whole process group.
"""

import errno
import fcntl
import os
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

SYSTEM_DIRECTORIES: Final = ("/usr/local/sbin", "/usr/sbin", "/usr/bin", "/sbin", "/bin")
"""Searched after PATH, from which cron, a plain `su` and some settings of sudo leave the sbin directories out."""


class NotInstalled(FileNotFoundError):
    """A program was not found. `filename` is its name."""


def with_system_path(environment: Mapping[str, str] | None = None) -> dict[str, str]:
    """An environment, by default ours, in which a program and its children find the system's tools."""
    found = dict(os.environ if environment is None else environment)
    found["PATH"] = ":".join(dict.fromkeys(filter(None, (*found.get("PATH", "").split(":"), *SYSTEM_DIRECTORIES))))
    return found


def find_program(name: str) -> str | None:
    """The path of a system tool; None if it is not installed."""
    return shutil.which(name, path=with_system_path()["PATH"])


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
            env=with_system_path(),
            pass_fds=descriptors,
            start_new_session=detached,
            restore_signals=not detached,
        )
    except subprocess.TimeoutExpired as error:
        raise TimeoutError(str(error)) from None
    except FileNotFoundError:
        raise NotInstalled(errno.ENOENT, f"{command[0]} is not installed", command[0]) from None
    return Finished(done.returncode, os.fsdecode(done.stdout), os.fsdecode(done.stderr))


def start_alone(command: Sequence[str], output: Path) -> subprocess.Popen[bytes] | None:
    """Start a program that may hang for good, unless an earlier one still has the same output file. Blocks.

    The child keeps a lock on that file, so such programs do not pile up, even across restarts of the caller.

    Returns:
        The child, for which the caller has to wait; None if an earlier one is still running.

    Raises:
        OSError: the file cannot be opened, or the program cannot be started.
    """
    with os.fdopen(os.open(output, os.O_WRONLY | os.O_CREAT, 0o600), "wb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return None
        return subprocess.Popen(  # noqa: S603 (no shell)
            # The end of a shutdown waits minutes for a process that it cannot kill, unless its name begins with "@".
            (f"@{command[0]}", *command[1:]),
            executable=command[0],
            stdin=subprocess.DEVNULL,
            stdout=file,
            stderr=subprocess.DEVNULL,
            cwd="/",
            env=with_system_path(),
        )
