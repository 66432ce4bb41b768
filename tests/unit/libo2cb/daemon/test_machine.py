"""A step never modifies its input state, because the search continues from it."""

from contextlib import suppress

import pytest

from libo2cb.daemon.machine import Step
from o2cb_controld import controller as nodes
from ocfs2_controld import controller as groups
from ocfs2_controld.core.filesystem import Local
from protocol.frozen import FrozenMap
from tests.simulation.scheduler import InvariantViolation, Run


@pytest.mark.parametrize("controller", [nodes, groups], ids=["o2cb_controld", "ocfs2_controld"])
@pytest.mark.long
def test_no_step_of_a_simulation_modifies_its_input_state(controller, monkeypatch):
    step, taken = controller.step, 0

    def watched(state, now, what):
        nonlocal taken
        before, taken = repr(state), taken + 1
        after = step(state, now, what)
        assert repr(state) == before
        return after

    monkeypatch.setattr(controller, "step", watched)
    for seed in range(6):
        with suppress(InvariantViolation):  # other tests check the invariants
            Run(seed, steps=150).go()
    assert taken > 1000


def test_value_is_copied_only_once_per_step():
    items = FrozenMap({"F": Local(path="/dev/x")})
    step = Step(items["F"], 0.0)
    ours, local = step.owned(items, "F", Local())
    local.path = "/dev/y"
    again, same = step.owned(ours, "F", Local())
    assert again is ours
    assert same is local
    assert (items["F"].path, ours["F"].path) == ("/dev/x", "/dev/y")


def test_missing_value_starts_as_a_copy_of_the_default():
    first = Local(path="/dev/x")
    items, local = Step(first, 0.0).owned(FrozenMap(), "F", first)
    local.path = ""
    assert first.path == "/dev/x"
    assert items["F"] is local
