"""Fencing by the operator's command. It powers a node off, and exit code 0 means that it has verified that.

The node's name is the command's last argument. These variables are added to its environment:

    OCFS2_FENCE_NODE     name                OCFS2_FENCE_ADDRESS  address, as in the nodelist
    OCFS2_FENCE_NUMBER   nodeid              OCFS2_FENCE_LIFE     id of the boot to end; empty if unknown
"""

import os
from collections.abc import Iterator
from dataclasses import replace

from libo2cb.daemon.program import why_not_runnable
from libo2cb.fence.method import FenceMethod, Target
from libo2cb.fence.proof import OPAQUE, STOPS, FenceEffect
from libo2cb.fence.runner import FenceResult, execute
from libo2cb.status import schema
from libo2cb.status.check_line import CheckLine, failed, note


class CommandMethod(FenceMethod):
    """Runs fencing.command. It cannot be tested without fencing a node."""

    description = schema.Fencing(
        kind="command", alone=True, title="command", sentence="a failed node is powered off by a command"
    )

    @property
    def assumed_effect(self) -> FenceEffect:
        """A command may only close a port. The one that we know is the sandbox's own, which powers the node off."""
        return STOPS if "libo2cb.sandbox.cli" in self.fencing.command else OPAQUE

    def fence(self, target: Target) -> FenceResult:
        """Run the command to its end. We cannot mask its secrets, so its output goes to the log alone."""
        environment = {
            **os.environ,
            "OCFS2_FENCE_NODE": target.name,
            "OCFS2_FENCE_NUMBER": str(target.number),
            "OCFS2_FENCE_ADDRESS": target.address,
            "OCFS2_FENCE_LIFE": target.boot,
        }
        command = (*self.fencing.command, target.name)
        result = execute("the fence command", command, self.fencing.timeout, environment=environment, killable=True)
        return replace(result, private=True)

    def check_setup(self) -> Iterator[CheckLine]:
        """Verify that the program can be run."""
        command = self.fencing.command
        if why := why_not_runnable("fencing.command", command):
            yield failed("fencing", why, "install it, or correct controld.toml")
        else:
            yield note("fencing", f"{command[0]} exists; a command cannot be tested without fencing a node")
