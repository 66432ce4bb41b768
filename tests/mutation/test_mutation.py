"""The edits, who judges them, and the short form: every edit, by whom noticed it last."""

from dataclasses import replace

import pytest

from tests.mutation.__main__ import judged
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

LAWS = {*range(1, 22), 23, 24}
"""What applies now and a mind can break."""


def test_each_edit_fits_the_tree() -> None:
    for m in MUTATIONS:
        text = applied(m, (ROOT / m.file).read_text())
        compile(text, m.file, "exec")


def test_names_are_unique_and_each_law_is_attacked() -> None:
    names = [m.name for m in MUTATIONS]
    assert len(set(names)) == len(names)
    assert {int(m.against.split()[1].strip(",")) for m in MUTATIONS if m.against.startswith("law")} >= LAWS


def test_each_rule_of_the_driver_dlm_is_attacked() -> None:
    assert {m.against.partition("rule ")[2] for m in OF_DLM} >= {
        *("pin", "stopped", "fence", "all", "forget", "again", "anew", "late", "named", "back"),
        *("barrier", "asked", "started", "ring", "renew", "linked", "life", "missing", "relock", "joined"),
        *("log", "order", "monitor", "once", "found", "withdrawn", "inherited", "settled", "replay", "unseen"),
    }


def test_an_edit_that_does_not_fit_is_named() -> None:
    with pytest.raises(CatalogError, match="stands 0 times"):
        applied(replace(MUTATIONS[0], old="no such text"), "some text")


def test_an_outcome_reads_as_what_it_is() -> None:
    m = MUTATIONS[0]
    excused = {m.name}
    missed, late = Finding(Verdict.MISSED), Finding(Verdict.UNDECIDED, "no end within 240 s of work")
    assert judged(m, Finding(Verdict.CAUGHT, "seed 3: Broken"), set(), whole=True) == ("caught", "seed 3: Broken")
    assert judged(m, missed, set(), whole=True)[0] == "survived"
    assert judged(m, missed, excused, whole=True)[0] == "argued"
    assert judged(m, missed, excused, whole=False)[0] == "not noticed", "seeds alone say nothing of an argument"
    assert judged(m, late, excused, whole=True)[0] == "undecided", "what comes to no end was not caught"


def test_what_comes_to_no_end_and_what_does_not_run_are_undecided() -> None:
    settings = "ocfs2_controld/core/settings.py"
    edit = Mutation("an edit", "nothing", settings, "", "")
    with tree() as copy:
        old = (copy / settings).read_text().splitlines()[0]  # of the docstring, which may be longer
        for new, why in (("while True: pass", "no end within 2 s of work"), ("import no_such", "it does not run: ")):
            finding = tried(copy, replace(edit, old=f"{old}\n", new=f"{new}\n{old}\n"), Trial((0, 0), limit=2))
            assert finding.verdict is Verdict.UNDECIDED
            assert finding.by.startswith(why)


@pytest.mark.slow
def test_who_noticed_an_edit_last_notices_it_again() -> None:
    with tree() as copy:
        for edit in [each for each in MUTATIONS if each.name in NOTICED][::20]:
            found = tried(copy, edit, Trial(SHORT_SEEDS))
            assert (found.verdict, found.by.partition(": ")[0]) == (Verdict.CAUGHT, NOTICED[edit.name])


@pytest.mark.long
@pytest.mark.parametrize("every", [8, pytest.param(1, marks=pytest.mark.apart)])
def test_somebody_notices_each_edit(every: int) -> None:
    """CI tries a sample. The form with many seeds is `python -m tests.mutation`."""
    trial = Trial(SHORT_SEEDS)
    with tree() as copy:
        clean = tried(copy, None, trial)
    assert clean.verdict is Verdict.MISSED, f"the unedited tree is not clean: {clean.by}"
    excused = set(ARGUED)
    kinds = {m.name: judged(m, f, excused, whole=True) for m, f in tried_all(MUTATIONS[::every], trial, jobs=2)}
    assert {name: text for name, (kind, text) in kinds.items() if kind not in {"caught", "argued"}} == {}


def test_each_argument_is_for_an_edit() -> None:
    assert set(ARGUED) <= {m.name for m in MUTATIONS}
