"""Simulated fs/dlm of a sandbox node. Its rules are all in model.py."""
