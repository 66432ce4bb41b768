"""The kinds of fence device. All agents are called alike, but their answers do not all prove the same."""

from typing import Final

from libo2cb.config.fencing import FenceDevice, Fencing
from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.devices.base import Device
from libo2cb.fence.devices.power import PowerDevice
from libo2cb.fence.devices.program import PlainProgram
from libo2cb.fence.devices.reservations import ReservationDevice
from libo2cb.fence.devices.sbd import SbdDevice
from libo2cb.fence.method import FenceContext

KINDS: Final[tuple[type[Device], ...]] = (
    PlainProgram,
    SbdDevice,
    ReservationDevice,
    PowerDevice,
)
"""The first kind that handles an agent is used. PowerDevice handles all, so it comes last."""


def device_for(
    table: FenceDevice, fencing: Fencing, context: FenceContext, transcript: list[str] | None = None
) -> Device:
    """The device that a table describes. Blocks, because it asks the agent for its metadata.

    Args:
        table: one of `fencing.devices_of(node)`.
        context: the cluster.
        transcript: gets the agent's output, with secrets masked.

    Raises:
        DeviceError: the agent or its secrets cannot be used.
    """
    agent = FenceAgent(table, fencing.timeout, transcript)
    return next(kind for kind in KINDS if kind.handles(agent))(agent, fencing, context)
