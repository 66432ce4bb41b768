"""Fencing: which node fences which, when, and by which method."""
