"""The soak test: its checks, a few rounds of it, and a run of several minutes."""

import pytest

from tests.soak import Sample, fifths, leaks, soak


def _sample(number: int, fds: int, pid: int = 7) -> Sample:
    return Sample(number, "n1", "o2cb_controld", pid, 1, fds)


def test_a_leak_of_descriptors_is_named() -> None:
    grows = [_sample(0, 9), _sample(1, 12), _sample(2, 12), _sample(3, 13)]
    assert leaks(grows) == ("n1 o2cb_controld (pid 7) has 13 at rest 3, and had 12 at rest 2",)
    assert leaks([_sample(0, 9), _sample(1, 12), _sample(2, 9, pid=8), _sample(3, 12, pid=8)]) == ()


def test_memory_is_compared_by_the_medians_of_its_fifths() -> None:
    assert fifths([1] * 9) is None
    flat = fifths([500, *[100] * 17, 700, 101])
    assert flat is not None
    assert (flat.second, flat.last) == (100, 100.5)
    assert flat.kept
    grown = fifths([*[100] * 16, *[102] * 4])
    assert grown is not None
    assert not grown.kept


@pytest.mark.process
@pytest.mark.long
@pytest.mark.short
def test_short_soak_finds_no_leak_or_violation() -> None:
    """It is too short to say anything about memory."""
    result = soak(0.3, seed=1, nodes=3)
    print(result.text())
    assert result.rounds >= 1
    assert result.leaks == ()
    assert result.invariants == ""


@pytest.mark.process
@pytest.mark.apart
def test_five_minute_soak_finds_no_leak_or_violation() -> None:
    """Memory does not grow, the idle descriptor count stays equal, and no invariant is violated."""
    result = soak(5.0, seed=2, nodes=3)
    assert result.kept(), result.text()
