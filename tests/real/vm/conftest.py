"""One lab for all tests on a real kernel. The cost of each scenario is printed at the end."""

from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack

import pytest

from tests.conftest import FAILED
from tests.real.vm.lab import uml
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.guest import Cost
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.stock import Rig, StockCluster, stock

_COSTS: list[Cost] = []


@pytest.fixture(scope="session")
def vms() -> Iterator[VmLab]:
    """The lab. Skips where there can be none."""
    try:
        with VmLab.up() as lab:
            yield lab
            _COSTS.extend(lab.costs())
    except Unavailable as why:
        pytest.skip(str(why))


@pytest.fixture(scope="module")
def fast_vms() -> Iterator[VmLab]:
    """A lab with the fastest User-Mode Linux."""
    with VmLab.up("uml", uml.FASTEST) as lab:
        yield lab


@pytest.fixture
def boot(request: pytest.FixtureRequest) -> Iterator[Callable[[Rig], StockCluster]]:
    """`boot(Rig(...))` returns a cluster that has formed. It ends with the test, and keeps its logs after a failure."""
    with ExitStack() as stack:
        clusters: list[StockCluster] = []

        def start(rig: Rig) -> StockCluster:
            clusters.append(stack.enter_context(stock(rig)))
            return clusters[-1]

        yield start
        for cluster in clusters if request.node.stash.get(FAILED, False) else ():
            print(f"The logs of all guests are in {cluster.keep()}")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call() -> Generator[None]:
    """Skip a test whose own guests are not available here."""
    try:
        return (yield)
    except Unavailable as why:
        pytest.skip(str(why))


pytest_runtest_setup = pytest_runtest_call  # the same for guests that a fixture boots


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print the time and memory of each scenario."""
    if _COSTS:
        terminalreporter.section("scenarios on a real kernel")
        for cost in _COSTS:
            terminalreporter.write_line(str(cost))
