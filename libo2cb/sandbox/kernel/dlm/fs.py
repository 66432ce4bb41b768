"""fs/dlm of a sandbox node, as the primitive calls of a DlmFs."""

import os
from pathlib import Path
from typing import Final, Generic, TypeVar

from libo2cb.kernel.inotify import DirectoryWatch
from libo2cb.kernel.tree import Listed, What
from libo2cb.sandbox.kernel.dlm import lease, tree
from libo2cb.sandbox.kernel.dlm.home import DlmHome
from libo2cb.sandbox.kernel.journal import effects, read_from

T = TypeVar("T")
_NUMBER_BYTES: Final = 8


def _names(path: str) -> tuple[str, ...]:
    return tuple(name for name in path.split("/") if name)


class SandboxDlm:
    """The calls. What cannot be had of a plain directory is told in home.py.

    Args:
        home: the node's home, which has been booted.
    """

    def __init__(self, home: Path) -> None:
        self._home = DlmHome(home)

    def mkdir(self, path: str) -> None:
        """Make a directory, with the default files of its place."""
        self._home.change("mkdir", path)

    def rmdir(self, path: str) -> None:
        """Remove a directory, with its default files."""
        self._home.change("rmdir", path)

    def write(self, path: str, value: bytes) -> None:
        """Write an attribute in one write."""
        self._home.change("write", path, value=value.decode("latin-1"))

    def read(self, path: str) -> bytes:
        """Content of an attribute, with its newline."""
        content = tree.read(self._home.look(), _names(path))
        self._home.fault("read", path)
        return content

    def listdir(self, path: str) -> list[Listed]:
        """What stands in a directory."""
        files = tree.directory(self._home.look(), _names(path))
        self._home.fault("listdir", path)
        return [Listed(name, What.DIRECTORY if text is None else What.ATTRIBUTE) for name, text in files.items()]

    def open_monitor(self) -> int:
        """A descriptor of what stands for /dev/dlm-monitor."""
        self._home.make()
        descriptor = os.open(self._home.monitor, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            self._home.change("open_monitor", "", lambda: lease.take(descriptor))
        except OSError:
            os.close(descriptor)
            raise
        return descriptor

    def is_monitor(self, descriptor: int) -> bool:
        """Whether a descriptor is one of it."""
        return os.path.samestat(os.fstat(descriptor), self._home.monitor.stat())

    def open_events(self, kept: int | None = None) -> "JournalEvents":
        """The events of lockspaces from now on, or from where a predecessor stopped reading."""
        return JournalEvents(self._home, kept)

    def open_log(self) -> "JournalMessages[str]":
        """What the kernel has said in this life."""
        return JournalMessages(self._home, "log", self._home.load().begin)


class JournalMessages(Generic[T]):
    """What the kernel says, as the journal has it. A fault of "read" at "events" or "log" loses what is new.

    Args:
        home: whose kernel.
        what: the journal's field: "events" or "log".
        since: number of the last line that is known.
    """

    def __init__(self, home: DlmHome, what: str, since: int) -> None:
        home.make()
        self._home, self._what, self._since, self._offset = home, what, since, 0
        self._watch = DirectoryWatch(os.fspath(home.kernel))

    def fileno(self) -> int:
        """Readable when there is something new."""
        return self._watch.fileno()

    def read(self) -> tuple[list[T], bool]:
        """All that is new, and whether nothing was lost."""
        self._watch.changed()
        upto = self._home.load().number
        entries, self._offset = read_from(self._home.journal, self._offset, upto)
        new = [each for entry in effects(entries) if entry["seq"] > self._since for each in entry.get(self._what, ())]
        self._since = max(self._since, upto)
        try:
            self._home.fault("read", self._what)
        except OSError:
            return [], not new
        return [tuple(each) if isinstance(each, list) else each for each in new], True  # type: ignore[misc]

    def close(self) -> None:
        """Hear no more."""
        self._watch.close()


class JournalEvents(JournalMessages[tuple[str, str]]):
    """The events. What stands for the socket's queue is a file in memory that says how far the journal was read."""

    def __init__(self, home: DlmHome, kept: int | None) -> None:
        self._place = os.memfd_create("events") if kept is None else kept
        os.set_inheritable(self._place, False)
        since = home.load().number if kept is None else int.from_bytes(os.pread(kept, _NUMBER_BYTES, 0))
        super().__init__(home, "events", since)
        self._note_place()

    def _note_place(self) -> None:
        os.pwrite(self._place, self._since.to_bytes(_NUMBER_BYTES), 0)

    def to_keep(self) -> int:
        """The descriptor of that file."""
        return self._place

    def read(self) -> tuple[list[tuple[str, str]], bool]:
        """All that is new, and whether nothing was lost."""
        before, found = self._since, super().read()
        if self._since != before:
            self._note_place()
        return found

    def close(self) -> None:
        """Hear no more."""
        super().close()
        if self._place >= 0:
            os.close(self._place)
            self._place = -1
