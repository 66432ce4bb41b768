"""Interfaces to the kernel and the membership layer, their implementations, and code that both daemons share.

This is the only package that accesses configfs, /proc, devices, sockets and corosync.
"""

from libo2cb import moved as _moved  # noqa: F401 (installs the finder of old module names)
