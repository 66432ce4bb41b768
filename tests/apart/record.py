"""The last run of each file's tests outside CI, in a table that is committed."""

import csv
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final, NamedTuple

RECORD: Final = Path(__file__).with_name("record.tsv")


class LastRun(NamedTuple):
    """A row of the table.

    Attributes:
        began: in UTC, as ISO 8601; empty if the file has never run.
        outcome: "passed", "failed", or "skipped" if some of its tests could not run.
        last_passed: the commit at which all of them last passed; with a plus sign if it had been edited.
        source: the hash of the product and the tests in this run (source.py).
    """

    file: str
    began: str = ""
    seconds: str = ""
    outcome: str = "unrun"
    last_passed: str = "never"
    source: str = "unknown"


def read(path: Path) -> dict[str, LastRun]:
    """The rows, by file."""
    lines = path.read_text().splitlines() if path.exists() else []
    return {row["file"]: LastRun(**row) for row in csv.DictReader(lines, delimiter="\t")}


def update(path: Path, run: LastRun) -> None:
    """Replace one row."""
    rows = sorted((read(path) | {run.file: run}).values())
    path.write_text("".join("\t".join(row) + "\n" for row in (LastRun._fields, *rows)))


def longest_unrun_first(files: Iterable[str], record: Mapping[str, LastRun]) -> list[LastRun]:
    """A failure counts as a run, so that a broken file does not keep the others from their turn."""
    return sorted((record.get(file, LastRun(file)) for file in files), key=lambda run: (run.began, run.file))
