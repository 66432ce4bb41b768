"""The terms of the DLM's detour over a second link, which its decision, its routes and its probes share. Pure.

Policy rules send only the DLM's port to our routing tables, so corosync goes on testing the real links. A probe comes
from a raw socket, whose ports the rules do not see, so it selects its table by a mark. Its source port makes the peer
answer over the same path, and lets both packets pass a strict reverse path filter.
"""

from enum import Enum
from typing import Final, NamedTuple

ACTIVE_TABLE: Final = 7777
"""Has a route for each peer whose detour is in use. With no route there, the usual tables apply."""
STANDBY_TABLE: Final = 7778
"""Has a route for each peer that has a detour. Only probes use it."""


class Route(Enum):
    """The path of a probe, with its source port and its mark. The ports are below those that connections get."""

    DIRECT = 1021, 0
    STANDBY = 1022, 0x78
    ACTIVE = 1023, 0x77

    def __init__(self, source_port: int, mark: int) -> None:
        self.source_port, self.mark = source_port, mark


class Hop(NamedTuple):
    """A peer's address on another link, and the network interface that leads there."""

    address: str
    device: str


class Reply(NamedTuple):
    """The answer to a probe: whether something listens on the port, and the interface on which the answer came."""

    accepted: bool
    device: str
