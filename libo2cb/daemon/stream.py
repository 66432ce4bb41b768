"""A connected Unix stream socket that carries 256-byte records, some of them with a descriptor.

All resources are bounded. At most one partial record is buffered, with a timeout. The output queue has a limit, and
reading pauses while it is long, so a peer that does not read its replies blocks itself. Each wake-up reads at most one
record, so a fast peer cannot starve the others.

Descriptors (SCM_RIGHTS, unix(7)): a record with a descriptor is sent with its own sendmsg, which the kernel keeps in
one piece. The reader never asks for more than the rest of the current record, so a descriptor that arrives belongs to
that record. A plain recv() silently drops descriptors, which is correct when none are wanted.
"""

import asyncio
import errno
import socket
from collections import deque
from collections.abc import Callable
from enum import StrEnum
from typing import Final, Protocol

from libo2cb.kernel.locks import Descriptor, receive, send_with_descriptor
from protocol.framing import RECORD, Decoder
from protocol.frozen import frozen

_CHUNK: Final = 64 * RECORD  # bytes per system call
_CHUNKS: Final = 32  # system calls per wake-up
_RETRY_SECONDS: Final = 0.1
_PEER_CLOSED: Final = frozenset({errno.EPIPE, errno.ECONNRESET})
_OUT_OF_MEMORY: Final = frozenset({errno.ENOBUFS, errno.ENOMEM})


class StreamEnd(StrEnum):
    """Why a stream ended."""

    ENDED = "the peer closed it"
    FAILED = "the socket failed"
    HALF_RECORD = "a partial record was never completed"
    OVERFLOW = "the peer does not read its replies"
    NOT_FLUSHED = "the peer did not read the last reply in time"
    HANDLER_FAILED = "internal error"
    CLOSED = "closed locally"


class Violation(StrEnum):
    """A protocol or limit violation by a peer; counted for status."""

    TOO_MANY_CONNECTIONS = "too_many_connections"
    TOO_MANY_REQUESTS = "too_many_requests"
    OUT_OF_DESCRIPTORS = "out_of_descriptors"
    HALF_RECORD = "half_record"
    OVERFLOW = "overflow"
    NOT_FLUSHED = "not_flushed"
    DESCRIPTORS_LOST = "descriptors_lost"
    UNTRUSTED_SERVER = "untrusted_server"


@frozen
class Limits:
    """The resource limits of one stream.

    Attributes:
        out_bytes: the maximum size of the output queue. Exceeding it closes the stream.
        pause_bytes: reading pauses while the output queue is larger than this.
        half_record: seconds within which a partial record must be completed.
        flush: seconds that the peer gets to read the last reply.
        burst: the most records that one wake-up reads. A stream with a gate reads only one.
    """

    out_bytes: int = 4 << 20
    pause_bytes: int = 64 << 10
    half_record: float = 30.0
    flush: float = 30.0
    burst: int = 1


class Budget:
    """A limit on queued output bytes that several streams (those of one uid) share."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self.used = 0

    def take(self, size: int) -> bool:
        """Reserve `size` bytes. Return False if that would exceed the limit."""
        if self.used + size > self.limit:
            return False
        self.used += size
        return True

    def release(self, size: int) -> None:
        """Release `size` bytes."""
        self.used -= size


class Owner(Protocol):
    """The callbacks of a stream."""

    def received(self, text: bytes, descriptor: Descriptor | None) -> None:
        """Handle a record's text, up to the first NUL. The owner must close the descriptor."""

    def ended(self, cause: StreamEnd) -> None:
        """Called once after the stream has closed, from the loop and never from inside another call."""

    def violated(self, violation: Violation) -> None:
        """Called when the peer commits a violation."""


class RecordStream:
    """A connected, nonblocking record socket, served by the running loop.

    Args:
        sock: the socket. The stream closes it.
        owner: the callbacks.
        descriptors: whether records may carry descriptors.
        budget: an output limit shared with other streams.
        gate: runs each read, now or later, and returns whether it was now. See `Throttle.submit`.
    """

    def __init__(
        self,
        sock: socket.socket,
        owner: Owner,
        limits: Limits,
        *,
        descriptors: bool,
        budget: Budget | None = None,
        gate: Callable[[Callable[[], None]], bool] | None = None,
    ) -> None:
        sock.setblocking(False)
        self.undelivered = 0
        """Records that were to be sent and never reached the socket."""
        self._loop = asyncio.get_running_loop()
        self._sock = sock
        self._fd = sock.fileno()  # the loop looks up a number faster than a socket
        self._owner = owner
        self._limits = limits
        self._wants_descriptors = descriptors
        self._budget = budget
        self._gate = gate
        self._at_gate = False
        self._decoder = Decoder()
        self._came: Descriptor | None = None  # the descriptor received with the partial record
        self._out: deque[tuple[bytes, Descriptor | None]] = deque()  # each entry holds whole records
        self._queued = 0  # bytes in _out
        self._sent = 0  # bytes of the first entry that are already sent
        self._reading = False
        self._writing = False
        self._flushing = False
        self._closed = False
        self._half_timer: asyncio.TimerHandle | None = None
        self._flush_timer: asyncio.TimerHandle | None = None
        self._retry_timer: asyncio.TimerHandle | None = None
        self._read_or_pause()

    @property
    def closed(self) -> bool:
        """Whether the stream is closed."""
        return self._closed

    @property
    def waiting(self) -> int:
        """Bytes queued for sending."""
        return self._queued - self._sent

    def send(self, records: bytes, descriptor: Descriptor | None = None) -> bool:
        """Send records, now or as soon as the peer reads. Many records are batched into few system calls.

        Args:
            records: one or more, of 256 bytes each; exactly one if there is a descriptor.
            descriptor: passed with the record. The stream takes ownership, and closes it once it is sent or dropped.

        Returns:
            False if they cannot all be sent: the stream was closed, or has just been closed because its queue is full.

        Raises:
            ValueError: the length is wrong.
        """
        size = len(records)
        if size % RECORD or not size or (descriptor is not None and size != RECORD):
            raise ValueError(f"a record has {RECORD} bytes, not {size}")
        if self._closed or self._flushing:
            self._drop(size, descriptor)
            return False
        within = self.waiting + size <= self._limits.out_bytes
        if not within or (self._budget is not None and not self._budget.take(size)):
            self._drop(size, descriptor)
            self._owner.violated(Violation.OVERFLOW)
            self.close(StreamEnd.OVERFLOW)
            return False
        self._out.append((records, descriptor))
        self._queued += size
        if self._writing or self._retry_timer is not None:
            self._read_or_pause()
        else:
            self._flush()
        return not self._closed

    def close_after_flush(self) -> None:
        """Stop reading, send the queued records, and close, after `Limits.flush` seconds at the latest."""
        if self._closed or self._flushing:
            return
        self._flushing = True
        if not self._out:
            self.close(StreamEnd.CLOSED)
            return
        self._read_or_pause()
        self._flush_timer = self._loop.call_later(self._limits.flush, self._not_flushed)

    def close(self, cause: StreamEnd = StreamEnd.CLOSED) -> None:
        """Close at once. The owner is notified once, from the loop. Queued records count as undelivered."""
        if self._closed:
            return
        self._closed = True
        if self._reading:
            self._loop.remove_reader(self._fd)
        if self._writing:
            self._loop.remove_writer(self._fd)
        for timer in (self._half_timer, self._flush_timer, self._retry_timer):
            if timer is not None:
                timer.cancel()
        if self._budget is not None:
            self._budget.release(self._queued)
        for records, descriptor in self._out:
            self._drop(len(records), descriptor)
        self.undelivered -= self._sent // RECORD
        self._out.clear()
        self._queued = self._sent = 0
        if self._came is not None:
            self._came.close()
            self._came = None
        self._sock.close()
        self._loop.call_soon(self._owner.ended, cause)

    def _drop(self, size: int, descriptor: Descriptor | None) -> None:
        self.undelivered += size // RECORD
        if descriptor is not None:
            descriptor.close()

    def _read_or_pause(self) -> None:
        """Enable reading, unless the stream is closing or throttled, or the peer has too many unread replies."""
        wanted = not (self._closed or self._flushing or self._at_gate) and self.waiting <= self._limits.pause_bytes
        if wanted and not self._reading:
            self._loop.add_reader(self._fd, self._enter_gate if self._gate else self._read_burst)
        elif not wanted and self._reading:
            self._loop.remove_reader(self._fd)
        self._reading = wanted
        self._watch_half()

    def _watch_half(self) -> None:
        """Time a partial record from its first byte, so that trickling bytes does not extend the deadline.

        The timer does not run while reading is paused, because that delay is ours.
        """
        waits = self._reading and self._decoder.pending > 0
        if waits and self._half_timer is None:
            self._half_timer = self._loop.call_later(self._limits.half_record, self._half_for_too_long)
        elif not waits:
            self._forget_half()

    def _forget_half(self) -> None:
        if self._half_timer is not None:
            self._half_timer.cancel()
            self._half_timer = None

    def _half_for_too_long(self) -> None:
        self._owner.violated(Violation.HALF_RECORD)
        self.close(StreamEnd.HALF_RECORD)

    def _enter_gate(self) -> None:
        if self._gate and not self._gate(self._pass_gate):
            self._at_gate = True
            self._read_or_pause()

    def _pass_gate(self) -> None:
        self._at_gate = False
        if not self._closed and not self._flushing:
            self._read_record()
        if not self._closed:
            self._read_or_pause()

    def _read_burst(self) -> None:
        """Further data stays in the socket until the next wake-up, so that other connections get their turn."""
        for count in range(self._limits.burst):
            if self._closed or not self._reading or not self._read_record(may_end=not count):
                return

    def _read_record(self, *, may_end: bool = True) -> bool:
        """Read one record, or the available part of it. Return whether there was anything.

        Args:
            may_end: False leaves the end of the stream to the next wake-up, so the last record can still be answered.
        """
        try:
            data = self._receive(RECORD - self._decoder.pending)
        except (BlockingIOError, InterruptedError):
            return False
        except OSError as error:
            self._fail(error)
            return False
        if not data:
            if may_end:
                self._end()
            return False
        for text in self._decoder.feed(data):
            self._forget_half()
            descriptor, self._came = self._came, None
            self._deliver(text, descriptor)
        self._watch_half()
        return True

    def _receive(self, size: int) -> bytes:
        if not self._wants_descriptors:
            return self._sock.recv(size)
        data, descriptors, flags = receive(self._sock, size)
        if flags & socket.MSG_CTRUNC:
            self._owner.violated(Violation.DESCRIPTORS_LOST)
        for descriptor in descriptors:
            if self._came is None:
                self._came = descriptor
                continue
            # A record may carry only one descriptor, but one sent in pieces could bring a descriptor with each.
            descriptor.close()
            self._owner.violated(Violation.DESCRIPTORS_LOST)
        return data

    def _fail(self, error: OSError) -> None:
        self.close(StreamEnd.ENDED if error.errno in _PEER_CLOSED else StreamEnd.FAILED)

    def _end(self) -> None:
        if self._decoder.pending:
            self._owner.violated(Violation.HALF_RECORD)
        self.close(StreamEnd.ENDED)

    def _deliver(self, text: bytes, descriptor: Descriptor | None) -> None:
        try:
            self._owner.received(text, descriptor)
        except Exception as error:  # noqa: BLE001 (a bug in the owner must not affect other connections)
            self.close(StreamEnd.HANDLER_FAILED)
            self._loop.call_exception_handler(
                {"message": f"a record could not be handled: {text!r}", "exception": error}
            )

    def _flush(self) -> None:
        self._retry_timer = None
        for turn in range(_CHUNKS):
            if not self._out:
                break
            try:
                size = self._send_some()
            except (BlockingIOError, InterruptedError):
                break
            except OSError as error:
                if error.errno not in _OUT_OF_MEMORY:
                    self._fail(error)
                    return
                size = 0
            if size:
                self._count_sent(size)
            elif self._writing and turn == 0:
                # The socket is writable, but the kernel has run out of something, such as in-flight descriptors.
                # Waiting for writability would spin.
                self._retry_timer = self._loop.call_later(_RETRY_SECONDS, self._flush)
                break
            else:
                break
        self._set_writing(wanted=bool(self._out) and self._retry_timer is None)
        if self._flushing and not self._out:
            self.close(StreamEnd.CLOSED)
        else:
            self._read_or_pause()

    def _send_some(self) -> int:
        first, descriptor = self._out[0]
        if descriptor is not None and self._sent == 0:
            return send_with_descriptor(self._sock, first, descriptor.fileno())
        if self._sent == 0 and len(self._out) == 1 and len(first) <= _CHUNK:
            return self._sock.send(first)
        return self._sock.sendmsg(self._chunk())

    def _chunk(self) -> list[memoryview]:
        """Return the next bytes to send, up to the next descriptor."""
        pieces: list[memoryview] = []
        room, start = _CHUNK, self._sent
        for records, descriptor in self._out:
            if room <= 0 or (pieces and descriptor is not None):
                break
            pieces.append(memoryview(records)[start : start + room])
            room -= len(pieces[-1])
            start = 0
        return pieces

    def _count_sent(self, size: int) -> None:
        self._sent += size
        while self._out and self._sent >= len(self._out[0][0]):
            records, descriptor = self._out.popleft()
            self._sent -= len(records)
            self._queued -= len(records)
            if self._budget is not None:
                self._budget.release(len(records))
            if descriptor is not None:
                descriptor.close()

    def _set_writing(self, *, wanted: bool) -> None:
        if wanted and not self._writing:
            self._loop.add_writer(self._fd, self._flush)
        elif not wanted and self._writing:
            self._loop.remove_writer(self._fd)
        self._writing = wanted

    def _not_flushed(self) -> None:
        self._owner.violated(Violation.NOT_FLUSHED)
        self.close(StreamEnd.NOT_FLUSHED)
