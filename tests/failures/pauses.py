"""Measures for how long the writers of healthy nodes stand still. Pure."""

from collections.abc import Hashable, Iterable, Mapping


class Pauses:
    """Follows the progress of some writers.

    Args:
        rest: seconds that a writer rests between two steps by itself.
    """

    def __init__(self, rest: float) -> None:
        self._rest = rest
        self._last: dict[Hashable, tuple[int, float]] = {}
        self._longest: dict[Hashable, float] = {}

    def note(self, now: float, progress: Mapping[Hashable, int]) -> None:
        """Take in the progress of the writers that should be running. The time of any other does not count."""
        before, self._last = self._last, {}
        for writer, steps in progress.items():
            seen, since = before.get(writer, (steps, now))
            self._longest[writer] = max(self._longest.get(writer, 0.0), now - since - self._rest)
            self._last[writer] = (steps, since if steps == seen else now)

    def take(self, healthy: Iterable[Hashable]) -> float | None:
        """The longest pause of these writers since the last call; None if none of them has run."""
        longest, self._longest = self._longest, {}
        return max((round(longest[writer], 1) for writer in healthy if writer in longest), default=None)
