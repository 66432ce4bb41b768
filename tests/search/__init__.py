"""Exhaustive search of small configurations with both daemons' real controllers: `python -m tests.search`."""
