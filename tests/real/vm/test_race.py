"""The race's verdict on a kernel trace."""

import pytest

from tests.real.vm.race import order_in


def trace(events):
    lines = (
        f" dlm_controld-412 [000] ..... 9{at}.000000: {name}: (x+0x0/0x2f0)" for at, name in enumerate(events.split())
    )
    return "\n".join(lines)


@pytest.mark.parametrize(
    ("events", "wrong", "calls"),
    [("flock stop flock remove stop", False, 0), ("flock remove flock flock stop flock", True, 2)],
)
def test_the_order_is_wrong_if_the_removal_comes_before_the_first_stop(events, wrong, calls):
    order = order_in(trace(events))
    assert (order.wrong, order.calls) == (wrong, calls)


@pytest.mark.parametrize("events", ["stop", "remove", ""])
def test_an_incomplete_trace_counts_for_nothing(events):
    with pytest.raises(AssertionError):
        order_in(trace(events))
