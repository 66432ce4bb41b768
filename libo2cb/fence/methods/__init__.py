"""The fence methods, by the value of fencing.kind."""

from collections.abc import Mapping
from typing import Final

from libo2cb.config import Fencing
from libo2cb.fence.method import FenceContext, FenceMethod
from libo2cb.fence.methods.agents import AgentsMethod
from libo2cb.fence.methods.command import CommandMethod
from libo2cb.fence.methods.heartbeat import HeartbeatMethod
from libo2cb.fence.methods.manual import ManualMethod, NoFencing
from libo2cb.fence.methods.pacemaker import PacemakerMethod

METHODS: Final[Mapping[str, type[FenceMethod]]] = {
    "none": NoFencing,
    "manual": ManualMethod,
    "command": CommandMethod,
    "agents": AgentsMethod,
    "pacemaker": PacemakerMethod,
    "heartbeat": HeartbeatMethod,
}


def method_for(fencing: Fencing, context: FenceContext | None = None) -> FenceMethod:
    """The configured method. Without a context it can only say what follows from the configuration."""
    return METHODS[fencing.kind](fencing, context or FenceContext())


def is_testable(fencing: Fencing) -> bool:
    """Whether the configured method can be tested without fencing a node."""
    return METHODS[fencing.kind].testable
