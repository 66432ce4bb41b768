"""Parses a command line. Unlike argparse alone, it reports in one line that --help or --version cannot be written."""

import argparse
import os
import sys
from collections.abc import Iterable, Sequence
from contextlib import redirect_stdout
from io import StringIO
from typing import Any


class SubcommandParser(argparse.ArgumentParser):
    """A parser whose subcommands show their own usage after a mistyped flag."""

    def parse_known_args(self, args: Iterable[str] | None = None, namespace: Any = None) -> tuple[Any, list[str]]:
        """Refuse unknown arguments at once. argparse leaves them to the top parser, which shows the general usage."""
        options, unknown = super().parse_known_args(args, namespace)
        if unknown:
            self.error(f"unrecognized arguments: {' '.join(unknown)}")
        return options, []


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
