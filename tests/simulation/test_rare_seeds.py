"""Each seed of rare_events.py still reaches its event, and violates no invariant."""

import pytest

from tests.simulation.amnesia import AmnesiaRun
from tests.simulation.dlm import DlmRun
from tests.simulation.rare_events import EVENTS, reached

WITHOUT_REFUSALS = (AmnesiaRun, DlmRun)
"""The pinned runs of these drivers also show that the interlock asks for no needless fence."""


@pytest.mark.parametrize("name", EVENTS)
def test_a_pinned_seed_reaches_its_event(name):
    event = EVENTS[name]
    run = event.kind(event.seed)
    assert reached(run, [name]), (
        f"seed {event.seed} no longer reaches this event, probably because its driver or a daemon has changed. "
        f"Find another seed, and enter it in rare_events.py:  python -m tests.simulation.rare_events {name}"
    )
    if event.kind in WITHOUT_REFUSALS:
        assert not run.cluster.tally.refusals
