"""Reads which disks are under a volume, so that the nodes can compare them (drivers/dlm/copies.py)."""
