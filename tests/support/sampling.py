"""Divides the cases of a test between `make test` and `make long`."""

import pytest


def sampled(cases, *, quick):
    """Parameters for `make long`, except for the quick ones."""
    assert set(quick) <= set(cases)
    return [pytest.param(case, marks=() if case in quick else pytest.mark.long) for case in cases]
