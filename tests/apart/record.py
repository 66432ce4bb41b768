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
        processor: seconds that all its processes have computed; empty if that is not known.
    """

    file: str
    began: str = ""
    seconds: str = ""
    outcome: str = "unrun"
    last_passed: str = "never"
    processor: str = ""


def parse(text: str) -> dict[str, LastRun]:
    """The rows, by file. A merge keeps the rows of both sides, and then the latest counts."""
    rows = (LastRun(**row) for row in csv.DictReader(text.splitlines(), delimiter="\t", restval=""))
    return {run.file: run for run in sorted(rows) if run != LastRun._fields}


def read(path: Path) -> dict[str, LastRun]:
    """Like `parse`, for a file that need not exist."""
    return parse(path.read_text() if path.exists() else "")


def update(path: Path, run: LastRun) -> None:
    """Replace one row."""
    rows = sorted((read(path) | {run.file: run}).values())
    path.write_text("".join("\t".join(row).rstrip() + "\n" for row in (LastRun._fields, *rows)))


def rows_of(files: Iterable[str], record: Mapping[str, LastRun]) -> list[LastRun]:
    """A row for each of these files, also if it has never run."""
    return [record.get(file, LastRun(file)) for file in files]
