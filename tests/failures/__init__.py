"""Breaks real clusters for hours, and judges them by their data. `make failures`; see __main__.py."""
