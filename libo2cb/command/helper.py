"""The frame around a command: standard streams, --help, exit codes, and errors as messages on stderr."""

import argparse
import os
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

from libo2cb.client.report import Unanswered
from libo2cb.command import common
from libo2cb.config.problems import ConfigError
from libo2cb.errors import O2cbError
from libo2cb.imports import without_pydantic_plugins
from libo2cb.interpreter import why_unsuitable
from libo2cb.kernel.verbose import trace_everything
from protocol.framing import BadMessage

EXIT_USAGE: Final = 1
EXIT_FAILED: Final = 32
"""The exit code of a mount(8) helper that has failed."""
VERBOSE: Final = "       -v: trace messages to the daemons and calls to the kernel on stderr\n"
"""The last line of each usage text."""


class Interrupted(Exception):
    """A signal has asked the command to stop."""


def launched_as(verb: str) -> str:
    """The name of the mount or umount helper. A package calls it ocfs2_mount, since ocfs2-tools has mount.ocfs2."""
    packaged = f"ocfs2_{verb}"
    return packaged if sys.argv and sys.argv[0].rpartition("/")[2] == packaged else f"{verb}.ocfs2"


def main(
    command: str,
    usage: str,
    parse: Callable[[Sequence[str]], argparse.Namespace],
    run: Callable[[argparse.Namespace], int],
    argv: Sequence[str] | None,
    *,
    failed: int = EXIT_FAILED,
    interrupted: tuple[str, int],
) -> int:
    """Run a command and return its exit code.

    Args:
        command: its name, the prefix of each message.
        usage: the text of --help, ending with a newline.
        parse: parses the arguments, or raises UsageError. The result must have `verbose`.
        run: does the work and returns the exit code.
        argv: the arguments; by default those of the process.
        failed: the exit code of an error that has none of its own.
        interrupted: the message and the exit code after a signal.
    """
    arguments = sys.argv[1:] if argv is None else list(argv)

    def action() -> int:
        if arguments in (["-h"], ["--help"]):
            common.print_result(usage.rstrip("\n"))
            return 0
        return traced(run, parse(arguments))

    return guarded(command, usage, action, failed=failed, interrupted=interrupted)


def traced(run: Callable[[argparse.Namespace], int], options: argparse.Namespace) -> int:
    """Call `run`; with -v, the library traces what it does on stderr."""
    with trace_everything(sys.stderr if options.verbose else None):
        return run(options)


def guarded(command: str, usage: str, action: Callable[[], int], *, failed: int, interrupted: tuple[str, int]) -> int:
    """Call `action`, and turn every expected error into a message and an exit code. The arguments are as for `main`."""
    _open_streams()
    without_pydantic_plugins()
    if why := why_unsuitable():
        common.print_stderr(command, why)
        return failed
    try:
        return action()
    except common.UsageError as error:
        common.print_stderr(command, str(error))
        with suppress(OSError, ValueError):
            sys.stderr.write(usage)
        return EXIT_USAGE
    except (Interrupted, KeyboardInterrupt):
        message, code = interrupted
        common.print_stderr(command, message)
        return code
    except BrokenPipeError:  # `ocfs2_ctl status | head`: the reader has seen enough
        return failed
    except common.Failure as error:
        common.print_error(command, error)
        return failed if error.code is None else error.code
    except (ConfigError, O2cbError, Unanswered, BadMessage) as error:
        common.print_error(command, error)
        return failed
    except OSError as error:
        from libo2cb.command.system_errors import explain  # noqa: PLC0415 (a mount does not wait for its imports)

        common.print_stderr(command, explain(error))
        return failed
    finally:
        _flush_stdout()


def _open_streams() -> None:
    """Open /dev/null for each standard stream that is closed, as all are when the kernel runs a helper.

    Otherwise a volume could be opened as descriptor 2, and the next error message would be written to the volume.
    """
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, name) is None:
            setattr(sys, name, open(os.devnull, mode, encoding="utf-8"))  # noqa: PTH123, SIM115 (open until exit)


def _flush_stdout() -> None:
    """Discard output that cannot be written, so that the interpreter does not fail on it again at exit."""
    try:
        sys.stdout.flush()
    except (OSError, ValueError):
        with suppress(OSError, ValueError):
            os.dup2(os.open(os.devnull, os.O_WRONLY | os.O_CLOEXEC), sys.stdout.fileno())
