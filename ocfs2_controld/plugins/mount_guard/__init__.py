"""Refuses a mount that has crashed this node's last boots, or whose volume is being checked.

notes.py    counts the boots that have ended soon after a mount that can cause a panic (pure)
kernel.py   finds the volume and the options of a mount
plugin.py   screens each join, and keeps the notes on the local disk
"""
