"""What the default limit of dirty data achieves beside a busy neighbour."""

import pytest

from libo2cb.config import Kernel
from tests.real.vm.images.dirty import node

pytestmark = pytest.mark.apart


def test_a_flush_waits_for_less_and_the_throughput_stays():
    with node() as cluster:
        without, limited = (cluster.measure(it, 80, "scatter") for it in (0, Kernel(driver="dlm").dirty_limit_mib))
    print(without, limited)
    assert limited.waited_mib < 0.7 * without.waited_mib
    assert limited.speed > 0.9 * without.speed
