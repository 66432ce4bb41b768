"""The --json of the setups: one object that says what was changed."""

import argparse
import json
import sys
from collections.abc import Callable
from contextlib import redirect_stdout

from libo2cb.command import common
from libo2cb.command.common import Failure
from libo2cb.config import ConfigError
from libo2cb.ctl.setup.changes import Change, Command
from libo2cb.errors import O2cbError


def summarized(options: argparse.Namespace, setup: Callable[[list[Change]], int]) -> int:
    """Run a setup, which adds its changes to the list that it is given. With --json, its text goes to stderr."""
    made: list[Change] = []
    if not getattr(options, "json", False):
        return setup(made)

    def show(code: int, error: str | None = None) -> None:
        result = {"schema": 1, "exit": code, "changed": bool(made), "dry_run": options.dry_run, "error": error}
        common.print_result(json.dumps({**result, "changes": list(map(_as_object, made))}))

    try:
        with redirect_stdout(sys.stderr):
            code = setup(made)
    except (Failure, ConfigError, O2cbError, OSError) as error:
        show(1, str(error))
        raise
    show(code)
    return code


def _as_object(change: Change) -> dict[str, object]:
    if isinstance(change, Command):
        return {"file": None, "command": change.words}
    return {"file": str(change.path), "command": None}
