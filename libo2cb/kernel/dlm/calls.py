"""The primitive calls that control fs/dlm, one system call each; shared by the real kernel and the sandbox.

In both, paths are relative to /sys.
"""

from collections.abc import Callable, Sequence
from ipaddress import IPv6Address
from typing import Final, Protocol, TypeVar

from libo2cb.errors import KernelRefusal, Kind, NotThere
from libo2cb.kernel.dlm.port import DlmNode
from libo2cb.kernel.tree import DirectoryEntry, EntryType, path_to, run
from libo2cb.kernel.verbose import Scope

CLUSTERS: Final = ("kernel", "config", "dlm")
CLUSTER: Final = (*CLUSTERS, "cluster")
"""LVM and others depend on this exact name."""
COMMS: Final = (*CLUSTER, "comms")
SPACES: Final = (*CLUSTER, "spaces")
LOCKSPACES: Final = ("kernel", "dlm")
LOCKSPACES_DIRECTORY: Final = "/".join(("sys", *LOCKSPACES))
"""The same from the root directory, for those who only look at the lockspaces."""
GFS2: Final = ("fs", "gfs2")
"""Has a directory CLUSTER:LOCKSPACE for each GFS2 volume."""
STACK: Final = ("fs", "ocfs2", "cluster_stack")

T_co = TypeVar("T_co", covariant=True)
R = TypeVar("R")


class StampedLine(str):
    """A line of the kernel's log, with its time on the log's own clock."""

    __slots__ = ("seconds",)
    seconds: float


class KernelMessages(Protocol[T_co]):
    """A stream of messages from the kernel: uevents, or log lines."""

    def fileno(self) -> int:
        """Return a descriptor that is readable when there are new messages."""

    def read(self) -> tuple[Sequence[T_co], bool]:
        """Return all new messages, and True if none was lost. Never blocks."""

    def close(self) -> None:
        """Stop reading. May be called twice."""


class KernelEvents(KernelMessages[tuple[str, str]], Protocol):
    """Lockspace uevents, as pairs of action ("online", "add", ...) and lockspace name."""

    def to_keep(self) -> int:
        """Return a descriptor from which a successor can continue reading. This object still owns it."""


class DlmFs(Protocol):
    """The primitive calls; errors are OSError."""

    def mkdir(self, path: str) -> None:
        """Create a directory and its default files."""

    def rmdir(self, path: str) -> None:
        """Remove a directory, with its default files."""

    def read(self, path: str) -> bytes:
        """Read an attribute, including its newline."""

    def write(self, path: str, value: bytes) -> None:
        """Write an attribute in one write."""

    def listdir(self, path: str) -> list[DirectoryEntry]:
        """List a directory, in arbitrary order."""

    def is_recovery_computing(self) -> bool:
        """Return whether the recovery thread of any lockspace is using a processor."""

    def open_monitor(self) -> int:
        """Open /dev/dlm-monitor and return the descriptor."""

    def is_monitor(self, descriptor: int) -> bool:
        """Return whether an inherited descriptor refers to /dev/dlm-monitor."""

    def open_events(self, kept: int | None = None) -> KernelEvents:
        """Open the lockspace uevents: from now on or, with `kept`, from the first that a predecessor did not read."""

    def open_log(self) -> KernelMessages[str]:
        """Open the kernel log at its oldest message; each message is one string."""


class Calls:
    """Wraps a DlmFs to take path components and raise KernelRefusal. Invalid components fail with EINVAL.

    Args:
        fs: the primitive calls.
    """

    def __init__(self, fs: DlmFs) -> None:
        self.fs = fs

    def mkdir(self, kind: Kind, *names: str) -> None:
        """Create a directory."""
        path = path_to("mkdir", *names)
        self.run("mkdir", kind, path, lambda: self.fs.mkdir(path))

    def rmdir(self, kind: Kind, *names: str) -> None:
        """Remove a directory."""
        path = path_to("rmdir", *names)
        self.run("rmdir", kind, path, lambda: self.fs.rmdir(path))

    def write(self, value: object, *names: str) -> None:
        """Write an attribute; values other than bytes are written as text."""
        path = path_to("write", *names)
        data = value if isinstance(value, bytes) else str(value).encode()
        self.run("write", Kind.ATTRIBUTE, path, lambda: self.fs.write(path, data), value)

    def read(self, *names: str) -> str:
        """Read an attribute, without its newline."""
        path = path_to("read", *names)
        text = self.run("read", Kind.ATTRIBUTE, path, lambda: self.fs.read(path))
        return text.decode("utf-8", "surrogateescape").removesuffix("\n")

    def directories(self, *names: str) -> list[str]:
        """Return the sorted names of a directory's subdirectories; empty if it does not exist."""
        path = path_to("listdir", *names)
        try:
            entries = self.run("listdir", Kind.OTHER, path, lambda: self.fs.listdir(path))
        except NotThere:
            return []
        return sorted(entry.name for entry in entries if entry.what is EntryType.DIRECTORY)

    def run(self, call: str, kind: Kind, path: str, do: Callable[[], R], *more: object) -> R:
        """Make a call that has no method of its own."""
        return run(call, kind, path, do, *more, scope=Scope.O2DLM)

    def node(self, number: int) -> DlmNode | None:
        """Read a node entry; return None if it does not exist."""
        try:
            # addr_list has lines such as "AF_INET\t10.0.0.1". IPv6 addresses come with all their zeros.
            lines = self.read(*COMMS, str(number), "addr_list").splitlines()
            addresses = tuple(_shortest(line.split()[-1]) for line in lines)
            written = int(self.read(*COMMS, str(number), "nodeid")) == number
            local = int(self.read(*COMMS, str(number), "local")) != 0
        except NotThere:
            return None
        return DlmNode(number, addresses if written else (), local)

    def nodes(self) -> list[DlmNode]:
        """Return all node entries, sorted by number.

        Raises:
            KernelRefusal: EINVAL if a directory's name is not a number, which means an unknown program created it.
        """
        found = []
        for name in self.directories(*COMMS):
            if not name.isdecimal():
                why, do = (
                    "its name is not a node number, so another program created it",
                    "stop that program, and rmdir it",
                )
                raise KernelRefusal("read", path_to("read", *COMMS, name), 22, kind=Kind.NODE, why=why, do=do)
            if node := self.node(int(name)):
                found.append(node)
        return sorted(found)


def _shortest(address: str) -> str:
    return str(IPv6Address(address)) if ":" in address else address
