"""The records that wait to be sent to other nodes."""

from typing import Final

from protocol.plocks import LockRecord, Verb, pack_record, unpack_record

MAX_DELAYED: Final = 64
"""The most records that may wait for a message to travel with."""


class Outbox:
    """The records for other nodes, in the order in which they are to be sent.

    Args:
        serial: where this daemon's serials begin: far from those of any predecessor, whose answers may still arrive.

    Attributes:
        records: each one packed.
        due: whether they must be sent now.
        clock: the Lamport time, for places in line.
    """

    def __init__(self, serial: int) -> None:
        self.records: list[bytes] = []
        self.due = False
        self.clock = 0
        self._serial = serial

    def next_serial(self) -> int:
        """Return a new identifier for an ASK, a WHICH or a LIST."""
        self._serial += 1
        return self._serial

    def add(self, record: LockRecord, *, urgent: bool = True) -> None:
        """Queue a record. One that is not urgent is sent with the next that is."""
        self.records.append(pack_record(*record))
        self.due = self.due or urgent or len(self.records) > MAX_DELAYED

    def add_packed(self, record: bytes) -> None:
        """Queue an urgent record that is packed already."""
        self.records.append(record)
        self.due = True

    def retract_busy(self, fsid: int, node: int, serial: int) -> None:
        """Remove the BUSY for a request that is about to get its GIVE, if that is the last record."""
        if self.records and unpack_record(self.records[-1])[:4] == (Verb.BUSY, node, fsid, serial):
            self.records.pop()

    def take(self) -> list[bytes]:
        """Remove and return all records."""
        records, self.records, self.due = self.records, [], False
        return records
