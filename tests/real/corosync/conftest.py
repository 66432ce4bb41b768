"""Labs for the tests. Without corosync, or where no namespaces can be made, all are skipped, with the reason.

A lab takes seconds to start, so the tests of one file share those with equal settings. After each test the lab is
restored, and the invariants are checked on everything recorded so far. A lab whose test has failed is closed.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

from tests.conftest import FAILED
from tests.process.lab import Volume
from tests.real.corosync.cluster import missing
from tests.real.corosync.lab import RealLab, Settings

Shared = Callable[..., RealLab]
_Key = tuple[int, Settings]


@pytest.fixture(autouse=True, scope="session")
def _corosync() -> None:
    if why := missing():
        pytest.skip(f"no real corosync here: {why}")


class LabPool:
    """The labs of one file."""

    def __init__(self) -> None:
        self._labs: dict[_Key, tuple[RealLab, ExitStack]] = {}

    def take(self, count: int, settings: Settings) -> RealLab:
        """A lab with this many nodes and these settings."""
        if (count, settings) not in self._labs:
            stack = ExitStack()
            self._labs[count, settings] = stack.enter_context(RealLab.of(count, settings)), stack
        return self._labs[count, settings][0]

    def drop(self, lab: RealLab) -> None:
        """End a lab."""
        for key, (known, stack) in list(self._labs.items()):
            if known is lab:
                del self._labs[key]
                stack.close()

    def clear(self) -> None:
        """End all."""
        for lab, _ in list(self._labs.values()):
            self.drop(lab)


@pytest.fixture(scope="module")
def lab_pool() -> Iterator[LabPool]:
    """The labs of this file."""
    it = LabPool()
    try:
        yield it
    finally:
        it.clear()


@pytest.fixture
def shared(lab_pool: LabPool, request: pytest.FixtureRequest) -> Iterator[Shared]:
    """A factory for labs: `shared(nodes, settings)`. Each is restored and checked after the test."""
    labs: list[RealLab] = []

    def take(count: int, settings: Settings | None = None) -> RealLab:
        lab = lab_pool.take(count, settings or Settings())
        for node in lab.nodes.values():
            node.mark()
        labs.append(lab)
        return lab

    yield take
    try:
        for lab in labs:
            if request.node.stash.get(FAILED, True):
                broken = lab.violations()
            else:
                lab.restore()
                broken = lab.violations(at_rest=True)
            assert not broken, broken
    except BaseException:
        for lab in labs:
            lab_pool.drop(lab)
        raise
    if request.node.stash.get(FAILED, True):
        for lab in labs:
            lab_pool.drop(lab)


def everywhere(lab: RealLab, label: str) -> Volume:
    """A volume that all nodes have mounted. Earlier log lines are ignored from now on."""
    volume = lab.volume(label)
    for mount in [node.begin_mount(volume, f"/{label}") for node in lab.nodes.values()]:
        mount.check()
    runs_everywhere(lab, volume)
    for node in lab.nodes.values():
        node.mark()
    return volume


def runs_everywhere(lab: RealLab, volume: Volume) -> None:
    """Wait until the group runs on all nodes, with all of them as members."""
    numbers = sorted(lab.number(name) for name in lab.nodes)
    for node in lab.nodes.values():
        node.group(volume, members=sorted(lab.nodes), links=numbers, lost=[])
