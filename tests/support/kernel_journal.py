"""Reads the whole journal of a sandbox's kernel."""

import json
from pathlib import Path

from libo2cb.sandbox.kernel.journal import Entry


def read_journal(path: Path) -> list[Entry]:
    """Return all complete lines of a journal, including undone ones; empty if the file is missing."""
    try:
        text = path.read_bytes()
    except FileNotFoundError:
        return []
    return [json.loads(line) for line in text[: text.rfind(b"\n") + 1].splitlines()]
