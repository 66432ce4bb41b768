"""Refuses a Python that was built without system calls that we need, before a fence could fail for their lack."""

import os
import signal
import sys
from typing import Final

_NEEDED: Final = ((os, "pidfd_open"), (os, "memfd_create"), (signal, "pidfd_send_signal"))
"""Builds for old C libraries leave these out, and with them the `setsid` of posix_spawn."""


def why_unsuitable() -> str:
    """One line with the cause and the remedy; empty if this Python will do."""
    missing = ", ".join(f"{module.__name__}.{name}" for module, name in _NEEDED if not hasattr(module, name))
    return missing and f"{sys.executable} was built without {missing}: install this with your distribution's Python"
