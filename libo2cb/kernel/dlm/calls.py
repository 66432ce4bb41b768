"""The primitive calls that drive fs/dlm, each one system call: what a real kernel and the sandbox have in common.

Paths are below /sys, on a real kernel and in the sandbox alike.
"""

from collections.abc import Callable, Sequence
from typing import Final, Protocol, TypeVar

from libo2cb.errors import KernelRefusal, Kind, NotThere
from libo2cb.kernel.dlm.port import DlmNode
from libo2cb.kernel.tree import Listed, What, path_to, run
from libo2cb.kernel.verbose import Scope

CLUSTERS: Final = ("kernel", "config", "dlm")
CLUSTER: Final = (*CLUSTERS, "cluster")
"""LVM and others look for this very name."""
COMMS: Final = (*CLUSTER, "comms")
SPACES: Final = (*CLUSTER, "spaces")
LOCKSPACES: Final = ("kernel", "dlm")
GFS2: Final = ("fs", "gfs2")
"""Has a directory CLUSTER:LOCKSPACE for each GFS2 volume."""
STACK: Final = ("fs", "ocfs2", "cluster_stack")

T_co = TypeVar("T_co", covariant=True)
R = TypeVar("R")


class KernelMessages(Protocol[T_co]):
    """What the kernel says by itself: events, or lines of its log."""

    def fileno(self) -> int:
        """Readable when there is something new."""

    def read(self) -> tuple[Sequence[T_co], bool]:
        """All that is new, and whether nothing was lost before we came to read it. Never waits."""

    def close(self) -> None:
        """Hear no more. May be called twice."""


class KernelEvents(KernelMessages[tuple[str, str]], Protocol):
    """The events of lockspaces: ("online", "add", ...; the lockspace's name)."""

    def to_keep(self) -> int:
        """A descriptor through which a successor reads on where we stopped. It stays ours."""


class DlmFs(Protocol):
    """The calls; all raise OSError."""

    def mkdir(self, path: str) -> None:
        """Make a directory, with the default files of its place."""

    def rmdir(self, path: str) -> None:
        """Remove a directory, with its default files."""

    def read(self, path: str) -> bytes:
        """Content of an attribute, with its newline."""

    def write(self, path: str, value: bytes) -> None:
        """Write an attribute in one write."""

    def listdir(self, path: str) -> list[Listed]:
        """What stands in a directory, in no order."""

    def open_monitor(self) -> int:
        """A descriptor of /dev/dlm-monitor."""

    def is_monitor(self, descriptor: int) -> bool:
        """Whether a descriptor that somebody kept is one of it."""

    def open_events(self, kept: int | None = None) -> KernelEvents:
        """The events of lockspaces from now on, or from the first that a predecessor did not read."""

    def open_log(self) -> KernelMessages[str]:
        """The kernel's log, a text for each message, from the oldest that there is."""


class Calls:
    """The calls by the names of a path, with refusals for errors. Names that are none are refused with EINVAL.

    Args:
        fs: the primitive calls.
    """

    def __init__(self, fs: DlmFs) -> None:
        self.fs = fs

    def mkdir(self, kind: Kind, *names: str) -> None:
        """Make a directory."""
        path = path_to("mkdir", *names)
        self.run("mkdir", kind, path, lambda: self.fs.mkdir(path))

    def rmdir(self, kind: Kind, *names: str) -> None:
        """Remove a directory."""
        path = path_to("rmdir", *names)
        self.run("rmdir", kind, path, lambda: self.fs.rmdir(path))

    def write(self, value: object, *names: str) -> None:
        """Write an attribute; what is no bytes as text."""
        path = path_to("write", *names)
        data = value if isinstance(value, bytes) else str(value).encode()
        self.run("write", Kind.ATTRIBUTE, path, lambda: self.fs.write(path, data), value)

    def read(self, *names: str) -> str:
        """An attribute, without its newline."""
        path = path_to("read", *names)
        text = self.run("read", Kind.ATTRIBUTE, path, lambda: self.fs.read(path))
        return text.decode("utf-8", "surrogateescape").removesuffix("\n")

    def directories(self, *names: str) -> list[str]:
        """Names of the directories in one; none where it is not there."""
        path = path_to("listdir", *names)
        try:
            entries = self.run("listdir", Kind.OTHER, path, lambda: self.fs.listdir(path))
        except NotThere:
            return []
        return sorted(entry.name for entry in entries if entry.what is What.DIRECTORY)

    def run(self, call: str, kind: Kind, path: str, do: Callable[[], R], *more: object) -> R:
        """Make a call that has no method of its own."""
        return run(call, kind, path, do, *more, scope=Scope.O2DLM)

    def node(self, number: int) -> DlmNode | None:
        """A node as it stands."""
        try:
            # addr_list has lines such as "AF_INET\t10.0.0.1".
            addresses = tuple(line.split()[-1] for line in self.read(*COMMS, str(number), "addr_list").splitlines())
            written = int(self.read(*COMMS, str(number), "nodeid")) == number
            local = int(self.read(*COMMS, str(number), "local")) != 0
        except NotThere:
            return None
        return DlmNode(number, addresses if written else (), local)

    def nodes(self) -> list[DlmNode]:
        """All nodes, by number.

        Raises:
            KernelRefusal: EINVAL, a directory is called by no number. It is nobody's that we know.
        """
        found = []
        for name in self.directories(*COMMS):
            if not name.isdecimal():
                why, do = "its name is no node number, so another program made it", "end that program, and rmdir it"
                raise KernelRefusal("read", path_to("read", *COMMS, name), 22, kind=Kind.NODE, why=why, do=do)
            if node := self.node(int(name)):
                found.append(node)
        return sorted(found)
