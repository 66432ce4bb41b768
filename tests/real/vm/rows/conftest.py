"""The rows of a file share their site. After a row has failed, the next one gets a new site."""

from collections.abc import Generator, Iterator, Mapping
from contextlib import ExitStack

import pytest

from tests.conftest import FAILED
from tests.real.vm.lab.maintained import Maintained, maintained


class Sites(ExitStack):
    """Keeps at most one site on."""

    _shape: Mapping[str, int] | None = None

    def get(self, shape: Mapping[str, int]) -> Maintained:
        if shape != self._shape:
            self.discard()
            self._site = self.enter_context(maintained(**shape))
            self._site.verify()
            self._shape = shape
        return self._site

    def discard(self) -> None:
        self._shape = None
        self.close()


@pytest.fixture(scope="module")
def sites() -> Iterator[Sites]:
    with Sites() as made:
        yield made


@pytest.fixture
def cluster(request: pytest.FixtureRequest, sites: Sites) -> Iterator[Maintained]:
    """A site whose nodes all write, and need no operator. The row has to leave it so.

    An indirect parameter has the arguments of `maintained`.
    """
    site = sites.get(getattr(request, "param", {}))
    yield site
    if request.node.stash.get(FAILED, False):
        site.show()
        sites.discard()


@pytest.hookimpl(wrapper=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> Generator[None, object, object]:
    """Check the site as a part of each row."""
    result = yield
    pyfuncitem.funcargs["cluster"].verify()
    return result
