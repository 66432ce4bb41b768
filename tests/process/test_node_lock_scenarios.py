"""The scenarios for node locks and the queue, with real processes on the sandbox."""

import pytest

from tests.process.conftest import Up
from tests.process.stories import NODES, SETTINGS, STORIES

pytestmark = pytest.mark.process


@pytest.mark.parametrize("name", STORIES)
def test_scenario_makes_the_expected_kernel_calls(up: Up, name: str) -> None:
    STORIES[name](up(NODES.get(name, 2), SETTINGS), lambda: None)
