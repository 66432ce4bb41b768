"""Parses a command line. Unlike argparse alone, it reports in one line that --help or --version cannot be written."""

import argparse
import os
import sys
from collections.abc import Sequence
from contextlib import redirect_stdout
from io import StringIO


def parse_arguments(parser: argparse.ArgumentParser, arguments: Sequence[str] | None) -> argparse.Namespace:
    """Like `parser.parse_args`.

    Raises:
        SystemExit: after --help, --version or a usage error; with code 1 if stdout cannot be written.
    """
    try:
        with redirect_stdout(StringIO()) as printed:
            return parser.parse_args(arguments)
    except SystemExit:
        try:
            print(printed.getvalue(), end="", flush=True)  # noqa: T201 (the commands' own output is not loaded yet)
        except OSError as error:
            os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # or the flush at exit fails again
            if not isinstance(error, BrokenPipeError):
                sys.stderr.write(f"{parser.prog}: cannot write to stdout: {error.strerror}\n")
            raise SystemExit(1) from None
        raise
