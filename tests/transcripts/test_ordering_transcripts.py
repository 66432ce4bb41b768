"""Transcripts about node locks and the queue that need a scripted ocfs2_controld. The others are in pair/."""

from pathlib import Path

import pytest

from tests.expected import check
from tests.transcripts.ordering_node import TRANSCRIPTS, regenerate

FILES = sorted(TRANSCRIPTS.glob("*.txt"))


@pytest.mark.parametrize("path", FILES, ids=[p.stem for p in FILES])
def test_transcript_matches_the_output(path: Path) -> None:
    check(path, regenerate(path.read_text()))
