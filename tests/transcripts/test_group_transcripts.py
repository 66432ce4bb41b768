"""Transcripts of whole clusters: both real controllers on every node, with the invariants checked at each step."""

from pathlib import Path

import pytest

from tests.cluster.checked import InvariantViolation
from tests.expected import check
from tests.transcripts.cluster_transcripts import HERE, files, regenerate
from tests.transcripts.regeneration import TranscriptError

FILES = files()
RULES = (
    "view",
    "table",
    "stopped",
    "winner",
    "recovered",
    "tag",
    "restart",
    "away",
    "fresh",
    "joinfence",
    "requeue",
    "first",
    "gone",
    "ring",
    "own",
    "expel_statement",
    "expel_answer",
    "doubt",
)
"""The rules that need a transcript. Expel has two causes."""


@pytest.mark.parametrize("path", FILES, ids=[f"{p.parent.name}-{p.stem}" for p in FILES])
def test_transcript_matches_the_output(path: Path) -> None:
    check(path, regenerate(path.read_text()))


def test_all_sixteen_pair_transcripts_exist() -> None:
    reported = {p.stem[:2] for p in FILES if p.parent.name == "pair"}
    assert reported == {f"{n:02}" for n in range(16)}


def test_each_rule_has_a_transcript() -> None:
    assert [r for r in RULES if not (HERE / "groups" / f"rule_{r}.txt").exists()] == []


def test_transcript_that_violates_an_invariant_fails() -> None:
    """An operator acknowledges the fence of a node that keeps writing. No daemon can know that, but the checkers do."""
    transcript = "set fencing manual\nrunning 3 F n1 n2 n3\ncut n1 n2 | n3\nacknowledge n1 n3\n----\n"
    with pytest.raises(InvariantViolation, match="invariant 11"):
        regenerate(transcript)


@pytest.mark.parametrize(
    ("transcript", "why"),
    [
        ("running 2\nsing\n----\n", "unknown: sing"),
        ("running 2\nfail x\n----\n", "no node: x"),
        ("running 2 F n1\numount n1 F\n", "before its last ----"),
        ("running 2\nhold n1 ocfs2.channel\n----\n", "still held"),
        ("running 2\nstep n1 ocfs2.channel\n----\n", "nothing to do"),
        ("running 2\nfenced n1\n----\n", "nobody fences n1"),
        ("mount n1 F\n----\n", "no cluster yet"),
    ],
)
def test_invalid_line_is_named(transcript: str, why: str) -> None:
    with pytest.raises(TranscriptError, match=why):
        regenerate(transcript)
