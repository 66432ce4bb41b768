"""o2cb_controld decides which node entries the kernel has: a pure state machine in a thin event loop."""

from libo2cb import moved as _moved  # noqa: F401 (registers the old module names)
