"""Injects failures into real clusters for hours, and checks their data. `make failures`; see __main__.py."""
