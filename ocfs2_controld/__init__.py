"""ocfs2_controld: manages this node's mount groups and their members. A pure state machine in a thin event loop.

controller.py is the step function, and runtime/daemon.py the loop. Each subpackage's docstring says where to start.
"""

from libo2cb import moved as _moved  # noqa: F401 (makes the old names of modules known)
