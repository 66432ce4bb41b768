"""What runs beside the mind: it reads the mind's state, and changes nothing in it."""

from collections.abc import Callable, Iterable
from typing import Protocol, TypeAlias

from ocfs2_controld.core.events import Event
from ocfs2_controld.core.state import State


class Side(Protocol):
    """A service of this daemon with a mind and descriptors of its own. All calls come from the running loop."""

    async def start(self) -> None:
        """Begin to serve, before the mind's first step.

        Raises:
            O2cbError, OSError: the daemon cannot start.
        """

    def look(self, state: State) -> None:
        """The mind has made a step, whose actions follow. Be quick: what did not change is the same object."""

    async def close(self) -> None:
        """End, and leave standing what a successor needs. Also called where `start` failed, or was not reached."""


MakeSides: TypeAlias = Callable[[Callable[[Event], None]], Iterable[Side]]
