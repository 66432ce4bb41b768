"""Reads log entries from the journal and from files.

Three programs contribute. ocfs2_controld logs the recovery, in its JSON or its human format. corosync logs when it
lost the token, which dates the failure, and when it was paused. The kernel logs when the DLM's lock recovery is done. A
line may come bare, behind a prefix, or as a record of `journalctl -o json`.
"""

import gzip
import json
import os
import re
import subprocess
import sys
import zlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import IO, Any, Final

from libo2cb.kernel.log_prefixes import DLM
from libo2cb.programs import find_program

DAEMON: Final = "ocfs2_controld"
TOKEN_LOST: Final = "token_lost"  # noqa: S105 (corosync's token)
LOCKS_RECOVERED: Final = "locks_recovered"
PAUSED: Final = "paused"
_OF_THE_DAEMON: Final = (f"_SYSTEMD_UNIT={DAEMON}.service",)
_OF_OTHERS: Final = ("_SYSTEMD_UNIT=corosync.service", "+", "_TRANSPORT=kernel")
MAX_LINE_BYTES: Final = 1 << 20

_RELEVANT: Final = re.compile(rb"ocfs2_controld|token timed out|dlm_recover|was not scheduled|pause detected")
_TIME: Final = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:?\d\d)"
_SYSLOG: Final = re.compile(rf"(?P<time>{_TIME}|\d{{10}}\.\d+) (?P<host>\S*[^\s:]) [^\s:]+: (?P<message>.*)")
_OF_KERNEL: Final = re.compile(r"\bkernel(?::| - -) ")
_OWN: Final = re.compile(rf'\{{"|{_TIME} \w+ +\S+ {DAEMON} ')
"""Where a message of ours begins, in the JSON or the human format."""
_COLOUR: Final = re.compile(r"\x1b\[[\d;]*m")
_HUMAN: Final = re.compile(rf"(?P<time>{_TIME}) \w+ +(?P<node>\S+) {DAEMON} (?P<event>\w+)(?P<fields>.*)")
_QUOTED: Final = r'"(?:[^"\\]|\\.)*+"'
_FIELD: Final = re.compile(rf' (\w+)=({_QUOTED}|\[(?:{_QUOTED}|[^"\]])*+\]|\S*)')
_TOKEN: Final = re.compile(r"A processor failed, forming new configuration: token timed out \((\d{1,9})ms\)")
_PAUSE: Final = re.compile(r"(?:main process was not scheduled(?: \(@\d+\))?|Process pause detected) for (\d{1,9})")
_RECOVERED: Final = re.compile(rf"(?:\[ *[\d.]+\] )?{DLM}dlm_recover \d+ generation \d+ done")


class LogError(Exception):
    """A log cannot be read. The text says which one, and why."""


@dataclass(frozen=True, slots=True)
class Entry:
    """One line of a log.

    Attributes:
        time: seconds since the epoch.
        node: the node that wrote it.
        event: a value of libo2cb.events.Event, TOKEN_LOST, PAUSED or LOCKS_RECOVERED.
        fields: each as text, the way the human format spells it: "yes" and "no", and lists separated by spaces.
    """

    time: float
    node: str
    event: str
    fields: Mapping[str, str]

    def get(self, name: str) -> str:
        """A field; empty if it is missing."""
        return self.fields.get(name, "")

    @property
    def seconds(self) -> float:
        """The field "seconds"; 0 if it is missing or is no plausible duration."""
        return float(text) if re.fullmatch(r"\d{1,7}(\.\d+)?", text := self.get("seconds")) else 0.0


def read(paths: Sequence[Path], events: frozenset[str], since: float | None = None) -> list[Entry]:
    """The entries with these events, oldest first.

    Args:
        paths: files, directories to search, or "-" for stdin. With none, this machine's journal is read.
        events: the events to keep.
        since: lets journalctl skip the older lines of corosync and the kernel. Older lines of the daemon say which
            volumes were in use.

    Raises:
        LogError: a log cannot be read, or none has a line of ocfs2_controld.
    """
    found: list[tuple[str | int, Entry]] = []
    nodes: dict[str | int, str] = {}
    for index, lines in enumerate(_sources(paths, since)):
        for host, entry in filter(None, map(parse, lines)):
            if entry.node:
                nodes[host or index] = entry.node
            if entry.event in events:
                found.append((host or index, entry))
    if not nodes:
        advice = "run this as root, or name the log files" if os.geteuid() else "name the log files"
        where = ", ".join(map(str, paths)) or f"the journal; {advice}"
        raise LogError(f"found no log lines of {DAEMON} in {where}")
    # If the daemon logs to a file of its own, only the host's name connects a syslog with it.
    by_host = {_short(node): node for node in nodes.values()}
    for host in {origin for origin, _ in found if isinstance(origin, str)}:
        nodes.setdefault(host, by_host.get(_short(host), ""))
    # Lines of corosync and the kernel name no node, and neither do ours until the daemon has reached corosync.
    named = (entry if entry.node else replace(entry, node=nodes.get(origin, "")) for origin, entry in found)
    unique = {(e.time, e.node, e.event, *sorted(e.fields.items())): e for e in named if e.node}
    return sorted(unique.values(), key=lambda entry: entry.time)


def parse(line: bytes) -> tuple[str, Entry] | None:
    """The host that a line's prefix names, if any, and its entry. None for a damaged or unrelated line."""
    if not _RELEVANT.search(line):
        return None
    with suppress(ValueError, TypeError, KeyError, OverflowError, RecursionError):
        host, time, message, of_kernel = _unwrap(line.decode("utf-8", "replace").lstrip("\ufeff").rstrip())
        if entry := (_kernel_entry if of_kernel else _entry)(time, message):
            return host, entry
    return None


def _short(host: str) -> str:
    return host.partition(".")[0].casefold()


def _unwrap(line: str) -> tuple[str, float | None, str, bool]:
    """Host, time and message of a line, and whether its prefix says that the kernel has written it.

    Other prefixes than these have no year or no zone, or spell the month in the machine's language. They give no time,
    and so are of use only before our own messages, which carry theirs.
    """
    if '"__REALTIME_TIMESTAMP"' in line and "{" in line:
        record = json.loads(line[line.index("{") :])
        message = record["MESSAGE"]
        text = bytes(message).decode("utf-8", "replace") if isinstance(message, list) else str(message)
        of_kernel = record.get("_TRANSPORT") == "kernel"
        return str(record.get("_HOSTNAME", "")), int(record["__REALTIME_TIMESTAMP"]) / 1e6, text, of_kernel
    line = _COLOUR.sub("", line)
    if prefixed := _SYSLOG.match(line):
        time, of_kernel = prefixed["time"], bool(_OF_KERNEL.search(line, 0, prefixed.start("message")))
        return prefixed["host"], _timestamp(time) if "T" in time else float(time), prefixed["message"], of_kernel
    start = own.start() if (own := _OWN.search(line)) else 0
    host, program = ["", "", *line[:start].split()][-2:]
    of_kernel = bool(_OF_KERNEL.search(line, 0, start))
    return host if program.endswith(":") and ":" not in host else "", None, line[start:], of_kernel


def _entry(time: float | None, message: str) -> Entry | None:
    if message.startswith("{"):
        record = json.loads(message)
        if record["daemon"] != DAEMON:
            return None
        fields = {name: _spelled(value) for name, value in record.items()}
        for name in ("mono", "boot", "daemon", "incarnation", "level"):
            fields.pop(name, None)
        return Entry(_timestamp(fields.pop("time")), fields.pop("node"), fields.pop("event"), fields)
    if ours := _HUMAN.match(message):
        fields = {name: _unquoted(value) for name, value in _FIELD.findall(ours["fields"])}
        return Entry(_timestamp(ours["time"]), "" if ours["node"] == "-" else ours["node"], ours["event"], fields)
    if time is not None and (token := _TOKEN.search(message)):
        return Entry(time, "", TOKEN_LOST, {"seconds": str(int(token[1]) / 1000)})
    if time is not None and (pause := _PAUSE.search(message)):
        return Entry(time, "", PAUSED, {"seconds": str(int(pause[1]) / 1000)})
    return _kernel_entry(time, message)


def _kernel_entry(time: float | None, message: str) -> Entry | None:
    """Nothing else counts in a line of the kernel, because it may quote any user's text."""
    if time is not None and (recovered := _RECOVERED.match(message)):
        return Entry(time, "", LOCKS_RECOVERED, {"fs": recovered["name"]})
    return None


def _timestamp(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()


def _spelled(value: Any) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    return " ".join(map(str, value)) if isinstance(value, list) else str(value)


def _unquoted(value: str) -> str:
    if value.startswith("["):
        return " ".join(map(_unquoted, re.findall(rf"{_QUOTED}|[^\s\[]+", value[1:-1])))
    return str(json.loads(value)) if value.startswith('"') else value


def _sources(paths: Sequence[Path], since: float | None) -> Iterator[Iterable[bytes]]:
    if not paths:
        yield _journal(since)
    for path in paths:
        if str(path) == "-":
            yield _lines(sys.stdin.buffer)
        elif path.is_dir():
            journals = any(path.glob("*.journal")) or any(path.glob("*/*.journal"))
            if journals:
                yield _journal(since, f"--directory={path}")
            yield from (_file(file) for file in sorted(path.rglob(f"{DAEMON}*")) if file.is_file())
        elif path.suffix in {".journal", ".journal~"}:
            yield _journal(since, f"--file={path}")
        else:
            yield _file(path)


def _file(path: Path) -> Iterator[bytes]:
    try:
        with gzip.open(path) if path.suffix == ".gz" else path.open("rb") as file:
            yield from _lines(file)
    except (OSError, EOFError, zlib.error) as error:
        raise LogError(f"cannot read {path}: {getattr(error, 'strerror', None) or error}") from error


def _lines(file: IO[bytes] | gzip.GzipFile) -> Iterator[bytes]:
    return iter(partial(file.readline, MAX_LINE_BYTES), b"")


def _journal(since: float | None, *options: str) -> Iterator[bytes]:
    yield from _journalctl(*options, *_OF_THE_DAEMON)
    yield from _journalctl(*options, *([] if since is None else [f"--since=@{max(since, 0):.0f}"]), *_OF_OTHERS)


def _journalctl(*options: str) -> Iterator[bytes]:
    command = [
        find_program("journalctl") or "journalctl",
        "--output=json",
        "--all",
        "--output-fields=MESSAGE,_HOSTNAME,_TRANSPORT",
        *options,
    ]
    try:
        process = subprocess.Popen(command, stdout=subprocess.PIPE)  # noqa: S603 (no shell)
    except FileNotFoundError:
        raise LogError("journalctl is not installed: name the log files instead") from None
    with process:
        yield from process.stdout or ()
    if process.returncode:
        raise LogError(f"journalctl failed with exit code {process.returncode}")
