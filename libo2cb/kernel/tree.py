"""KernelPort on a tree of directories, attributes and links; shared by configfs and the sandbox."""

import errno
from collections.abc import Callable
from enum import Enum
from ipaddress import IPv4Address
from typing import Protocol, TypeVar

from libo2cb.errors import KernelRefusal, Kind
from libo2cb.kernel.o2cb.port import NodeEntry
from libo2cb.kernel.verbose import Scope, verbosef
from protocol.frozen import frozen

R = TypeVar("R")


class EntryType(Enum):
    """The type of a directory entry."""

    DIRECTORY = "directory"
    ATTRIBUTE = "attribute"
    LINK = "link"


@frozen
class DirectoryEntry:
    """A directory entry: its name and type."""

    name: str
    what: EntryType


class TreeFs(Protocol):
    """The primitive calls, one system call each. Paths are relative to the cluster root; errors are OSError."""

    def mkdir(self, path: str) -> None:
        """Create a directory and its default files."""

    def rmdir(self, path: str) -> None:
        """Remove a directory, with its default files."""

    def symlink(self, target: str, path: str) -> None:
        """Create a link at `path` to the directory `target`, which is also relative to the cluster root."""

    def unlink(self, path: str) -> None:
        """Remove a link."""

    def read(self, path: str) -> bytes:
        """Read an attribute, including its newline."""

    def write(self, path: str, value: bytes) -> None:
        """Write an attribute in one write."""

    def listdir(self, path: str) -> list[DirectoryEntry]:
        """List a directory, in arbitrary order."""

    def readlink(self, path: str) -> str:
        """Return a link's target, relative to the cluster root."""

    def boot_id(self) -> str:
        """Return the boot id."""

    def power_off(self, why: str) -> None:
        """Reset this node immediately."""


class TreeKernel:
    """A KernelPort over a TreeFs.

    Failures raise KernelRefusal with the call, the path relative to the cluster root, and the errno. An invalid
    directory name (empty, ".", "..", or containing a slash or NUL) fails with EINVAL before any call is made.

    Args:
        fs: the primitive calls.
    """

    def __init__(self, fs: TreeFs) -> None:
        self._fs = fs

    def boot_id(self) -> str:
        """Return the boot id, which identifies this boot of the node."""
        return run("boot_id", Kind.OTHER, "boot_id", self._fs.boot_id)

    def clusters(self) -> list[str]:
        """Return the names of the clusters (at most one on a real kernel)."""
        return self._list(EntryType.DIRECTORY)

    def create_cluster(self, cluster: str) -> None:
        """Create the cluster. EEXIST if it exists; ENOSPC if another one does."""
        self._mkdir(Kind.CLUSTER, cluster)

    def remove_cluster(self, cluster: str) -> None:
        """Remove the cluster. ENOTEMPTY while it has nodes or regions."""
        self._rmdir(Kind.CLUSTER, cluster)

    def cluster_attribute(self, cluster: str, *names: str) -> str:
        """Read an attribute at this path below the cluster, without its newline."""
        path = path_to("read", cluster, *names)
        return run("read", Kind.ATTRIBUTE, path, lambda: self._fs.read(path)).decode("ascii", "replace").strip()

    def set_cluster_attribute(self, cluster: str, *names: str, value: str) -> None:
        """Write an attribute at this path below the cluster."""
        path = path_to("write", cluster, *names)
        run("write", Kind.ATTRIBUTE, path, lambda: self._fs.write(path, value.encode()), value)

    def nodes(self, cluster: str) -> list[NodeEntry]:
        """Return all node entries, complete or not, sorted by name. One that disappears meanwhile is skipped.

        Raises:
            KernelRefusal: ENOENT if the cluster is missing; EIO for an unparsable attribute, since treating it as
                unset would get the node removed.
        """
        found = []
        for name in self._list(EntryType.DIRECTORY, cluster, "node"):
            try:
                found.append(self._node(cluster, name))
            except KernelRefusal as refusal:
                if refusal.errno != errno.ENOENT or name in self._list(EntryType.DIRECTORY, cluster, "node"):
                    raise
        return found

    def number(self, cluster: str, name: str) -> int:
        """Return a node entry's number, or 0 if it is not set. The kernel accepts it only after address and port.

        Raises:
            KernelRefusal: ENOENT if the node is missing; EIO for an unparsable attribute.
        """
        return self._attribute(cluster, name, "num", int)

    def make_node(self, cluster: str, name: str) -> None:
        """Create an empty node directory. EEXIST; ENAMETOOLONG beyond 64 bytes."""
        self._mkdir(Kind.NODE, cluster, "node", name)

    def set_node(self, cluster: str, name: str, attribute: str, value: str) -> None:
        """Write one attribute; each can be set once (EBUSY after that)."""
        path = path_to("write", cluster, "node", name, attribute)
        data = value.encode("utf-8", "surrogateescape")
        run("write", Kind.ATTRIBUTE, path, lambda: self._fs.write(path, data), value)

    def remove_node(self, cluster: str, name: str) -> None:
        """Remove a node directory. EBUSY while a link or anything else references it; ENOENT if it is missing."""
        self._rmdir(Kind.NODE, cluster, "node", name)

    def regions(self, cluster: str) -> list[str]:
        """Return the names (UUIDs) of the heartbeat regions."""
        return self._list(EntryType.DIRECTORY, cluster, "heartbeat")

    def region_device(self, cluster: str, region: str) -> str:
        """Return the name of the block device on which the region heartbeats; empty if it has no disk heartbeat."""
        return self.cluster_attribute(cluster, "heartbeat", region, "dev")

    def create_region(self, cluster: str, region: str) -> None:
        """Create the region. EEXIST; ENAMETOOLONG beyond 32 bytes."""
        self._mkdir(Kind.REGION, cluster, "heartbeat", region)

    def remove_region(self, cluster: str, region: str) -> None:
        """Remove the region. ENOTEMPTY while it holds links."""
        self._rmdir(Kind.REGION, cluster, "heartbeat", region)

    def links(self, cluster: str, region: str) -> list[str]:
        """Return the names of the region's links; each is named after its node."""
        return self._list(EntryType.LINK, cluster, "heartbeat", region)

    def link(self, cluster: str, region: str, name: str) -> None:
        """Link the node into the region, marking it as alive there.

        EEXIST; ENOENT if the node is missing; EPERM if the kernel allows no heartbeat links.
        """
        path = path_to("symlink", cluster, "heartbeat", region, name)
        target = path_to("symlink", cluster, "node", name)
        run("symlink", Kind.LINK, path, lambda: self._fs.symlink(target, path))

    def unlink(self, cluster: str, region: str, name: str) -> None:
        """Remove the link, marking the node as failed or departed in the region. ENOENT if it is not linked."""
        path = path_to("unlink", cluster, "heartbeat", region, name)
        run("unlink", Kind.LINK, path, lambda: self._fs.unlink(path))

    def linked(self, cluster: str, name: str) -> list[str]:
        """Return the regions that link the node, and so pin its entry. Links are matched by target, not by name."""
        node = path_to("readlink", cluster, "node", name)
        heartbeat = f"{cluster}/heartbeat"
        return [region for region in self.regions(cluster) if self._leads_to(f"{heartbeat}/{region}", node)]

    def power_off(self, why: str) -> None:
        """Reset this node immediately (invariant 9). In the sandbox, power off the simulated node."""
        run("power_off", Kind.OTHER, why, lambda: self._fs.power_off(why))

    def _mkdir(self, kind: Kind, *names: str) -> None:
        path = path_to("mkdir", *names)
        run("mkdir", kind, path, lambda: self._fs.mkdir(path))

    def _rmdir(self, kind: Kind, *names: str) -> None:
        path = path_to("rmdir", *names)
        run("rmdir", kind, path, lambda: self._fs.rmdir(path))

    def _list(self, what: EntryType, *names: str) -> list[str]:
        path = path_to("listdir", *names)
        entries = run("listdir", Kind.OTHER, path, lambda: self._fs.listdir(path))
        return sorted(entry.name for entry in entries if entry.what is what)

    def _leads_to(self, region: str, node: str) -> bool:
        """Return whether a link in the region's directory points to the node's directory."""
        try:
            entries = run("listdir", Kind.OTHER, region, lambda: self._fs.listdir(region))
        except KernelRefusal as refusal:
            if refusal.errno != errno.ENOENT:
                raise
            return False
        return any(e.what is EntryType.LINK and self._target(f"{region}/{e.name}") == node for e in entries)

    def _target(self, path: str) -> str | None:
        """Return the link's target, or None if the link has been removed since it was listed."""
        try:
            return run("readlink", Kind.LINK, path, lambda: self._fs.readlink(path))
        except KernelRefusal as refusal:
            if refusal.errno != errno.ENOENT:
                raise
            return None

    def _node(self, cluster: str, name: str) -> NodeEntry:
        # Read the number first: it is written after address and port, so if it is set, they are too.
        return NodeEntry(
            name=name,
            number=self._attribute(cluster, name, "num", int),
            address=self._attribute(cluster, name, "ipv4_address", lambda text: str(IPv4Address(text))),
            port=self._attribute(cluster, name, "ipv4_port", int),
            local=self._attribute(cluster, name, "local", int) != 0,
        )

    def _attribute(self, cluster: str, name: str, attribute: str, understand: Callable[[str], R]) -> R:
        path = path_to("read", cluster, "node", name, attribute)
        text = run("read", Kind.ATTRIBUTE, path, lambda: self._fs.read(path))
        try:
            return understand(text.decode("ascii").strip())
        except ValueError as error:
            raise KernelRefusal("read", path, errno.EIO, kind=Kind.ATTRIBUTE, why=f"it reads {text!r}") from error


def run(call: str, kind: Kind, path: str, do: Callable[[], R], *more: object, scope: Scope = Scope.O2CB) -> R:
    """Make one system call and trace it.

    Args:
        call: the name of the call.
        kind: the kind of object that it acts on.
        path: the path that it acts on.
        do: the function that makes the call.
        more: further arguments, for the trace.
        scope: the trace scope.

    Raises:
        KernelRefusal: the call failed.
    """
    try:
        result = do()
    except OSError as error:
        verbosef(scope, call, path, *more, result=error)
        raise KernelRefusal.from_os(call, path, error, kind) from error
    verbosef(scope, call, path, *more, result=len(result) if isinstance(result, (bytes, list)) else None)
    return result


def path_to(call: str, *names: str) -> str:
    """Join the names into a path.

    Raises:
        KernelRefusal: EINVAL if one of them is not a valid directory name.
    """
    path = "/".join(names)
    for name in names:
        if name in {"", ".", ".."} or "/" in name or "\0" in name:
            raise KernelRefusal(call, path, errno.EINVAL, why=f"{name!r} is not a valid directory name")
    return path
