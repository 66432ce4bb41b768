"""Interfaces to the kernel and the membership layer, their implementations, and code that both daemons share.

It also has the commands, and the files that a package installs. CONTRIBUTING.md lists its layers.
"""

from libo2cb import moved as _moved  # noqa: F401 (installs the finder of old module names)
