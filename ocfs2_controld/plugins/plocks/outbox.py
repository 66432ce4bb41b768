"""What the mind has to say to other nodes."""

from typing import Final

from protocol.plocks import LockWord

MOST_KEPT: Final = 64
"""Words that may wait for a message to go with."""


class LockOutbox:
    """Words, in their order.

    Args:
        serial: where this daemon's serials begin: far from any predecessor's, whose answers may still come.

    Attributes:
        due: whether they are to be sent now.
    """

    def __init__(self, serial: int) -> None:
        self.due = False
        self._words: list[LockWord] = []
        self._serial = serial

    def serial(self) -> int:
        """A name for a question."""
        self._serial += 1
        return self._serial

    def say(self, word: LockWord, *, urgent: bool = True) -> None:
        """Say a word. One that is not urgent goes with the next that is."""
        self._words.append(word)
        self.due = self.due or urgent or len(self._words) > MOST_KEPT

    def take(self) -> list[LockWord]:
        """All words, to be sent."""
        words, self._words, self.due = self._words, [], False
        return words
