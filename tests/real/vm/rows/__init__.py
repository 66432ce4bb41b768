"""Scenes on the site of lab/maintained.py. Each test is a row, after which the data and status are checked."""
