"""Identifies the source in the working directory, so that a pass counts until the product or the tests change."""

import hashlib
import subprocess
from pathlib import Path
from typing import Final

_WITHOUT_EFFECT: Final = (":!*.md", ":!docs", ":!build", ":!.ci", ":!*record.tsv", ":!*results.jsonl")


def _git(*words: str) -> str:
    return subprocess.run(("git", *words), check=True, stdout=subprocess.PIPE, text=True).stdout


def commit() -> str:
    """The commit, with a plus sign if the product or the tests have been edited since."""
    edited = _git("status", "--porcelain", "--untracked-files=no", "--", *_WITHOUT_EFFECT)
    return _git("rev-parse", "--short", "HEAD").strip() + "+" * bool(edited)


def digest() -> str:
    """A hash of the names and contents of the product and the tests, whether they are committed or not."""
    names = _git("ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", *_WITHOUT_EFFECT).split("\0")
    whole = hashlib.sha256()
    for path in filter(Path.is_file, map(Path, sorted(set(names)))):
        whole.update(bytes(path) + b"\0" + hashlib.sha256(path.read_bytes()).digest())
    return whole.hexdigest()[:12]
