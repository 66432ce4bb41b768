"""The drivers "links" and "sandbox": o2cb with user-space heartbeat, on a real kernel or on a directory."""

from o2cb_controld.drivers.base import Driver
from o2cb_controld.state import State


class LinksDriver(Driver):
    """ocfs2_controld links a node into each region in which it is alive. The defaults of Driver apply."""


class SandboxDriver(LinksDriver):
    """The same on a directory, where ENOENT does not mean that a module is missing."""

    def tree_problem(self, _state: State) -> str:
        """Add nothing to the errno."""
        return ""

    def tree_remedy(self, _state: State) -> str:
        """Suggest nothing, since no module can help."""
        return ""
