"""The demo as a user starts it, and its output for a history that violates an invariant."""

import errno
import io
import json
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path

import pytest

from tests.demo.__main__ import KEPT, show_verdict
from tests.demo.layout import WIDTH, Printer
from tests.demo.scenarios import RACE

pytestmark = pytest.mark.process

ROOT = Path(__file__).parents[2]
DEADLINE = 300.0
COMMAND = (sys.executable, "-u", "-m", "tests.demo")
DLM_SCENARIOS = (
    "A node mounts the volume",
    "A node fails and is fenced",
    "The daemons refuse to stop under a live mount",
    "Both daemons are killed under a live mount",
    "The timeline of the recovery",
)
SCENARIOS = (
    "A healthy cluster",
    RACE,
    "o2cb_controld notices first",
    "ocfs2_controld notices first",
    "n3 comes back with another address",
    "The daemons refuse to stop under a live mount",
    "A client dies between MOUNT and MRESULT",
    "Both daemons are killed, with heartbeat links",
    "Unmount, and stop",
)
STEP = re.compile(r" +\+[0-9.]+ s  (?P<who>.{17})  (?P<verb>[A-Z]+) ")


@pytest.fixture(scope="module")
def played() -> Iterator[tuple[list[str], Path]]:
    """The output of a run of all scenarios with links, and its directory."""
    run = subprocess.run(
        (*COMMAND, "--driver=links", "--keep"), cwd=ROOT, capture_output=True, text=True, timeout=DEADLINE, check=False
    )
    homes = re.findall(r"Directory: (\S+)", re.sub(r"\s+", " ", run.stdout))
    try:
        assert run.returncode == 0, run.stdout + run.stderr
        yield run.stdout.splitlines(), Path(homes[0])
    finally:
        for home in homes:
            shutil.rmtree(home, ignore_errors=True)


def verbs(lines: list[str], title: str, who: str) -> list[str]:
    """The actions of a daemon, such as "n1 o2cb_controld", in a scenario."""
    begin = next(i for i, line in enumerate(lines) if title in line and line.startswith("== "))
    end = next((i for i, line in enumerate(lines) if i > begin and line.startswith("== ")), len(lines))
    steps = (STEP.match(line) for line in lines[begin:end])
    found = [step["verb"] for step in steps if step and step["who"].strip() == who]
    return [verb for verb, _ in groupby(found)]  # a change may be queued for one reason first, then for another


def in_order(found: list[str], wanted: list[str]) -> bool:
    rest = iter(found)
    return all(word in rest for word in wanted)


@pytest.mark.long
def test_all_scenarios_run_in_order_and_violate_no_invariant(played: tuple[list[str], Path]) -> None:
    lines, _ = played
    titles = [m[1] for line in lines if (m := re.fullmatch(r"== \d+\. (.*?) =+", line))]
    assert titles == list(SCENARIOS)
    assert lines[-1] == KEPT
    assert max(map(len, lines)) <= WIDTH
    assert len(lines) <= 300
    assert "\x1b" not in "".join(lines)


@pytest.mark.long
def test_the_race_is_shown_from_both_sides(played: tuple[list[str], Path]) -> None:
    lines, _ = played
    ocfs2, o2cb = "n1 ocfs2_controld", "n1 o2cb_controld"
    recovery = ["STOP", "FENCE", "FENCED", "START", "UNLINK", "STARTED", "UNLOCK", "FINISH"]
    for scenario in SCENARIOS[1:4]:
        assert in_order(verbs(lines, scenario, ocfs2), recovery), scenario
    assert verbs(lines, SCENARIOS[1], o2cb) == ["SEES", "QUEUED", "RMDIR"]
    assert verbs(lines, SCENARIOS[2], o2cb) == ["SEES", "QUEUED", "RMDIR"]
    assert verbs(lines, SCENARIOS[3], o2cb) == ["SEES", "RMDIR"]

    def place(scenario: str, who: str, verb: str) -> int:
        begin = next(i for i, line in enumerate(lines) if scenario in line)
        return next(i for i, line in enumerate(lines) if i > begin and who in line and f" {verb} " in line)

    assert (
        place(SCENARIOS[1], ocfs2, "STOP") < place(SCENARIOS[1], o2cb, "QUEUED") < place(SCENARIOS[1], ocfs2, "UNLINK")
    )
    assert place(SCENARIOS[1], ocfs2, "UNLINK") < place(SCENARIOS[1], o2cb, "RMDIR")
    assert place(SCENARIOS[2], o2cb, "QUEUED") < place(SCENARIOS[2], ocfs2, "STOP")
    assert place(SCENARIOS[3], ocfs2, "FINISH") < place(SCENARIOS[3], o2cb, "SEES")


def test_the_short_demo_leads_with_the_original_race_and_ends_with_a_timeline() -> None:
    run = subprocess.run(COMMAND, cwd=ROOT, capture_output=True, text=True, timeout=DEADLINE, check=False)
    assert run.returncode == 0, run.stdout + run.stderr
    lines = run.stdout.splitlines()
    assert [m[1] for line in lines if (m := re.fullmatch(r"== \d+\. (.*?) =+", line))] == [RACE, *DLM_SCENARIOS]
    assert len(lines) <= 100
    assert lines[-1] == KEPT
    recovery = ["QUEUED", "FREEZE", "OFF", "UNLINK", "RMDIR", "THAW"]
    race = ["MOUNT", "MRESULT", "QUEUED", "UNLINK", "RMDIR"]
    assert in_order(
        [step["verb"] for step in map(STEP.match, lines) if step], [*race, *recovery, "REFUSES", "VETO", "KILLED"]
    )


@pytest.mark.long
def test_violated_invariant_is_named(played: tuple[list[str], Path], tmp_path: Path) -> None:
    _, home = played
    copy = tmp_path / "home"
    for record in home.rglob("*.jsonl"):
        (copy / record.relative_to(home)).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(record, copy / record.relative_to(home))
    assert show_verdict(copy, Printer(io.StringIO(), colour=False)) == KEPT
    journal = copy / "n1" / "log" / "kernel.jsonl"
    entries = [json.loads(line) for line in journal.read_text().splitlines()]
    link = next(e for e in entries if e["call"] == "symlink" and e["path"].endswith("/n3"))
    removal = {"seq": 0, "mono": link["mono"] + 1, "pid": 1, "call": "rmdir", "path": "demo/node/n3"}
    with journal.open("a") as file:
        file.write(json.dumps({**removal, "errno": errno.EBUSY}) + "\n")
    shown = io.StringIO()
    assert show_verdict(copy, Printer(shown, colour=False)).startswith("demo: 1 invariant violated: 1, ")
    assert "n3" in shown.getvalue()


@pytest.mark.long
def test_an_interrupted_demo_leaves_nothing_behind() -> None:
    # Tests that run in the background may ignore SIGINT, which children inherit.
    listen = ("env", "--default-signal=INT")
    process = subprocess.Popen([*listen, *COMMAND], cwd=ROOT, stdout=subprocess.PIPE, text=True)
    assert process.stdout is not None
    with process, process.stdout as out:
        text = ""
        for line in out:
            text += line
            if RACE in line:
                process.send_signal(signal.SIGINT)
                break
        text += out.read()
        assert process.wait(DEADLINE) == 130
    home = re.search(r"Directory: (\S+)", re.sub(r"\s+", " ", text))
    assert home is not None
    assert text.splitlines()[-1].startswith("demo: interrupted")
    assert not Path(home[1]).exists()
    named = os.fsencode(home[1])
    for command in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            assert named not in command.read_bytes()
        except OSError:
            continue
