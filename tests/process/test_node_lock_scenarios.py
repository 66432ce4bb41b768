"""The scenarios for node locks and the queue, with real processes on the sandbox."""

import pytest

from tests.process.conftest import Up
from tests.process.scenarios import NODES, SCENARIOS, SETTINGS
from tests.support.sampling import sampled

pytestmark = pytest.mark.process

QUICK = {"0"}
"""`make test` has the race, and `make long` the others."""


@pytest.mark.parametrize("name", sampled(SCENARIOS, quick=QUICK))
def test_scenario_makes_the_expected_kernel_calls(up: Up, name: str) -> None:
    SCENARIOS[name](up(NODES.get(name, 2), SETTINGS), lambda: None)
