"""ocfs2_controld: manages this node's mount groups and their members. A pure state machine in a thin event loop."""

from libo2cb import moved as _moved  # noqa: F401 (makes the old names of modules known)
