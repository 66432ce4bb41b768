"""Files in the run directory that the daemon's fences need even when /run is full."""

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.files import replace_file

_unsaved: Final[dict[Path, str]] = {}
"""What could not be written. Only this process knows it."""


def load(file: Path) -> str:
    """The text that was stored last; empty if there is none."""
    with suppress(OSError):
        return _unsaved.get(file) or file.read_text(errors="replace")
    return ""


def store(file: Path, text: str) -> None:
    """Replace the text, or remove the file if that is empty. Several processes may do so, but one thread of each."""
    try:
        if text:
            replace_file(file, text, draft=Path(f"{file}.{os.getpid()}"))
        else:
            file.unlink(missing_ok=True)
    except OSError:
        _unsaved[file] = text
    else:
        _unsaved.pop(file, None)
