"""A step never changes the state that it began from: a search goes on from it in another direction."""

from contextlib import suppress

import pytest

from libo2cb.daemon.machine import Step
from o2cb_controld import controller as nodes
from ocfs2_controld import controller as groups
from ocfs2_controld.core.filesystem import Local
from protocol.frozen import FrozenMap
from tests.simulation.nemesis import Broken, Run


@pytest.mark.parametrize("mind", [nodes, groups], ids=["o2cb_controld", "ocfs2_controld"])
def test_in_lives_with_all_kinds_of_trouble_no_step_changes_where_it_began(mind, monkeypatch):
    step, taken = mind.step, 0

    def watched(state, now, what):
        nonlocal taken
        before, taken = repr(state), taken + 1
        after = step(state, now, what)
        assert repr(state) == before
        return after

    monkeypatch.setattr(mind, "step", watched)
    for seed in range(6):
        with suppress(Broken):  # whether the laws hold in it is judged elsewhere
            Run(seed, steps=150).go()
    assert taken > 1000


def test_a_value_is_copied_once_a_step():
    items = FrozenMap({"F": Local(path="/dev/x")})
    step = Step(items["F"], 0.0)
    ours, local = step.owned(items, "F", Local())
    local.path = "/dev/y"
    again, same = step.owned(ours, "F", Local())
    assert again is ours
    assert same is local
    assert (items["F"].path, ours["F"].path) == ("/dev/x", "/dev/y")


def test_what_is_not_there_begins_as_it_is_told():
    first = Local(path="/dev/x")
    items, local = Step(first, 0.0).owned(FrozenMap(), "F", first)
    local.path = ""
    assert first.path == "/dev/x"
    assert items["F"] is local
