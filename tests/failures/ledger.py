"""The results of all series so far: a line of JSON for each, in a committed file from which none is removed."""

import json
import subprocess
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final, Literal, NamedTuple

from libo2cb.daemon.cli import VERSION
from tests.failures.volumes import GFS2_LEAK
from tests.real.vm.lab.machine import PROJECT, SOURCE

Outcome = Literal["passed", "failed", "spoiled"]

LEDGER: Final = Path(__file__).with_name("results.jsonl")
_NO_ROUNDS: Final = ("start", "cold start", "fsck")


class RoundRecord(NamedTuple):
    """A round, or the start or end of a series.

    Attributes:
        pause: the longest of a writer on a node that outlived the round, in seconds; None if there was no such node.
        victim_ran: a node died whose power the round had not cut.
        held: a GFS2 volume was kept stopped, and the lab has reset its nodes as status asked.
        agent: the seconds that the longest fence call of a node that outlived the round took; 0 if none is known.
        stopped: the longest that such a node kept a volume stopped, in seconds. Unlike the pause, that leaves out the
            detection and the writer's next file. None if none was stopped, or the series has not recorded it.
    """

    name: str
    deaths: int
    outcome: Outcome
    findings: list[str]
    pause: float | None = None
    victim_ran: bool = False
    held: bool = False
    agent: float = 0.0
    stopped: float | None = None

    @property
    def is_round(self) -> bool:
        return self.name not in _NO_ROUNDS

    def found_only(self, words: str) -> bool:
        """Whether something was found, and each finding has these words."""
        return bool(self.findings) and all(words in text for text in self.findings)

    @property
    def has_only_leaked(self) -> bool:
        """Whether all that was found is GFS2's known leak of blocks, which is the kernel's fault and loses no data.

        OCFS2's known leak needs a second failure during a recovery, so no gate forgives it.
        """
        return self.found_only(f"(gfs2) {GFS2_LEAK}")

    @property
    def lost_data(self) -> bool:
        kinds = ("files lost", "increments lost", "images damaged", "commits lost")
        return any(text.startswith(kinds) for text in self.findings)


@dataclass(frozen=True, slots=True)
class SeriesRecord:
    """A series. `files` and `increments` count what was fsynced; see plan.py for the fields that are not listed.

    Attributes:
        release: the product's version; empty before 0.3.0, and with `.dev` if fencing changed again before the release.
        fence: the seconds that a fence is configured to wait: sbd's msgwait, and with two nodes the delay.
        image_writes: those that were flushed, and then looked for; 0 before 0.4.0.
        commits: those that the databases acknowledged on the busy site.
    """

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
    release: str = ""
    detection: float = 0.0
    fence: float = 0.0
    panics: bool = False
    barriers: bool = True
    image_writes: int = 0
    lost_image_writes: int = 0
    commits: int = 0
    lost_commits: int = 0

    @property
    def played(self) -> list[RoundRecord]:
        """The rounds that count towards the quotas."""
        return [each for each in self.rounds if each.is_round and each.outcome != "spoiled"]

    @property
    def deaths(self) -> int:
        """Those of spoiled rounds do not count."""
        return sum(each.deaths for each in self.rounds if each.outcome != "spoiled")

    def count(self, outcome: Outcome) -> int:
        """How many rounds had this outcome. The start and the end of a series count only if they did not pass."""
        return sum(it.outcome == outcome and (outcome != "passed" or it.is_round) for it in self.rounds)


def commit() -> str:
    """The last commit that changed the product; with a plus sign if it has been edited since."""

    def git(*words: str) -> str:
        command = ("git", "-C", SOURCE, *words, "--", *PROJECT)
        return subprocess.run(command, check=False, capture_output=True, text=True).stdout.strip()

    return (git("log", "-1", "--format=%h") or "unknown") + ("+" if git("status", "--porcelain") else "")


def append(ledger: Path, record: SeriesRecord) -> None:
    """In one write, because several series may end at once."""
    with ledger.open("ab", buffering=0) as file:
        file.write(json.dumps(asdict(record), separators=(",", ":")).encode() + b"\n")


def read(ledger: Path) -> list[SeriesRecord]:
    """A line that a merge has doubled counts once."""
    lines = dict.fromkeys(ledger.read_text().splitlines()) if ledger.exists() else {}
    records = [json.loads(line) for line in lines]
    return [SeriesRecord(**it | {"rounds": [RoundRecord(*each) for each in it["rounds"]]}) for it in records]


def present(ledger: Path) -> list[SeriesRecord]:
    """The series of the present release."""
    return [record for record in read(ledger) if record.release == VERSION]
