"""The published results of the present release: tables in the manual, and a sentence in the README."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from statistics import median
from typing import Final

from libo2cb.daemon.cli import VERSION
from tests.failures import coverage
from tests.failures.ledger import RoundRecord, SeriesRecord, deaths
from tests.failures.plan import METHODS, SITE
from tests.failures.rounds import ROUNDS, Family
from tests.real.vm.lab.machine import SOURCE

PAGE: Final = SOURCE / "docs/internals/failures.md"
README: Final = SOURCE / "README.md"
MARGIN: Final = 10
"""Seconds by which a pause may exceed the configured times without an explanation."""
UNEXPLAINED: Final = "**Not explained yet.**"
FAILED: Final = "The round failed; its cause is given below."
SLOW_AGENT: Final = "The fence agent itself took that much longer."
FROM_THE_LOGS: Final[dict[tuple[int, str], str]] = {}
"""Explanations of single pauses, by seed and kind of round. They excuse no other series."""
_PLACE: Final = re.compile(r"(?s)(<!-- make failures -->).*?(<!-- end -->)")
_AROUND: Final = "Start of a series, and its fsck"

Row = Sequence[object]


def _markdown(head: Row, rows: Iterable[Row]) -> str:
    lines = [f"| {' | '.join(map(str, row))} |\n" for row in (head, *rows)]
    return "".join((lines[0], "|---" * len(head) + "|\n", *lines[1:])) if lines[1:] else ""


def _outcomes(title: str, rounds: Sequence[RoundRecord]) -> Row:
    return (
        title,
        sum(it.outcome == "passed" and it.is_round for it in rounds),
        *(sum(it.outcome == outcome for it in rounds) for outcome in ("failed", "spoiled")),
        sum(it.deaths for it in rounds if it.outcome != "spoiled"),
        sum(it.held for it in rounds),
        sum(it.lost_data for it in rounds),
    )


def _families(records: Sequence[SeriesRecord]) -> Iterator[Row]:
    rounds = [each for record in records for each in record.rounds]
    for family in Family:
        yield _outcomes(family.value, [it for it in rounds if it.name in ROUNDS and ROUNDS[it.name].family is family])
    yield _outcomes(_AROUND, [it for it in rounds if not it.is_round])
    yield _outcomes("**All**", rounds)


def _span(values: Iterable[float]) -> str:
    ordered = sorted(values)
    return " to ".join(dict.fromkeys(f"{it:g}" for it in (ordered[0], ordered[-1]))) + " s"


def _pauses(records: Sequence[SeriesRecord]) -> Iterator[Row]:
    """Only of rounds in which a node died: the others would make the median say nothing of the fence."""
    for method, title in METHODS.items():
        some = [record for record in records if record.method == method]
        if pauses := [it.pause for record in some for it in record.played if it.pause is not None and it.deaths]:
            configured = _span(it.detection for it in some), _span(it.fence for it in some)
            yield title, len(pauses), *configured, f"{median(pauses):.0f} s", f"{max(pauses):.0f} s"


def _why_prolonged(record: SeriesRecord, played: RoundRecord) -> str:
    if played.outcome == "failed":
        return FAILED
    if played.name in ROUNDS and ROUNDS[played.name].prolonged:
        return ROUNDS[played.name].prolonged
    # sbd's msgwait, and the wait after a plain PREEMPT, pass within the call.
    configured = 0 if record.method.startswith(("sbd", "scsi", "mpath", SITE)) else record.fence
    if played.pause - record.detection - configured - played.agent <= MARGIN:
        return SLOW_AGENT
    return FROM_THE_LOGS.get((record.seed, played.name), UNEXPLAINED)


def _long_pauses(records: Sequence[SeriesRecord]) -> Iterator[Row]:
    excesses = defaultdict(list)
    for record in records:
        for each in record.played:
            if (excess := (each.pause or 0) - record.detection - record.fence) > MARGIN:
                excesses[each.name, _why_prolonged(record, each)].append((excess, record.seed))
    for (name, why), found in sorted(excesses.items()):
        yield f"`{name}`", len(found), "{:.0f} s (seed {})".format(*max(found)), why


def summary(records: Sequence[SeriesRecord]) -> str:
    """The totals in a few sentences."""
    if not records:
        return f"No round has been recorded for release {VERSION} yet."
    rounds = sum(len(it.played) for it in records)
    failed = [each for it in records for each in it.rounds if each.outcome == "failed"]
    files = f"{sum(it.lost_files for it in records):,} of {sum(it.files for it in records):,} fsynced files"
    updates = f"{sum(it.lost_increments for it in records):,} of {sum(it.increments for it in records):,} updates"
    played = (
        f"Release {VERSION} went through {rounds:,} such rounds, which brought down a node {deaths(records):,} times"
    )
    if writes := sum(it.image_writes for it in records):
        files = f"{sum(it.lost_image_writes for it in records):,} of {writes:,} flushed writes to images, {files}"
    if commits := sum(it.commits for it in records):
        files = f"{sum(it.lost_commits for it in records):,} of {commits:,} database commits, {files}"
    text = f"{played}. The cluster handled {sum(it.is_round for it in failed):,} of them wrongly."
    if held := sum(each.held for it in records for each in it.played):
        text += f" In {held:,} it kept a GFS2 volume stopped to protect it, and an operator had to reset its nodes."
    else:
        text += " None needed an operator."
    text += f" It lost {files} and {updates} of a shared counter."
    for name, what in (("start", "The setup failed"), ("fsck", "Afterwards fsck found errors")):
        if count := sum(it.name == name for it in failed):
            text += f" {what} on {count:,} of {len(records):,} clusters."
    return text


def tables(records: Sequence[SeriesRecord]) -> str:
    """All results, in Markdown."""
    outcomes = ("Failure", "Rounds passed", "Failed", "Spoiled", "Node deaths", "GFS2 kept stopped", "Lost data")
    parts = (
        f"{summary(records)}\n",
        _markdown(outcomes, _families(records) if records else ()),
        _markdown(("Rounds", "Played"), ((name, it.played) for name, it in coverage.quotas(records).items())),
        _markdown(("Method", "Rounds", "Detection", "Fence", "Median pause", "Longest pause"), _pauses(records)),
        _markdown((f"Over {MARGIN} s beyond those times", "Rounds", "By at most", "Why"), _long_pauses(records)),
    )
    return "\n".join(filter(None, parts))


def publish(records: Sequence[SeriesRecord], page: Path = PAGE, readme: Path = README) -> None:
    """Replace what stands between the marks of both files."""
    for file, new in ((page, f"\n{tables(records)}"), (readme, summary(records))):
        text, found = _PLACE.subn(lambda it, new=new: f"{it[1]}{new}{it[2]}", file.read_text())
        assert found == 1, f"{file} has no place for the results"
        file.write_text(text)
