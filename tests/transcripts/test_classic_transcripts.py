"""Transcripts of the classic driver, and random walks through its commands. The invariants are checked in both."""

from pathlib import Path

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from tests.cluster.kernel import Refusal
from tests.expected import check
from tests.transcripts.classic_node import TRANSCRIPTS, ClassicNode, NoOcfs2, regenerated
from tests.transcripts.regeneration import TranscriptError

FILES = sorted(TRANSCRIPTS.glob("*.txt"))
BACK_TOO_LATE = "thread slow; drop n2; thread works; thread works; add n2"
"""n2 is back in the configuration when its rmdir, or a call before it, is queued."""
LINES = [
    *("fail n2", "back n2", "drop n2", "add n2", "add n2 10.0.0.22", "drop n3", "add n3", "add n3 10.0.0.2"),
    *("mounts F", "unmounts F", "mounts G", "unmounts G", "beats F/n2", "beats G/n2", "silent F/n2", "silent G/n2"),
    *("reload n1=10.0.0.11", "debugfs off", "debugfs on", "pin n2", "unpin n2", "wait 1"),
    *(
        "engine down gone",
        "engine up",
        "o2cb killed",
        "o2cb killed in mkdir",
        "o2cb starts",
        "signal SIGTERM",
        "signal SIGUSR1",
    ),
    *("thread slow", "thread works", "thread works", "thread fast"),
    *(BACK_TOO_LATE, "thread slow; drop n2; thread works; add n2"),
]


@pytest.mark.parametrize("path", FILES, ids=[p.stem for p in FILES])
def test_transcript_matches_the_output(path: Path) -> None:
    check(path, regenerated(path.read_text()))


def possible(cluster: ClassicNode, line: str) -> bool:
    match line.split():
        case ["o2cb", "starts"]:
            return cluster.state is None
        case ["o2cb" | "signal", *_]:
            return cluster.state is not None
        case ["engine", "down", _]:
            return cluster.engine_up
        case ["engine", "up"]:
            return not cluster.engine_up
        case ["drop" | "add" | "reload" | "fail" | "back", *_]:
            return cluster.engine_up
        case _:
            return True


def try_each(cluster: ClassicNode, lines: list[str]) -> None:
    for line in [each for step in lines for each in step.split("; ")]:
        if possible(cluster, line):
            try:
                cluster.command(line)
            except (Refusal, TranscriptError):
                continue  # the kernel or the transcript refuses it, so the step is skipped


@settings(max_examples=200, deadline=None)
@given(st.lists(st.sampled_from(LINES), max_size=40))
@example([BACK_TOO_LATE, "thread works", BACK_TOO_LATE])  # the second time its mkdir is overtaken, then its rmdir
def test_random_walk_keeps_the_invariants_and_settles(lines: list[str]) -> None:
    cluster = ClassicNode(lambda _: NoOcfs2())
    cluster.command("running n1 n2")
    try_each(cluster, lines)
    try_each(cluster, ["thread fast", "unmounts F", "unmounts G", "unpin n2", "debugfs on", "engine up", "wait 30"])
    if cluster.state is None:
        cluster.command("o2cb starts")
    cluster._dies_in_mkdir = False
    cluster.command("wait 30")
    assert cluster.state is not None
    assert cluster.state.ready, cluster.state.unready
    taken = [n for n in cluster.configured if [m.address for m in cluster.configured].count(n.address) > 1]
    want = {n.name: n.address for n in cluster.configured if n not in taken}
    assert {n.name: n.address for n in cluster.kernel.nodes if n.name in want} == want
    assert all(n.complete for n in cluster.kernel.nodes)
    assert {n.name for n in cluster.kernel.nodes} <= {n.name for n in cluster.configured}
    assert not cluster.kernel.flocks
    assert not cluster.state.totals.surprises
    if not taken:
        assert not cluster.state.slots
        cluster.at_rest()
