"""Byte scripts for the client socket: the corpus runs with the tests, and `python -m tests.fuzz` makes new ones."""
