"""The records that wait to be sent to other nodes."""

from typing import Final

from protocol.plocks import LockRecord, Verb

MAX_DELAYED: Final = 64
"""Records that may wait for a message to travel with."""


class Outbox:
    """Records in the order in which they are to be sent.

    Args:
        serial: where this daemon's serials begin: far from those of any predecessor, whose answers may still arrive.

    Attributes:
        due: whether they must be sent now.
    """

    def __init__(self, serial: int) -> None:
        self.due = False
        self._records: list[LockRecord] = []
        self._serial = serial

    def next_serial(self) -> int:
        """Return a new identifier for a question."""
        self._serial += 1
        return self._serial

    def add(self, record: LockRecord, *, urgent: bool = True) -> None:
        """Queue a record. One that is not urgent is sent with the next that is."""
        self._records.append(record)
        self.due = self.due or urgent or len(self._records) > MAX_DELAYED

    def retract_busy(self, node: int, serial: int) -> None:
        """Remove the BUSY for a request that is about to get its GIVE, if that is the last record."""
        if self._records and (last := self._records[-1]).serial == serial and last[:2] == (Verb.BUSY, node):
            self._records.pop()

    def take(self) -> list[LockRecord]:
        """Remove and return all records."""
        records, self._records, self.due = self._records, [], False
        return records
