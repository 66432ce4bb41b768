"""Labs for the tests. All invariants are checked after each test, whatever the test itself asserts."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

from libo2cb.sandbox.homes import NodeSettings
from tests.conftest import FAILED
from tests.process.lab import Lab

Up = Callable[..., Lab]


@pytest.fixture
def up(request: pytest.FixtureRequest) -> Iterator[Up]:
    """A factory for labs: `up(nodes, settings, daemons=...)`. Each is checked and closed after the test."""
    labs: list[Lab] = []
    with ExitStack() as stack:

        def make(count: int, settings: NodeSettings | None = None, *, daemons: bool = True) -> Lab:
            labs.append(stack.enter_context(Lab.up(count, settings, daemons=daemons)))
            return labs[-1]

        yield make
        failed = request.node.stash.get(FAILED, True)
        for lab in labs:
            broken = lab.violations() if failed else lab.final_violations()
            assert not broken, broken
