"""The published results of the present release: tables in the manual, and a sentence in the README."""

import re
import textwrap
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from statistics import median
from typing import Final

from libo2cb.daemon.cli import VERSION
from libo2cb.human import counted, listed
from tests.failures import coverage
from tests.failures.ledger import RoundRecord, SeriesRecord
from tests.failures.plan import METHODS, SITE
from tests.failures.rounds import ROUNDS, Family
from tests.failures.volumes import OCFS2_LEAK
from tests.real.vm.lab.machine import SOURCE

PAGE: Final = SOURCE / "docs/internals/failures.md"
README: Final = SOURCE / "README.md"
MARGIN: Final = 10
"""Seconds by which a pause may exceed the configured times without an explanation."""
UNEXPLAINED: Final = "**Not explained yet.**"
FAILED: Final = "The round failed."
SLOW_AGENT: Final = "The fence agent itself took that much longer."
SLOW_FILE: Final = "The volume ran again in time, and the writer's next file waited behind the large writers."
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
    rows = []
    for family in Family:
        members = [played for played in rounds if played.name in ROUNDS and ROUNDS[played.name].family is family]
        rows.append(_outcomes(family.value, members))
    rows.append(_outcomes(_AROUND, [played for played in rounds if not played.is_round]))
    yield from (row for row in rows if any(row[1:]))
    yield _outcomes("**All**", rounds)


def _span(values: Iterable[float]) -> str:
    ordered = sorted(values)
    return " to ".join(dict.fromkeys(f"{it:g}" for it in (ordered[0], ordered[-1]))) + " s"


def _pauses(records: Sequence[SeriesRecord]) -> Iterator[Row]:
    """Only of rounds in which a writer waited for a dead node: the others say nothing of the fence."""
    for method, title in METHODS.items():
        some = [record for record in records if record.method == method]
        if pauses := [it.pause for record in some for it in record.played if it.pause and it.deaths]:
            configured = _span(it.detection for it in some), _span(it.fence for it in some)
            stops = [it.stopped for record in some for it in record.played if it.stopped and it.deaths]
            yield title, len(pauses), *configured, *_median_and_longest(stops), *_median_and_longest(pauses)


def _median_and_longest(seconds: Sequence[float]) -> tuple[str, str]:
    return (f"{median(seconds):.0f} s", f"{max(seconds):.0f} s") if seconds else ("", "")


def _why_prolonged(record: SeriesRecord, played: RoundRecord) -> str:
    if played.outcome == "failed":
        return FAILED
    if played.name in ROUNDS and ROUNDS[played.name].prolonged:
        return ROUNDS[played.name].prolonged
    # sbd's msgwait passes within the call.
    configured = 0 if record.method.startswith("sbd") else record.fence
    if played.pause - record.detection - configured - played.agent <= MARGIN:
        return SLOW_AGENT
    if record.method == SITE and played.stopped is not None and played.stopped - record.fence <= MARGIN:
        return SLOW_FILE
    return FROM_THE_LOGS.get((record.seed, played.name), UNEXPLAINED)


def _long_pauses(records: Sequence[SeriesRecord]) -> Iterator[Row]:
    excesses = defaultdict(list)
    for record in records:
        for each in record.played:
            if (excess := (each.pause or 0) - record.detection - record.fence) > MARGIN:
                excesses[each.name, _why_prolonged(record, each)].append((excess, record.seed))
    for (name, why), found in sorted(excesses.items()):
        yield f"`{name}`", len(found), "{:.0f} s (seed {})".format(*max(found)), why


def _writes(records: Sequence[SeriesRecord]) -> str:
    """What has become of the writes that were acknowledged."""
    counts = {
        "flushed writes to disk images": [(it.lost_image_writes, it.image_writes) for it in records],
        "fsynced files": [(it.lost_files, it.files) for it in records],
        "database commits": [(it.lost_commits, it.commits) for it in records],
        "updates of a shared counter": [(it.lost_increments, it.increments) for it in records],
    }
    totals = [(*map(sum, zip(*pairs, strict=True)), what) for what, pairs in counts.items()]
    totals = [(lost, made, what) for lost, made, what in totals if made]
    if any(lost for lost, _, _ in totals):
        parts = [f"{lost:,} of {made:,} {what}" for lost, made, what in totals]
        return f"**acknowledged writes were lost:** {listed(parts)}"
    return f"no acknowledged write was lost: {listed([f'{made:,} {what}' for _, made, what in totals])}"


def summary(records: Sequence[SeriesRecord]) -> str:
    """The totals in a few sentences."""
    if not records:
        return f"No round has been recorded for release {VERSION} yet."
    played = [each for it in records for each in it.played]
    failed = [each for it in records for each in it.rounds if each.outcome == "failed"]
    sentences = [f"In {counted(len(played), 'round')} with release {VERSION}, {_writes(records)}."]
    if wrong := sum(it.is_round for it in failed):
        sentences.append(f"The cluster handled {counted(wrong, 'round')} wrongly.")
    provoked = sum(it.held and it.name in ROUNDS and ROUNDS[it.name].holds_gfs2 for it in played)
    if provoked:
        cause = "a second failure was aimed at GFS2's lock recovery"
        effect = "the volume was kept stopped as intended, until its nodes were reset"
        sentences.append(f"In {counted(provoked, 'round')} {cause}, and {effect}.")
    if held := sum(it.held for it in played) - provoked:
        sentences.append(f"In {counted(held, 'round')} with GFS2, an operator had to reset the nodes.")
    elif not wrong and not provoked:
        sentences.append("No round needed an operator.")
    checks = [it for it in failed if it.name == "fsck"]
    leaks = sum(it.has_only_leaked or it.found_only(OCFS2_LEAK) for it in checks)
    for what, count in (
        ("The setup failed", sum(it.name == "start" for it in failed)),
        ("The cold start failed", sum(it.name == "cold start" for it in failed)),
        ("Afterwards fsck found errors", len(checks) - leaks),
        ("The kernel leaked some free space", leaks),
    ):
        if count:
            sentences.append(f"{what} on {count:,} of {counted(len(records), 'cluster')}.")
    return " ".join(sentences)


def _paragraph(records: Sequence[SeriesRecord]) -> str:
    return textwrap.fill(summary(records), 120, break_on_hyphens=False) + "\n"


def _published(records: Sequence[SeriesRecord]) -> str:
    """The results for the manual, without the rows that count nothing."""
    quotas = ((name, quota.played) for name, quota in coverage.quotas(records).items() if quota.played)
    outcomes = ("Failure", "Rounds passed", "Failed", "Spoiled", "Node deaths", "GFS2 kept stopped", "Lost data")
    parts = (
        _paragraph(records),
        _markdown(outcomes, _families(records) if records else ()),
        _markdown(("Rounds", "Played"), quotas),
        _markdown(
            (
                "Method",
                "Rounds",
                "Detection, as set",
                "Wait, as set",
                "Median stop",
                "Longest stop",
                "Median pause",
                "Longest pause",
            ),
            _pauses(records),
        ),
    )
    return "\n".join(filter(None, parts))


def tables(records: Sequence[SeriesRecord]) -> str:
    """All results in Markdown, with the long pauses that whoever runs the rounds has to look into."""
    head = (f"Over {MARGIN} s beyond those times", "Rounds", "By at most", "Why")
    return "\n".join(filter(None, (_published(records), _markdown(head, _long_pauses(records)))))


def publish(records: Sequence[SeriesRecord], page: Path = PAGE, readme: Path = README) -> None:
    """Replace what stands between the marks of both files."""
    for file, new in ((page, _published(records)), (readme, _paragraph(records))):
        text, found = _PLACE.subn(lambda it, new=new: f"{it[1]}\n{new}{it[2]}", file.read_text())
        assert found == 1, f"{file} has no place for the results"
        file.write_text(text)
