"""Measures for how long the writers of healthy nodes stand still, and for how long their volumes are stopped. Pure."""

from collections.abc import Hashable, Iterable, Mapping
from typing import Any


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


def longest_stop(log: Iterable[Mapping[str, Any]], since: int = 0) -> float | None:
    """The longest time for which a daemon has kept a volume stopped, in seconds; None if it has started none again.

    Args:
        log: its lines.
        since: only a start from this line on counts.
    """
    stopped_at: dict[str, int] = {}
    seconds = []
    for number, line in enumerate(log):
        if line["event"] == "group_stopped":
            stopped_at.setdefault(line["fs"], line["mono"])
        elif line["event"] in {"group_started", "left"} and line["fs"] in stopped_at:
            began = stopped_at.pop(line["fs"])
            if line["event"] == "group_started" and number >= since:
                seconds.append(round((line["mono"] - began) / 1e9, 1))
    return max(seconds, default=None)
