"""Runs the tests that CI leaves out, and keeps the record of their last runs."""
