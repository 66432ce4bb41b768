"""Fencing by a command of the operator's: it switches a node off, and its exit code 0 says that it has seen it off.

The node's name is the command's last argument. In its environment stand, besides the daemon's own,

    OCFS2_FENCE_NODE     name                OCFS2_FENCE_ADDRESS  address, as the engine's configuration has it
    OCFS2_FENCE_NUMBER   number              OCFS2_FENCE_LIFE     boot id of the life to end; empty when not known
"""

import os
from collections.abc import Sequence

from libo2cb.config import Fencing
from libo2cb.fence import levels
from libo2cb.fence.running import DEATH_SECONDS, KEPT_BYTES, TEXT_CHARACTERS, FenceResult, execute
from ocfs2_controld.core.actions import RunFence

__all__ = ["DEATH_SECONDS", "KEPT_BYTES", "TEXT_CHARACTERS", "FenceResult", "as_configured", "run"]


def as_configured(fencing: Fencing, fence: RunFence) -> FenceResult:
    """Fence by the agents or by the command. Blocks."""
    if fencing.kind == "agents" and fence.name:
        return levels.fence(fencing, fence.name)
    return run(fencing.command, fence, fencing.timeout)


def run(command: Sequence[str], fence: RunFence, timeout: float) -> FenceResult:
    """Run the command to its end. Blocks for as long as it takes: for a thread.

    Args:
        command: the operator's program and arguments.
        fence: whom to fence.
        timeout: seconds.
    """
    if not fence.name:
        number = fence.life.node
        why = f"the cluster engine's configuration has no node of number {number} any more, so its name is not known"
        return FenceResult(None, "", 0.0, f"the fence command was not run: {why}")
    environment = {
        **os.environ,
        "OCFS2_FENCE_NODE": fence.name,
        "OCFS2_FENCE_NUMBER": str(fence.life.node),
        "OCFS2_FENCE_ADDRESS": fence.address,
        "OCFS2_FENCE_LIFE": fence.life.boot,
    }
    return execute("the fence command", (*command, fence.name), timeout, environment=environment)
