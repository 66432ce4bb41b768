"""Which nodes should exist in the kernel: o2cb_controld, a pure mind in a thin shell."""

from libo2cb import moved as _moved  # noqa: F401 (makes the old names of modules known)
