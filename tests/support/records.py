"""Reads the records of the ordering socket with their descriptors, as a client of o2cb_controld."""

import socket

from libo2cb.kernel.locks import RECORD, Descriptor, receive
from protocol.frozen import frozen


@frozen
class Received:
    """A record from the ordering socket.

    Attributes:
        descriptor: the descriptor that came with it; the recipient of the record owns it.
        lost: a descriptor was dropped for lack of free descriptor numbers; repeat the request.
    """

    record: bytes
    descriptor: Descriptor | None = None
    lost: bool = False


class StrayDescriptorError(ConnectionError):
    """The peer sent descriptors that belong to no single record; close the connection."""


class RecordReceiver:
    """Reads records and their descriptors from a nonblocking stream socket.

    It never reads past the end of a record. So a descriptor always belongs to the current record, and a grant is never
    paired with an adjacent one, however many arrive in a burst.

    Args:
        sock: the socket; nothing else may read from it.
        size: the record size in bytes.
    """

    def __init__(self, sock: socket.socket, size: int = RECORD) -> None:
        self._sock = sock
        self._size = size
        self._part = b""
        self._descriptor: Descriptor | None = None
        self._lost = False
        self.ended = False
        """Whether the peer has closed the connection, possibly in the middle of a record."""

    def next(self) -> Received | None:
        """Return the next complete record, or None if there is none yet or the connection has ended.

        Raises:
            StrayDescriptorError: more than one descriptor came for one record. All of them are closed.
            OSError: the connection is broken.
        """
        while len(self._part) < self._size:
            try:
                data, descriptors, flags = receive(self._sock, self._size - len(self._part))
            except BlockingIOError:
                return None
            held = [self._descriptor] if self._descriptor else []
            if len(held) + len(descriptors) > 1:
                self.close()
                for descriptor in descriptors:
                    descriptor.close()
                raise StrayDescriptorError(f"{len(held) + len(descriptors)} descriptors came with one record")
            if descriptors:
                self._descriptor = descriptors[0]
            self._lost = self._lost or bool(flags & socket.MSG_CTRUNC)
            if not data:
                self.ended = True
                return None
            self._part += data
        received = Received(self._part, self._descriptor, self._lost)
        self._part, self._descriptor, self._lost = b"", None, False
        return received

    def close(self) -> None:
        """Close the descriptor of an incomplete record. The caller still owns the socket."""
        if self._descriptor:
            self._descriptor.close()
            self._descriptor = None
