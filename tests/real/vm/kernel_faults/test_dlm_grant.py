"""A fault of the kernel: the last step of a lock recovery takes time with the square of a departed node's locks.

n1 masters all resources. n2 has a granted lock on each, and fails. A few resources also have locks that wait for n2's.
They have to be granted by a repaired kernel too.
"""

import time
from pathlib import Path

import pytest

from tests.real.vm.lab import cache
from tests.real.vm.lab.many_files import Roomy, recoveries
from tests.real.vm.lab.stock import Rig

pytestmark = pytest.mark.apart

NL, PR, EX = 0, 3, 5
BLOCKED = 200


class Locker:
    """dlm_locks.c on one node."""

    def __init__(self, cluster, number):
        self._cluster, self._number, self._lines = cluster, number, 0
        libdlm = cache.unpacked("libdlm-dev", "libdlm3")
        link = "-Wl,--no-as-needed", str(next(libdlm.rglob("libdlm_lt.so.3")))
        program = cache.program(Path(__file__).with_name("dlm_locks.c"), f"-I{libdlm}/usr/include", *link)
        cluster.run(number, "mkfifo /run/requests").check()
        self._output = cluster.begin(number, f"sh -c '{program} <>/run/requests'", "locker")
        self.ask()

    def ask(self, *request):
        """Return how many of its requests have not been granted."""
        self._lines += 1
        self._cluster.run(self._number, f"echo {' '.join(map(str, request))} >/run/requests").check()
        self._cluster.until("the answer", lambda: self._output.read_text().count("\n") >= self._lines)
        return int(self._output.read_text().split()[-1])


def recovery_seconds(cluster, idle_locks):
    one, two, three = (Locker(cluster, number) for number in (1, 2, 3))
    one.ask("i", idle_locks, PR)
    two.ask("i", idle_locks, PR)
    for prefix, mode in (("w", NL), ("c", NL), ("b", PR), ("d", PR)):
        one.ask(prefix, BLOCKED, mode)
    for prefix, mode in (("w", EX), ("c", EX), ("b", EX), ("d", PR)):
        two.ask(prefix, BLOCKED, mode)
    three.ask("w", BLOCKED, PR)  # a request waits for n2's granted lock
    one.ask("c", BLOCKED, PR)  # so does a conversion
    three.ask("b", BLOCKED, PR)  # a request waits behind n2's request
    two.ask("d", BLOCKED, EX)
    three.ask("d", BLOCKED, PR)  # a request waits behind n2's conversion
    assert (one.ask(), two.ask(), three.ask()) == (BLOCKED, 2 * BLOCKED, 3 * BLOCKED)
    before = len(recoveries(cluster, 1))
    cluster.power_off(2)
    (seconds,) = cluster.until("the recovery ends", lambda: time.sleep(1) or recoveries(cluster, 1)[before:], 3600)
    cluster.until("all blocked locks are granted", lambda: (one.ask(), three.ask()) == (0, 0))
    cluster.each(cluster.power_off, cluster.on)
    print(f"With {idle_locks} idle locks, the recovery takes {seconds:.2f} s")
    return seconds


def test_four_times_the_locks_take_over_eight_times_as_long(boot):
    few, many = (
        recovery_seconds(boot(Rig(nodes=3, init=Roomy(), packages=("libdlm3",))), it) for it in (10_000, 40_000)
    )
    assert many > 8 * few
