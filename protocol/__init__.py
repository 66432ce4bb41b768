"""Message types and their encoding.

Nothing here opens a file, reads a clock or uses another package of this project. The one import below only keeps old
public names working.
"""

from libo2cb import moved as _moved  # noqa: F401 (installs the finder of old names)
