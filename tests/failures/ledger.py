"""The results of all series so far: a line of JSON for each, in a file that is committed and only ever appended to."""

import json
import re
import subprocess
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final, Literal, NamedTuple

from tests.failures.plan import METHODS
from tests.real.vm.lab.machine import PROJECT, SOURCE
from tests.real.vm.lab.uml import FASTEST

Outcome = Literal["passed", "failed", "spoiled"]

LEDGER: Final = Path(__file__).with_name("results.jsonl")
PAGE: Final = SOURCE / "docs/performance.md"
README: Final = SOURCE / "README.md"
_TABLE: Final = re.compile(r"(?s)(<!-- make failures -->\n).*?(<!-- end -->)")
_NO_ROUNDS: Final = ("start", "cold start", "fsck")


class RoundRecord(NamedTuple):
    """A round, or the start or end of a series."""

    name: str
    deaths: int
    outcome: Outcome
    findings: list[str]


@dataclass(frozen=True, slots=True)
class SeriesRecord:
    """A series. `files` and `increments` count what was fsynced; see plan.py for the other fields."""

    seed: int
    date: str
    commit: str
    suite: str
    kernel: str
    nodes: int
    method: str
    filesystems: list[str]
    lvm: bool
    files: int
    increments: int
    lost_files: int
    lost_increments: int
    rounds: list[RoundRecord]

    @property
    def deaths(self) -> int:
        """Those of spoiled rounds do not count."""
        return sum(each.deaths for each in self.rounds if each.outcome != "spoiled")

    def count(self, outcome: Outcome) -> int:
        """How many rounds had this outcome. The start and the end of a series count only if they did not pass."""
        return sum(it.outcome == outcome and (outcome != "passed" or it.name not in _NO_ROUNDS) for it in self.rounds)


def commit() -> str:
    """The last commit that changed the product; with a plus sign if it has been edited since."""

    def git(*words: str) -> str:
        command = ("git", "-C", SOURCE, *words, "--", *PROJECT)
        return subprocess.run(command, check=False, capture_output=True, text=True).stdout.strip()

    return (git("log", "-1", "--format=%h") or "unknown") + "+" * bool(git("status", "--porcelain"))


def append(ledger: Path, record: SeriesRecord) -> None:
    """In one write, because several series may end at once."""
    with ledger.open("ab", buffering=0) as file:
        file.write(json.dumps(asdict(record), separators=(",", ":")).encode() + b"\n")


def read(ledger: Path) -> list[SeriesRecord]:
    """A line that a merge has doubled counts once."""
    lines = dict.fromkeys(ledger.read_text().splitlines()) if ledger.exists() else {}
    records = [json.loads(line) for line in lines]
    return [SeriesRecord(**it | {"rounds": [RoundRecord(*each) for each in it["rounds"]]}) for it in records]


def deaths(records: Iterable[SeriesRecord]) -> int:
    """Of all these series."""
    return sum(record.deaths for record in records)


def table(records: Sequence[SeriesRecord]) -> str:
    """The totals, in Markdown."""

    def row(title: str, some: Sequence[SeriesRecord]) -> str:
        numbers = (deaths(some), *(sum(it.count(kind) for it in some) for kind in ("passed", "failed", "spoiled")))
        files = f"{sum(it.lost_files for it in some):,} of {sum(it.files for it in some):,}"
        increments = f"{sum(it.lost_increments for it in some):,} of {sum(it.increments for it in some):,}"
        return f"| {title} | {' | '.join(f'{it:,}' for it in numbers)} | {files} | {increments} |"

    parts = {
        **{title: [it for it in records if it.method == method] for method, title in METHODS.items()},
        "**All**": records,
        "With GFS2": [it for it in records if "gfs2" in it.filesystems],
        "On shared LVM": [it for it in records if it.lvm],
        "On eight nodes": [it for it in records if it.nodes == 8],
        "On a stable Debian's kernel": [it for it in records if it.suite != FASTEST],
    }
    if records:
        last = records[-1].commit
        parts[f"At the latest commit, {last}"] = [it for it in records if it.commit == last]
    head = "| Series | Node deaths | Rounds passed | Failed | Spoiled | Fsynced files lost | Increments lost |"
    return "\n".join((head, "|---" * 7 + "|", *(row(*part) for part in parts.items()))) + "\n"


def publish(records: Sequence[SeriesRecord], page: Path = PAGE, readme: Path = README) -> None:
    """Replace the table in the manual, and the total in the README."""
    readme.write_text(re.sub(r"[\d,]+(?= node deaths)", f"{deaths(records):,}", readme.read_text()))
    text, found = _TABLE.subn(lambda it: f"{it[1]}{table(records)}{it[2]}", page.read_text())
    assert found == 1, f"{page} has no place for the table"
    page.write_text(text)
