"""Which mount groups this node is in, and who is alive in each: ocfs2_controld, a pure mind in a thin shell."""

from libo2cb import moved as _moved  # noqa: F401 (makes the old names of modules known)
