"""Remembers which volumes a kernel has found damaged, until they are checked or the operator waives that.

signs.py    which lines of the kernel's log mean damage (pure)
kernel.py   finds the volume of such a line, and says what this node does with a volume
plugin.py   stores and shares the record (libo2cb/volumes/damage.py), shares the checks, and serves the commands
"""
