"""Storage of a node's simulated configfs: paths, lock, renames and fault injection. See tree.py for the design."""

import contextlib
import fcntl
import json
import os
import shutil
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from libo2cb.sandbox.kernel.journal import Entry, Journal

_NO_INSTANT = (0, 0)
_PAGE = 4096  # no attribute is longer


class SandboxHome:
    """The paths in a node's directory, its lock, and helpers that change the tree by renames.

    Args:
        home: the node's directory.
    """

    def __init__(self, home: Path) -> None:
        kernel = home / "kernel"
        self.kernel = kernel
        self.tree = kernel / "tree"
        self.boot_id = kernel / "boot_id"
        self.addresses = kernel / "addresses"
        self.faults = kernel / "faults.json"
        self.stops = kernel / "stops.json"
        self.journal = home / "log" / "kernel.jsonl"
        self._aside = kernel / "aside"
        self._lock = kernel / "lock"
        # Every call uses these, so keep them as strings: a Path costs more than the system call itself.
        self.root = os.fspath(self.tree)
        self._beside = os.fspath(self._aside)

    def make(self) -> None:
        """Create the directories of a new node."""
        self._aside.mkdir(parents=True, exist_ok=True)
        self.journal.parent.mkdir(parents=True, exist_ok=True)

    @contextlib.contextmanager
    def locked(self) -> Iterator[Journal]:
        """Take the lock, clean up after any killed caller, and yield the open journal."""
        fd = os.open(self._lock, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX)
            for left in os.listdir(self._beside):  # noqa: PTH208 (names are enough)
                _remove(f"{self._beside}/{left}")
            with Journal(self.journal) as journal:
                self.settle(journal)
                yield journal
        finally:
            # Unlock explicitly: a child that this process has just forked has a copy of fd until it execs.
            fcntl.flock(fd, fcntl.LOCK_UN)
            os.close(fd)

    def settle(self, journal: Journal) -> None:
        """Mark the journal's last line as undone if its effect is missing."""
        last = journal.last
        if last and last["errno"] == 0 and not self._took_effect(last):
            journal.append({"call": "undone", "path": last["path"], "errno": 0, "undoes": last["seq"]})

    def _took_effect(self, entry: Entry) -> bool:
        """Return whether the last journal line took effect."""
        path = f"{self.root}/{entry['path']}"
        match entry["call"]:
            case "mkdir" | "symlink":
                return os.path.lexists(path)
            case "rmdir" | "unlink":
                return not os.path.lexists(path)
            case "write":
                return os.path.lexists(path) and read_if_written(path) == entry["content"].encode()
            case "boot":
                return self.tree.is_dir() and self.boot_id.read_text().strip() == entry["boot"]
            case "clear":
                return not self.tree.exists()
            case _:
                return True

    def prepare_directory(self, content: dict[str, dict[str, bytes] | bytes]) -> Path:
        """Create a directory in aside/ with these attributes and subdirectories, all marked as never written."""
        root = self._aside / "new"
        root.mkdir()
        for name, what in content.items():
            at = f"{self._beside}/new/{name}"
            if isinstance(what, bytes):
                _default(at, what)
                continue
            os.mkdir(at)  # noqa: PTH102 (see __init__)
            for attribute, text in what.items():
                _default(f"{at}/{attribute}", text)
        return root

    def prepare_file(self, content: bytes) -> Path:
        """Create a file in aside/."""
        path = self._aside / "new"
        path.write_bytes(content)
        return path

    def prepare_link(self, text: str) -> Path:
        """Create a symbolic link in aside/."""
        path = self._aside / "new"
        path.symlink_to(text)
        return path

    def move_out(self, path: str) -> None:
        """Remove a path from the tree atomically, then delete its contents."""
        gone = f"{self._beside}/gone"
        os.rename(path, gone)  # noqa: PTH104 (see __init__)
        with contextlib.suppress(OSError):  # already out of the tree; the next caller retries
            _remove(gone)


def _default(path: str, text: bytes) -> None:
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o644)
    try:
        os.write(fd, text)
        os.utime(fd, _NO_INSTANT)
    finally:
        os.close(fd)


def read_short(path: str) -> bytes:
    """Return the content of a file of at most one page, such as an attribute."""
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        return os.read(fd, _PAGE)
    finally:
        os.close(fd)


def read_if_written(path: str) -> bytes | None:
    """Return an attribute's content, or None if it was never written."""
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        if os.fstat(fd).st_mtime_ns == 0:
            return None
        return os.read(fd, _PAGE)
    finally:
        os.close(fd)


def _remove(path: str) -> None:
    try:
        os.unlink(path)  # noqa: PTH108 (see SandboxHome)
    except IsADirectoryError:
        shutil.rmtree(path)


def boot(home: Path, addresses: frozenset[str] | None = None) -> str:
    """Boot the node with a new boot id and an empty tree, creating its directories if needed.

    Args:
        home: the node's directory.
        addresses: this host's addresses, one of which the local node must have; None allows any.

    Returns:
        The boot id.
    """
    at = SandboxHome(home)
    at.make()
    boot_id = str(uuid.uuid4())
    with at.locked() as journal:
        if at.tree.exists():
            journal.append({"call": "clear", "path": "", "errno": 0})
            at.move_out(at.root)
        if addresses is None:
            at.addresses.unlink(missing_ok=True)
        else:
            at.prepare_file("".join(f"{a}\n" for a in sorted(addresses)).encode()).replace(at.addresses)
        journal.append({"call": "boot", "path": "", "errno": 0, "boot": boot_id})
        at.prepare_file(boot_id.encode() + b"\n").replace(at.boot_id)
        at.prepare_directory({}).replace(at.tree)
    return boot_id


def clear(home: Path) -> None:
    """Remove the whole tree atomically, as a power-off does. Every call fails with ENOENT until the next boot."""
    at = SandboxHome(home)
    with at.locked() as journal:
        if at.tree.exists():
            journal.append({"call": "clear", "path": "", "errno": 0})
            at.move_out(at.root)


def _change_faults(home: Path, call: str, path: str, code: int | None) -> None:
    at = SandboxHome(home)
    with at.locked():
        faults = {(c, p): e for c, p, e in read_faults(at.faults)}
        faults.pop((call, path), None)
        if code is not None:
            faults[call, path] = code
        at.prepare_file(json.dumps([[c, p, e] for (c, p), e in faults.items()]).encode()).replace(at.faults)


def set_fault(home: Path, call: str, path: str, code: int) -> None:
    """Make a call fail with this errno until `clear_fault`.

    For example, EBUSY for rmdir of "c/node/n3" simulates another reference to that node. The fault is raised where
    configfs would raise it: after the path lookup (ENOENT, EEXIST) and before all other checks. Faults survive reboots.

    Args:
        home: the node's directory.
        call: mkdir, rmdir, symlink, unlink, write, read, listdir or readlink.
        path: a glob relative to the cluster root ("*/heartbeat/*/*" simulates a kernel whose regions allow no links).
        code: the errno.
    """
    _change_faults(home, call, path, code)


def clear_fault(home: Path, call: str, path: str) -> None:
    """Remove an injected fault, if it is set."""
    _change_faults(home, call, path, None)


def read_faults(path: str | os.PathLike[str]) -> list[tuple[str, str, int]]:
    """Return the injected faults as (call, pattern, errno)."""
    return [(c, p, e) for c, p, e in _read_list(path)]


def set_stop(home: Path, call: str, path: str) -> None:
    """Stop any process that makes this call (SIGSTOP) after the call takes effect and before it returns.

    This gives a test unlimited time between two system calls of a daemon. The lock is already released by then. It
    applies until `clear_stop`, and only to calls that succeed.

    Args:
        home: the node's directory.
        call: mkdir, rmdir, symlink, unlink or write.
        path: a glob relative to the cluster root.
    """
    _change_stops(home, lambda stops: [*stops, (call, path)])


def clear_stop(home: Path, call: str, path: str) -> None:
    """Undo `set_stop`, if it is set. A process that is already stopped still needs SIGCONT."""
    _change_stops(home, lambda stops: [stop for stop in stops if stop != (call, path)])


def _change_stops(home: Path, change: Callable[[list[tuple[str, str]]], list[tuple[str, str]]]) -> None:
    at = SandboxHome(home)
    with at.locked():
        at.prepare_file(json.dumps(change(read_stops(at.stops))).encode()).replace(at.stops)


def read_stops(path: str | os.PathLike[str]) -> list[tuple[str, str]]:
    """Return the stops set by `set_stop`, as (call, pattern)."""
    return [(c, p) for c, p in _read_list(path)]


def _read_list(path: str | os.PathLike[str]) -> list[Any]:
    """Read a JSON list; empty if the file is missing, as it is except in some tests."""
    try:
        fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    except FileNotFoundError:
        return []
    with open(fd, "rb") as file:  # noqa: PTH123 (the descriptor is open already)
        return list(json.loads(file.read()))
