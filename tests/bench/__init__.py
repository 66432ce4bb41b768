"""Benchmarks, which print each figure as JSON next to a baseline from the same run. They are not part of the tests."""
