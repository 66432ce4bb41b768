"""Shuts a sandbox down if the test that started it is killed."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

_SOURCE: Final = Path(__file__).resolve().parents[1]
_SCRIPT: Final = 'read -r done || { "$@"; rm -rf "$HOME_TO_KEEP"; }'


@contextmanager
def cleaned_up(sandbox: Path, home: Path | None = None) -> Iterator[None]:
    """Run a helper process that sees end of input when this process is killed, and then shuts the sandbox down.

    Args:
        sandbox: the sandbox directory; it need not exist yet.
        home: a directory to remove with it, if that is not the sandbox directory itself.
    """
    down = (sys.executable, "-m", "libo2cb.sandbox.cli", "--home", str(sandbox), "down")
    environ = {**os.environ, "PYTHONPATH": str(_SOURCE), "HOME_TO_KEEP": str(home or sandbox)}
    command = ("/bin/sh", "-c", _SCRIPT, "keeper", *down)
    with subprocess.Popen(command, stdin=subprocess.PIPE, env=environ, start_new_session=True) as keeper:
        try:
            yield
        finally:
            keeper.communicate(b"done\n")
