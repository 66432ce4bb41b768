"""The simulated kernel's journal: one JSON line for each call that changes the tree, or tries to.

A line is written under the tree's lock before the call takes effect, with the errno already decided. So only the last
line can lack its effect, if its writer was killed in between. The next caller detects that from the tree and adds an
"undone" line. Skipping the undone lines gives the true history of the tree.

Fields of a line:

    seq      counts from 1, without gaps
    mono     time.monotonic_ns() when it was written
    pid      the caller's pid
    call     mkdir, rmdir, symlink, unlink or write; boot, clear and power_off; undone
    path     relative to the cluster root; "" for calls on the whole tree
    errno    0, or the error
    number, address, port, local   the node's attributes before the call, if the call concerns a node or its link
    target   symlink: the path of the node
    value    write: the value written, truncated to 200 characters; content: what the attribute reads afterwards
    boot     boot: the new boot id
    why      power_off: the reason
    undoes   undone: the seq of the line that had no effect
"""

import contextlib
import json
import os
import time
from pathlib import Path
from types import TracebackType
from typing import Any, Self

Entry = dict[str, Any]

_TAIL = 1 << 16
"""Longer than any line: a path has at most three names of 255 bytes, each byte six characters in JSON."""
_ORDINARY_TAIL = 1 << 10
"""Longer than most lines."""
_encode = json.JSONEncoder(separators=(",", ":")).encode


class Journal:
    """The journal, open for writing. The caller must hold the tree's lock."""

    def __init__(self, path: Path) -> None:
        self._fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o644)
        self._last = self._read_last()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _t: type[BaseException] | None, _e: BaseException | None, _b: TracebackType | None) -> None:
        os.close(self._fd)

    @property
    def last(self) -> Entry | None:
        """The last line."""
        return self._last

    def append(self, entry: Entry) -> None:
        """Append a line, prefixed with seq, mono and pid."""
        seq = 1 + (self._last["seq"] if self._last else 0)
        self._last = {"seq": seq, "mono": time.monotonic_ns(), "pid": os.getpid(), **entry}
        line = _encode(self._last).encode() + b"\n"
        while line:
            line = line[os.write(self._fd, line) :]

    def _read_last(self) -> Entry | None:
        size = os.fstat(self._fd).st_size
        for length in (_ORDINARY_TAIL, _TAIL):
            start = max(0, size - length)
            tail = os.pread(self._fd, size - start, start)
            whole = tail.rfind(b"\n") + 1
            begin = tail.rfind(b"\n", 0, max(whole - 1, 0)) + 1
            if begin or not start:
                break
        if whole != len(tail):
            # A writer was killed inside write(2). The effect would have followed the line, so truncating loses nothing.
            os.ftruncate(self._fd, start + whole)
        return dict(json.loads(tail[begin:whole])) if whole else None


def read_from(path: Path, offset: int, upto: int) -> tuple[list[Entry], int]:
    """Return the lines from a byte offset through sequence number `upto`, and the offset after them."""
    entries: list[Entry] = []
    with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
        file.seek(offset)
        for line in file:
            if not line.endswith(b"\n") or (entry := json.loads(line))["seq"] > upto:
                break
            entries.append(entry)
            offset += len(line)
    return entries, offset


def effects(entries: list[Entry]) -> list[Entry]:
    """Return the lines that changed the tree: errno 0 and not undone."""
    undone = {entry["undoes"] for entry in entries if entry["call"] == "undone"}
    return [
        entry for entry in entries if entry["errno"] == 0 and entry["seq"] not in undone and entry["call"] != "undone"
    ]
