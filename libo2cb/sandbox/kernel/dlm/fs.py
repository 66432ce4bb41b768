"""The DlmFs primitives, implemented on a sandbox node's simulated fs/dlm."""

import os
from pathlib import Path
from typing import Final, Generic, TypeVar

from libo2cb.kernel.tree import DirectoryEntry, EntryType
from libo2cb.sandbox.inotify import DirectoryWatch
from libo2cb.sandbox.kernel.dlm import lease, tree
from libo2cb.sandbox.kernel.dlm.home import DlmHome
from libo2cb.sandbox.kernel.journal import effects, read_from

T = TypeVar("T")
_NUMBER_BYTES: Final = 8


def _names(path: str) -> tuple[str, ...]:
    return tuple(name for name in path.split("/") if name)


class SandboxDlm:
    """DlmFs of a sandbox node. home.py describes how the state is stored.

    Args:
        home: the directory of a booted node.
    """

    def __init__(self, home: Path) -> None:
        self._home = DlmHome(home)

    def mkdir(self, path: str) -> None:
        """Create a directory with its default attributes."""
        self._home.change("mkdir", path)

    def rmdir(self, path: str) -> None:
        """Remove a directory with its default attributes."""
        self._home.change("rmdir", path)

    def write(self, path: str, value: bytes) -> None:
        """Write an attribute in one write."""
        self._home.change("write", path, value=value.decode("latin-1"))

    def read(self, path: str) -> bytes:
        """Return an attribute's content, including the newline."""
        content = tree.read(self._home.current(), _names(path))
        self._home.fault("read", path)
        return content

    def listdir(self, path: str) -> list[DirectoryEntry]:
        """List a directory."""
        files = tree.directory(self._home.current(), _names(path))
        self._home.fault("listdir", path)
        return [
            DirectoryEntry(name, EntryType.DIRECTORY if text is None else EntryType.ATTRIBUTE)
            for name, text in files.items()
        ]

    def is_recovery_computing(self) -> bool:
        """Return False: the simulated kernel has no locks to recover."""
        return False

    def open_monitor(self) -> int:
        """Open the simulated /dev/dlm-monitor and return the descriptor."""
        self._home.make()
        descriptor = os.open(self._home.monitor, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            self._home.change("open_monitor", "", lambda: lease.take(descriptor))
        except OSError:
            os.close(descriptor)
            raise
        return descriptor

    def is_monitor(self, descriptor: int) -> bool:
        """Return whether a descriptor refers to the simulated /dev/dlm-monitor."""
        return os.path.samestat(os.fstat(descriptor), self._home.monitor.stat())

    def open_events(self, kept: int | None = None) -> "JournalEvents":
        """Open the lockspace uevents, from now on or from where the previous daemon stopped reading `kept`."""
        return JournalEvents(self._home, kept)

    def open_log(self) -> "JournalMessages[str]":
        """Open the kernel log of the current boot."""
        return JournalMessages(self._home, "log", self._home.load().begin)


class JournalMessages(Generic[T]):
    """Reads kernel messages from the journal. An injected "read" fault on "events" or "log" drops the new ones.

    Args:
        home: the node's simulated fs/dlm.
        what: the journal field to read: "events" or "log".
        since: sequence number of the last line already seen.
    """

    def __init__(self, home: DlmHome, what: str, since: int) -> None:
        home.make()
        self._home, self._what, self._since, self._offset = home, what, since, 0
        self._watch = DirectoryWatch(os.fspath(home.kernel))

    def fileno(self) -> int:
        """Return a descriptor that is readable when there may be new messages."""
        return self._watch.fileno()

    def read(self) -> tuple[list[T], bool]:
        """Return the new messages, and True if none were lost."""
        self._watch.drain()
        upto, new = self._home.load().number, []
        if upto > self._since:
            entries, self._offset = read_from(self._home.journal, self._offset, upto)
            new = [it for entry in effects(entries) if entry["seq"] > self._since for it in entry.get(self._what, ())]
            self._since = upto
        try:
            self._home.fault("read", self._what)
        except OSError:
            return [], not new
        return [tuple(each) if isinstance(each, list) else each for each in new], True  # type: ignore[misc]

    def close(self) -> None:
        """Stop watching the journal."""
        self._watch.close()


class JournalEvents(JournalMessages[tuple[str, str]]):
    """Lockspace uevents. A memfd with the position in the journal stands in for the netlink socket's queue."""

    def __init__(self, home: DlmHome, kept: int | None) -> None:
        self._place = os.memfd_create("events") if kept is None else kept
        os.set_inheritable(self._place, False)
        since = home.load().number if kept is None else int.from_bytes(os.pread(kept, _NUMBER_BYTES, 0))
        super().__init__(home, "events", since)
        self._note_place()

    def _note_place(self) -> None:
        os.pwrite(self._place, self._since.to_bytes(_NUMBER_BYTES), 0)

    def to_keep(self) -> int:
        """Return the memfd, to be kept across a daemon restart."""
        return self._place

    def read(self) -> tuple[list[tuple[str, str]], bool]:
        """Return the new events, and True if none were lost."""
        before, found = self._since, super().read()
        if self._since != before:
            self._note_place()
        return found

    def close(self) -> None:
        """Stop watching the journal, and close the memfd."""
        super().close()
        if self._place >= 0:
            os.close(self._place)
            self._place = -1
