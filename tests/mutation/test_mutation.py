"""Tests of the mutation catalog and its runner, and the short run of the mutations."""

import re
from dataclasses import replace

import pytest

from tests.mutation.__main__ import classify
from tests.mutation.bench import (
    ROOT,
    SHORT_SEEDS,
    CatalogError,
    Finding,
    Trial,
    Verdict,
    applied,
    tree,
    tried,
    tried_all,
)
from tests.mutation.catalog import ARGUED, MUTATIONS, Mutation
from tests.mutation.dlm import OF_DLM
from tests.mutation.noticed import NOTICED

INVARIANTS = {*range(1, 22), 23, 24}
"""The current invariants that a controller can violate."""


def test_each_mutation_applies_to_the_tree() -> None:
    for m in MUTATIONS:
        text = applied(m, (ROOT / m.file).read_text())
        compile(text, m.file, "exec")


def test_names_are_unique_and_each_invariant_has_a_mutation() -> None:
    names = [m.name for m in MUTATIONS]
    assert len(set(names)) == len(names)
    assert {int(m.against.split()[1].strip(",")) for m in MUTATIONS if m.against.startswith("invariant")} >= INVARIANTS


def test_each_rule_of_the_dlm_driver_has_a_mutation() -> None:
    assert {m.against.partition("rule ")[2] for m in OF_DLM} >= {
        *("pin", "stopped", "fence", "all", "forget", "again", "anew", "late", "named", "back"),
        *("barrier", "asked", "started", "ring", "renew", "linked", "life", "missing", "relock", "joined"),
        *("log", "order", "monitor", "once", "found", "withdrawn", "inherited", "settled", "replay", "unseen"),
    }


def test_a_mutation_that_does_not_apply_is_reported() -> None:
    with pytest.raises(CatalogError, match="occurs 0 times"):
        applied(replace(MUTATIONS[0], old="no such text"), "some text")


def test_outcomes_are_classified_correctly() -> None:
    m = MUTATIONS[0]
    excused = {m.name}
    missed, late = Finding(Verdict.MISSED), Finding(Verdict.UNDECIDED, "no end within 240 s of work")
    assert classify(m, Finding(Verdict.CAUGHT, "seed 3: InvariantViolation"), set(), whole=True) == (
        "caught",
        "seed 3: InvariantViolation",
    )
    assert classify(m, missed, set(), whole=True)[0] == "survived"
    assert classify(m, missed, excused, whole=True)[0] == "justified"
    assert classify(m, missed, excused, whole=False)[0] == "not caught", (
        "a run of seeds alone cannot confirm a justification"
    )
    assert classify(m, late, excused, whole=True)[0] == "undecided", "a trial that times out does not count as caught"


@pytest.mark.long
def test_a_trial_that_times_out_or_cannot_start_is_undecided() -> None:
    settings = "ocfs2_controld/core/settings.py"
    edit = Mutation("an edit", "nothing", settings, "", "")
    with tree() as copy:
        old = (copy / settings).read_text().splitlines()[0]  # the first line of the docstring
        for new, why in (("while True: pass", "no end within 2 s of work"), ("import no_such", "it does not run: ")):
            finding = tried(copy, replace(edit, old=f"{old}\n", new=f"{new}\n{old}\n"), Trial((0, 0), limit=2))
            assert finding.verdict is Verdict.UNDECIDED
            assert finding.by.startswith(why)


@pytest.mark.long
@pytest.mark.parametrize("name", ["a-former-key-is-a-strangers", "run-on-without-quorum"])
def test_a_mutation_that_only_crashes_is_undecided(name: str) -> None:
    (edit,) = (each for each in MUTATIONS if each.name == name)
    with tree() as copy:
        text = (copy / edit.file).read_text()
        broken = re.sub(r'(?m)^(    """.*"""\n)(?=    [a-z]\w* )', r"\1    no_such_name()\n", text)
        assert tried(copy, replace(edit, old=text, new=broken), Trial((0, 0))).verdict is Verdict.UNDECIDED


@pytest.mark.slow
def test_the_test_that_caught_a_mutation_last_time_still_catches_it() -> None:
    with tree() as copy:
        for edit in [each for each in MUTATIONS if each.name in NOTICED][::40]:
            found = tried(copy, edit, Trial(SHORT_SEEDS))
            assert (found.verdict, found.by.partition(": ")[0]) == (Verdict.CAUGHT, NOTICED[edit.name])


@pytest.mark.apart
def test_each_mutation_is_caught() -> None:
    """CI has the sample above. For the full run with many seeds, use `python -m tests.mutation`."""
    trial = Trial(SHORT_SEEDS)
    with tree() as copy:
        clean = tried(copy, None, trial)
    assert clean.verdict is Verdict.MISSED, f"the unmodified tree fails: {clean.by}"
    excused = set(ARGUED)
    kinds = {m.name: classify(m, f, excused, whole=True) for m, f in tried_all(MUTATIONS, trial, jobs=2)}
    assert {name: text for name, (kind, text) in kinds.items() if kind not in {"caught", "justified"}} == {}


def test_each_justification_belongs_to_a_mutation() -> None:
    assert set(ARGUED) <= {m.name for m in MUTATIONS}
