"""Decides when a fence that keeps failing passes from one member to the next. Pure.

The fault may be the caller's own, such as a dead management port or an old password. So after two failures a node tells
the others that it cannot fence, which makes the next one the fencer. It takes the fence back when the higher nodes have
had two attempts each. The highest never passes, so some node always tries.

Each node doubles its pause with each of its failures, so that a short fault of the device is soon over. It counts that
pause from the last failure of any node, because a BMC locks its account after too many failed logins.

fence/coordinator.py applies this to lost nodes, and plugins/stuck to stuck ones.
"""

from typing import Final

from ocfs2_controld.core.settings import Settings
from protocol.frozen import frozen

ATTEMPTS: Final = 2
"""The number of attempts that a node makes in one turn."""
MAX_DOUBLINGS: Final = 64
"""Cap on the backoff exponent: a power switch can be down for a weekend, and 2**1024 overflows a float."""


def retry_pause(failures: int, settings: Settings) -> float:
    """Return the seconds from the last failure to the next attempt of a node that has failed this often."""
    doublings = min(failures - 1, MAX_DOUBLINGS)
    return min(settings.max_fence_retry, settings.fence_retry_seconds * 2.0**doublings)


@frozen
class Turn:
    """Where a node that has tried a fence stands in the round.

    Attributes:
        awaited: how many more attempts of other nodes it waits for; 0 if it has not passed the fence on.
    """

    awaited: int = 0

    def after_own_failure(self, failures: int, successors: int) -> "Turn":
        """Return the turn after this node's attempt has failed. The fence is passed on if that was the turn's last.

        `successors` is the number of higher nodes that are able to fence.
        """
        return Turn(ATTEMPTS * successors if failures % ATTEMPTS == 0 else 0)

    def after_other_attempt(self) -> "Turn":
        """Return the turn after another node has made an attempt."""
        return Turn(max(0, self.awaited - 1))

    def postponed(self, failures: int, due: float, now: float, settings: Settings) -> float:
        """Return when this node's next attempt is due, now that one of another node has failed.

        A restarted daemon begins with short pauses again. After the first round, this node makes up for those.
        """
        makes_up = self.awaited > 0 and failures > ATTEMPTS
        if makes_up:
            return max(due, now) + retry_pause(failures, settings)
        return max(due, now + retry_pause(failures, settings))


FIRST_TURN: Final = Turn()
"""The turn of a node that has not passed the fence on, or has taken it back."""


def waits_until(due: float, settings: Settings) -> float:
    """Return when a node takes a fence back that nobody else is trying, as when the next node's daemon hangs."""
    return due + settings.max_fence_retry
