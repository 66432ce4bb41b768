"""Hands an unanswered join or leave uevent from one run of the daemon to the next.

sysfs does not show that an event is pending, and the kernel log may have been overwritten. So the service manager keeps
two descriptors: the uevent socket, where events queue while no daemon runs, and a note of the event that was read from
it but not yet answered.
"""

import os
from typing import Final

from libo2cb.kernel.dlm.port import Waits
from libo2cb.kernel.dlm.tracker import ACTIONS, Event

SOCKET: Final = "dlm-uevents"
NOTE: Final = "dlm-event"
"""Names of the stored descriptors. Later releases look them up by these names."""

_BYTES: Final = 128
"""Room for an action and a 64-byte lockspace name. The note is always written whole, in one call."""
_ACTION_OF: Final[dict[Waits, str]] = {waits: action for action, waits in ACTIONS.items()}


class EventNote:
    """The pending event, stored in a memfd, which needs no space in /run and does not survive a reboot.

    Args:
        kept: the descriptor of a predecessor's note.
    """

    def __init__(self, kept: int | None = None) -> None:
        self.descriptor = os.memfd_create(NOTE) if kept is None else kept
        os.set_inheritable(self.descriptor, False)
        action, _, name = os.fsdecode(os.pread(self.descriptor, _BYTES, 0).rstrip(b"\0")).partition("@")
        self.event: Event | None = (name, ACTIONS[action]) if action in ACTIONS else None

    def set(self, event: Event | None) -> None:
        """Record the pending event, or None if there is none."""
        if event != self.event:
            text = "" if event is None else f"{_ACTION_OF[event[1]]}@{event[0]}"
            os.pwrite(self.descriptor, os.fsencode(text).ljust(_BYTES, b"\0"), 0)
            self.event = event

    def close(self) -> None:
        """Close our copy. May be called twice."""
        if self.descriptor >= 0:
            os.close(self.descriptor)
            self.descriptor = -1
