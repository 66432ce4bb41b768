"""Non-blocking logging to stderr: one line per event, as JSON or in a human-readable format.

The fields are an interface. Each line has time (UTC, ISO 8601 with microseconds), mono (nanoseconds of CLOCK_MONOTONIC,
which order the lines of one machine), boot, node, daemon, incarnation, event and level, then the event's own fields as
listed in `libo2cb.events`. Order across nodes comes from the change and ring fields, never from clocks.

A line is formatted once, where the event happens, and written by a dedicated thread. If the reader of stderr cannot
keep up, lines are dropped and counted, and the count is logged as soon as there is room.
"""

import asyncio
import json
import os
import re
import select
import threading
import time
from collections import deque
from collections.abc import Callable, MutableMapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from queue import SimpleQueue
from typing import Any, Final, Literal, cast

from libo2cb.daemon import journal
from libo2cb.events import Event, Field, Log, log
from libo2cb.imports import without

with without("rich"):
    import structlog

QUEUE_BYTES: Final = 4 << 20
FLUSH_SECONDS: Final = 2.0
PACE_SECONDS: Final = 0.002
"""How long a line may wait to be batched with others."""
RING_BYTES: Final = 1 << 20
"""Size of the in-memory buffer of recent log lines, for DUMP."""
MAX_VIOLATIONS: Final = 200
"""Burst limit for warnings about invalid requests. Any user can trigger them, and could otherwise flood the log."""
VIOLATION_SECONDS: Final = 60.0
"""Beyond the burst limit, one warning is logged per this interval, with the number that were suppressed."""
_CUT: Final = b" [cut]\n"
_ORDINARY_LINE: Final = 1024
_BATCH_BYTES: Final = 64 << 10
_BASE: Final = frozenset({"time", "mono", "boot", "node", "daemon", "incarnation", "event", "level"})
_SEVERITY: Final = {"debug": 10, "info": 20, "warning": 30, "error": 40}

_PLAIN: Final = re.compile(r'[^ "=\[\]\\]+').fullmatch
_json: Final = json.JSONEncoder(separators=(",", ":")).encode

Fields = MutableMapping[str, Any]


class LineRing:
    """A log buffer that keeps the newest whole lines up to a size limit.

    Args:
        limit: the size in bytes. A line longer than a quarter of that is truncated and marked.

    Attributes:
        shown: converts a line to readable form when the buffer is read; None if the lines are readable already.
    """

    def __init__(self, limit: int = RING_BYTES) -> None:
        self.limit = limit
        self.shown: Callable[[bytes], bytes] | None = None
        self._lines: deque[bytes] = deque()
        self._size = 0

    def append(self, line: bytes) -> None:
        """Add a line, with a final newline if it lacks one, and drop the oldest lines that no longer fit."""
        line = line if line.endswith(b"\n") else line + b"\n"
        longest = self.limit // 4
        if len(line) > longest:
            line = line[: max(longest - len(_CUT), 0)] + _CUT
        self._lines.append(line)
        self._size += len(line)
        while self._size > self.limit:
            self._size -= len(self._lines.popleft())

    def text(self) -> bytes:
        """Return all lines, oldest first."""
        return b"".join(self._lines if self.shown is None else map(self.shown, self._lines))

    @property
    def size(self) -> int:
        """Total size of the lines, in bytes."""
        return self._size


@dataclass(slots=True)
class Origin:
    """Identifies the source of a log. Fields that are unknown at startup are filled in later.

    Attributes:
        incarnation: identifies this run of the daemon.
    """

    daemon: str
    incarnation: str
    boot: str = ""
    node: str = ""


class Writer:
    """Writes whole lines to a descriptor, in order, from a thread. The queue is bounded, and callers never block.

    On an event loop, the thread is woken PACE_SECONDS after a line, once for all lines queued by then. If woken at
    once, it would take the GIL from the loop: A logs ten lines while it handles a node failure, and would stall each
    time for longer than the line took to format. Without an event loop, the thread is woken at once.

    Args:
        descriptor: the destination, which is left open.
        limit: the maximum number of queued bytes.
    """

    def __init__(self, descriptor: int, limit: int = QUEUE_BYTES) -> None:
        self._descriptor = descriptor
        self._limit = limit
        # No lock is shared with the thread, because callers would block on it. Each side has its own counters.
        self._lines: deque[bytes] = deque()
        self._calls: SimpleQueue[threading.Event | None] = SimpleQueue()
        """Wakes the thread. It sets an Event once all earlier lines are written, and exits on None."""
        self._called = False
        self._putting = threading.Lock()
        self._taken = 0  # bytes queued in total
        self._refused = 0  # lines dropped because the queue was full
        self._done = 0  # queued bytes that have been written or discarded
        self._unread = 0  # lines dropped because the write failed
        self._ending = False
        self._thread = threading.Thread(target=self._run, name="log", daemon=True)
        self._thread.start()

    @property
    def dropped(self) -> int:
        """Lines dropped since the start."""
        return self._refused + self._unread

    def put(self, line: bytes) -> bool:
        """Queue a line. Return False if it was dropped."""
        with self._putting:
            if self._ending or self._waiting + len(line) > self._limit:
                self._refused += 1
                return False
            self._taken += len(line)
            self._lines.append(line)
            if self._called:
                return True
            self._called = True
        try:
            asyncio.get_running_loop().call_later(PACE_SECONDS, self._call)
        except RuntimeError:  # this thread has no running event loop
            self._call()
        return True

    def has_room(self) -> bool:
        """Whether a line of ordinary length would be accepted."""
        return not self._ending and self._waiting + _ORDINARY_LINE <= self._limit

    def flush(self, seconds: float = FLUSH_SECONDS) -> bool:
        """Wait up to `seconds` for the queued lines to be written, and return whether they were."""
        written = threading.Event()
        if self._thread.is_alive():
            self._calls.put(written)
            written.wait(seconds)
        return not self._waiting

    def close(self, seconds: float = FLUSH_SECONDS) -> bool:
        """Stop accepting lines, and wait up to `seconds` for the queued ones.

        Returns:
            Whether all were written.
        """
        with self._putting:
            self._ending = True
            self._calls.put(None)
        self._thread.join(seconds)
        return not self._thread.is_alive() and not self._waiting

    @property
    def _waiting(self) -> int:
        return self._taken - self._done

    def _call(self) -> None:
        self._calls.put(threading.Event())

    def _run(self) -> None:
        ended = False
        while not ended:
            written = self._calls.get()
            ended = written is None
            self._called = False  # from here on, a new line wakes the thread again
            while lines := self._batch():
                if not self._write(b"".join(lines)):
                    self._unread += len(lines)
                self._done += sum(map(len, lines))
            if written is not None:
                written.set()

    def _batch(self) -> list[bytes]:
        """Dequeue the lines for one write call."""
        lines: list[bytes] = []
        size = 0
        while self._lines and size < _BATCH_BYTES:
            lines.append(self._lines.popleft())
            size += len(lines[-1])
        return lines

    def _write(self, lines: bytes) -> bool:
        """Write everything, retrying after partial writes. Return False on an error, such as a closed reader."""
        rest = memoryview(lines)
        while rest:
            try:
                rest = rest[os.write(self._descriptor, rest) :]
            except BlockingIOError:
                # Another process that shares our stderr may have made it nonblocking.
                ready = select.poll()
                ready.register(self._descriptor, select.POLLOUT)
                ready.poll()
            except OSError:
                return False
        return True


class Logger:
    """The daemon's log.

    Args:
        origin: the source of the log.
        form: "human" or "json".
        level: the lowest level that is written. The log buffer keeps all levels, and shows them in the human form.
        descriptor: the destination.
        ring: the log buffer, for DUMP.
        limit: the maximum number of queued bytes.
        hear: also called with each entry.
        syncs: whether to have the journal synced before a likely reset, if the log goes there.
    """

    def __init__(
        self,
        origin: Origin,
        *,
        form: Literal["human", "json"] = "human",
        level: str = "info",
        descriptor: int = 2,
        ring: LineRing | None = None,
        limit: int = QUEUE_BYTES,
        hear: Callable[[Log], None] = lambda _: None,
        syncs: bool = False,
    ) -> None:
        self.origin = origin
        self._hear = hear
        self.ring = LineRing() if ring is None else ring
        if form == "json":
            self.ring.shown = _as_human
        self._least = _SEVERITY[level]
        self._writer = Writer(descriptor, limit)
        self._prefixes = journal.prefixes(descriptor)
        self._sync = journal.JournalSync(self.flush) if syncs and journal.reads(descriptor) else None
        self._told = 0
        self._violation_credit, self._violation_at, self._violations_skipped = float(MAX_VIOLATIONS), 0.0, 0
        self._second = (0, "")
        self._lock = threading.RLock()
        render = _render_human if form == "human" else _render_json
        processors = [self._stamp, render, self._keep, self._filter]
        self._logger = _EntryLogger(self._writer, cast("list[structlog.typing.Processor]", processors), {})

    @property
    def dropped(self) -> int:
        """Lines dropped since the start, for status."""
        return self._writer.dropped

    def write(self, entry: Log) -> None:
        """Log one event without blocking."""
        with self._lock:  # keeps mono, the log buffer and the output in the same order across threads
            self._log_dropped()
            if entry.event is not Event.VIOLATION or entry.level != "warning" or self._admit_violation():
                self._logger.emit(entry)
        if self._sync:
            self._sync.observe(entry)
        self._hear(entry)

    def flush(self, seconds: float = FLUSH_SECONDS) -> bool:
        """Wait up to `seconds` for the log to be written, and return whether it was. Call it from a thread."""
        return self._writer.flush(seconds)

    def close(self, seconds: float = FLUSH_SECONDS) -> bool:
        """Write the queued lines, waiting up to `seconds`, and return whether all were written."""
        with self._lock:
            self._log_dropped()
        return self._writer.close(seconds)

    def _admit_violation(self) -> bool:
        now = time.monotonic()
        credit = min(MAX_VIOLATIONS, self._violation_credit + (now - self._violation_at) / VIOLATION_SECONDS)
        admitted = credit >= 1
        self._violation_credit, self._violation_at = credit - admitted, now
        if not admitted:
            self._violations_skipped += 1
        elif skipped := self._violations_skipped:
            self._violations_skipped = 0
            self._logger.emit(
                log(Event.LOGS_DROPPED, level="warning", count=skipped, cause="too many invalid requests")
            )
        return admitted

    def _log_dropped(self) -> None:
        lost = self._writer.dropped - self._told
        if lost and self._writer.has_room():
            self._told += lost
            self._logger.emit(log(Event.LOGS_DROPPED, level="warning", count=lost, cause="the log is read too slowly"))

    # structlog's processors, in order.

    def _stamp(self, _writer: Writer, level: str, fields: Fields) -> Fields:
        """Return the common fields, then the event's own. An event field with a common name gets a "_"."""
        origin = self.origin
        stamped: Fields = {
            "time": self._time(),
            "mono": time.monotonic_ns(),
            "boot": origin.boot,
            "node": origin.node,
            "daemon": origin.daemon,
            "incarnation": origin.incarnation,
            "event": fields["event"],
            "level": level,
        }
        for name, value in fields["own"]:
            stamped[f"{name}_" if name in _BASE else name] = value
        return stamped

    def _keep(self, _writer: Writer, _level: str, line: bytes) -> bytes:
        self.ring.append(line)
        return line

    def _filter(self, _writer: Writer, level: str, line: bytes) -> bytes:
        if _SEVERITY[level] < self._least:
            raise structlog.DropEvent
        return self._prefixes[level] + line

    def _time(self) -> str:
        """Return the current time in ISO 8601. All but the microseconds is cached, as it rarely changes."""
        second, rest = divmod(time.time_ns() // 1000, 1_000_000)
        if second != self._second[0]:
            self._second = (second, datetime.fromtimestamp(second, UTC).isoformat()[:-6])
        return f"{self._second[1]}.{rest:06d}Z"


class _EntryLogger(structlog.BoundLoggerBase):
    """Passes a log entry through the processors, and the resulting line to a Writer."""

    def emit(self, entry: Log) -> None:
        with suppress(structlog.DropEvent):
            line, _ = self._process_event(entry.level, entry.event.value, {"own": entry.fields})
            self._logger.put(*line)


def _render_json(_writer: Writer, _level: str, fields: Fields) -> bytes:
    return _json(fields).encode("ascii") + b"\n"


def _render_human(_writer: Writer, _level: str, fields: Fields) -> bytes:
    return human(fields)


def human(fields: Fields) -> bytes:
    """Format a human-readable line: time, level, node, daemon, event, then name=value pairs, quoted if ambiguous."""
    words = [fields["time"], f"{fields['level']:<7}", fields["node"] or "-", fields["daemon"], fields["event"]]
    words += [f"{name}={_shown(value)}" for name, value in fields.items() if name not in _BASE]
    return " ".join(words).encode("utf-8", "backslashreplace") + b"\n"


def _as_human(line: bytes) -> bytes:
    """Convert a JSON line to the human-readable form. A truncated line is returned unchanged."""
    try:
        return human(json.loads(line))
    except ValueError:
        return line


def _shown(value: Field) -> str:
    if isinstance(value, str):
        if value.isalnum() or (_PLAIN(value) and value.isprintable()):
            return value
        # Untrusted bytes (device and program names) get here, and must not end the line or move the cursor.
        return json.dumps(value, ensure_ascii=not value.isprintable())
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, list):
        return f"[{' '.join([_shown(each) for each in value])}]"
    return str(value)
