"""How a join or leave that waits for its answer gets from one run of the daemon to the next.

sysfs does not show that an event waits, and the kernel's log may have been overwritten. So the service manager keeps
two descriptors: the socket, in which events queue up while no daemon runs, and a note of the event that was read from
it and not yet answered.
"""

import os
from typing import Final

from libo2cb.kernel.dlm.port import Waits
from libo2cb.kernel.dlm.told import ACTIONS, Event

SOCKET: Final = "dlm-uevents"
NOTE: Final = "dlm-event"
"""Names of the parked descriptors. A successor of a later release looks for them."""

_BYTES: Final = 128
"""Room for an action and a lockspace's name of 64 bytes. It is always written whole, in one call."""
_ACTION_OF: Final[dict[Waits, str]] = {waits: action for action, waits in ACTIONS.items()}


class EventNote:
    """The event that waits, in a file in memory: it needs no room in /run, and does not outlive the boot.

    Args:
        kept: the descriptor of a predecessor's note.
    """

    def __init__(self, kept: int | None = None) -> None:
        self.descriptor = os.memfd_create(NOTE) if kept is None else kept
        os.set_inheritable(self.descriptor, False)
        action, _, name = os.fsdecode(os.pread(self.descriptor, _BYTES, 0).rstrip(b"\0")).partition("@")
        self.event: Event | None = (name, ACTIONS[action]) if action in ACTIONS else None

    def set(self, event: Event | None) -> None:
        """Note this event, or that none waits."""
        if event != self.event:
            text = "" if event is None else f"{_ACTION_OF[event[1]]}@{event[0]}"
            os.pwrite(self.descriptor, os.fsencode(text).ljust(_BYTES, b"\0"), 0)
            self.event = event

    def close(self) -> None:
        """Close our copy. May be called twice."""
        if self.descriptor >= 0:
            os.close(self.descriptor)
            self.descriptor = -1
