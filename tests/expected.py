"""Golden files: a test's output must equal a stored file, byte for byte.

To regenerate them run UPDATE_EXPECTED=1 pytest FILE, and review the diff.
"""

import os
from difflib import unified_diff
from pathlib import Path


def check(file: Path, text: str) -> None:
    """Compare a text with what its file expects.

    Raises:
        AssertionError: they differ, or there is no such file; the message is the difference.
    """
    if os.environ.get("UPDATE_EXPECTED"):
        file.parent.mkdir(exist_ok=True)
        file.write_text(text, "utf-8")
    expected = file.read_text("utf-8") if file.exists() else ""
    if text != expected:
        names = (f"{file.parent.name}/{file.name}", "what has passed")
        difference = unified_diff(expected.split("\n"), text.split("\n"), *names, lineterm="")
        raise AssertionError("\n".join(["to regenerate it: UPDATE_EXPECTED=1 pytest FILE", *difference]))
