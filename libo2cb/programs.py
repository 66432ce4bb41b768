"""Finds system tools, and runs one to its end.

Fence agents and other commands from the configuration go through `libo2cb.fence.runner` instead, which limits their
output and kills their whole process group.
"""

import errno
import os
import shutil
import subprocess
from collections.abc import Mapping, Sequence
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
