"""The sandbox's simulated configfs: a directory tree that follows configfs's rules and errnos (rules.py).

A node's directory contains:

    kernel/tree/         the cluster root, /sys/kernel/config/cluster on a real kernel; readable with find and cat
    kernel/boot_id       the id of the current boot
    kernel/addresses     this host's addresses, one per line; without the file, any address is allowed
    kernel/faults.json   calls that should fail, for tests and demo scenarios
    kernel/stops.json    calls after which the caller is stopped, for tests
    kernel/lock          flock held while changing the tree
    kernel/aside/        scratch space for the lock holder
    log/kernel.jsonl     the journal (journal.py)

**Each call is atomic for readers and against kills.** New entries are prepared in aside/ and moved into the tree by one
rename(2); removed entries are moved to aside/ by one rename(2) and deleted there. A call validates and acts under one
flock, which is released if the holder is killed. The next caller removes what a killed one left in aside/, and marks
its journal line as undone if the rename did not happen. Readers take no lock.

An attribute that was never written has mtime 0. As on a real kernel, "num 0" and "not set" read the same, but different
rules apply to them.

Differences from a real kernel: there is no o2net and no disk heartbeat, and local can be set again after being cleared.
A lock holder that is stopped (SIGSTOP) inside a call blocks other writers, but not readers.
"""

import contextlib
import errno
import fnmatch
import os
import signal
import stat
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from libo2cb.kernel.tree import DirectoryEntry, EntryType
from libo2cb.sandbox.kernel import rules
from libo2cb.sandbox.kernel.home import (
    SandboxHome,
    boot,
    clear,
    clear_fault,
    clear_stop,
    read_faults,
    read_if_written,
    read_stops,
    set_fault,
    set_stop,
)
from libo2cb.sandbox.kernel.journal import Entry
from libo2cb.sandbox.kernel.rules import Host, NodeState, Place, place, refuse

__all__ = ["SandboxFs", "boot", "clear", "clear_fault", "clear_stop", "set_fault", "set_stop"]

_LOGGED_VALUE = 200


def _names(path: str) -> tuple[str, ...]:
    """Split a path relative to the cluster root into names. Rejects paths that could escape the root."""
    names = tuple(name for name in path.split("/") if name)
    if "\0" in path or path.startswith("/") or {".", ".."} & set(names):
        raise refuse(errno.EINVAL)
    return names


class SandboxFs:
    """The primitive calls of a TreeKernel, on the tree of one booted node.

    Args:
        home: the node's directory.
        power_off: kills every process of the node, including this one; without it, power_off fails with EPERM.
    """

    def __init__(self, home: Path, power_off: Callable[[str], None] | None = None) -> None:
        self._home = SandboxHome(home)
        self._power_off = power_off
        self._faults = os.fspath(self._home.faults)
        self._stops = os.fspath(self._home.stops)

    def _full(self, path: tuple[str, ...]) -> str:
        return "/".join((self._home.root, *path))

    def _fault(self, call: str, path: tuple[str, ...]) -> None:
        for of_call, pattern, code in read_faults(self._faults):
            if of_call == call and fnmatch.fnmatchcase("/".join(path), pattern):
                raise refuse(code)

    # Reads.

    def boot_id(self) -> str:
        """Return the id of the current boot."""
        return self._home.boot_id.read_text().strip()

    def read(self, path: str) -> bytes:
        """Return the content of an attribute."""
        names = _names(path)
        self._fault("read", names)
        return _content(self._full(names))

    def listdir(self, path: str) -> list[DirectoryEntry]:
        """List a directory."""
        names = _names(path)
        self._fault("listdir", names)
        with os.scandir(self._full(names)) as found:
            return [
                DirectoryEntry(
                    e.name,
                    EntryType.LINK if e.is_symlink() else EntryType.DIRECTORY if e.is_dir() else EntryType.ATTRIBUTE,
                )
                for e in found
            ]

    def readlink(self, path: str) -> str:
        """Return a link's target, relative to the cluster root."""
        names = _names(path)
        self._fault("readlink", names)
        return self._target(names)

    # Changes.

    @contextlib.contextmanager
    def _call(self, call: str, path: tuple[str, ...], **more: str) -> Iterator[Callable[..., None]]:
        """Run a call under the lock and journal its failure. The body journals its effect with the yielded function."""
        entry: Entry = {"call": call, "path": "/".join(path), "errno": 0, **more}
        with self._home.locked() as journal:
            entry |= self._node_facts(path)

            def about_to_happen(**known: str) -> None:
                journal.append(entry | known)

            try:
                yield about_to_happen
            except OSError as refusal:
                self._home.settle(journal)
                journal.append(entry | {"errno": refusal.errno or errno.EIO})
                raise
        if any(c == call and fnmatch.fnmatchcase("/".join(path), p) for c, p in read_stops(self._stops)):
            os.kill(os.getpid(), signal.SIGSTOP)

    def mkdir(self, path: str) -> None:
        """Create a cluster, a node or a region, with its default attributes."""
        names = _names(path)
        full = self._full(names)
        with self._call("mkdir", names) as happens:
            self._must_be_free(full)
            self._fault("mkdir", names)
            rules.may_mkdir(names, len(self._directories(())))
            match place(names):
                case Place.CLUSTER:
                    new = self._home.prepare_directory(
                        {**rules.CLUSTER_DEFAULTS, "node": {}, "heartbeat": rules.HEARTBEAT_DEFAULTS}
                    )
                case Place.NODE:
                    new = self._home.prepare_directory({**rules.NODE_DEFAULTS})
                case _:
                    new = self._home.prepare_directory({**rules.REGION_DEFAULTS})
            happens()
            os.rename(new, full)  # noqa: PTH104 (a Path costs more than the call; likewise below)

    def rmdir(self, path: str) -> None:
        """Remove a cluster, a node or a region."""
        names = _names(path)
        full = self._full(names)
        with self._call("rmdir", names) as happens:
            if os.path.islink(full) or not _is_directory(full):  # noqa: PTH114
                raise refuse(errno.ENOTDIR)
            self._fault("rmdir", names)
            match place(names):
                case Place.CLUSTER:
                    if self._directories((*names, "node")) or self._directories((*names, "heartbeat")):
                        raise refuse(errno.ENOTEMPTY)
                case Place.NODE:
                    if self._is_linked(names):
                        raise refuse(errno.EBUSY)
                case Place.REGION:
                    if self._links(names):
                        raise refuse(errno.ENOTEMPTY)
                case _:
                    raise refuse(errno.EPERM)
            happens()
            self._home.move_out(full)

    def symlink(self, target: str, path: str) -> None:
        """Link a node into a region."""
        names = _names(path)
        full = self._full(names)
        with self._call("symlink", names, target=target) as happens:
            self._must_be_free(full)
            self._fault("symlink", names)
            if place(names) is not Place.IN_REGION:
                raise refuse(errno.EPERM)
            if target.startswith("/"):
                raise refuse(errno.EPERM if _is_directory(target) else errno.ENOTDIR)
            node = _names(target)
            if not _is_directory(self._full(node)):
                raise refuse(errno.ENOTDIR)
            if place(node) is not Place.NODE:
                raise refuse(errno.EINVAL)
            new = self._home.prepare_link(os.path.relpath(self._full(node), self._full(names[:-1])))
            happens()
            os.rename(new, full)  # noqa: PTH104

    def unlink(self, path: str) -> None:
        """Remove a link."""
        names = _names(path)
        full = self._full(names)
        with self._call("unlink", names) as happens:
            mode = os.lstat(full).st_mode
            self._fault("unlink", names)
            if not stat.S_ISLNK(mode):
                raise refuse(errno.EISDIR if stat.S_ISDIR(mode) else errno.EPERM)
            happens()
            self._home.move_out(full)

    def write(self, path: str, value: bytes) -> None:
        """Replace the value of an attribute."""
        names = self._without_link(_names(path))
        full = self._full(names)
        shown = value[:_LOGGED_VALUE].decode("utf-8", "surrogateescape")
        with self._call("write", names, value=shown) as happens:
            if _is_directory(full):
                raise refuse(errno.EISDIR)
            self._fault("write", names)
            content = self._new_content(names, full, value[: rules.VALUE_BYTES])
            new = self._home.prepare_file(content)
            happens(content=content.decode())
            os.rename(new, full)  # noqa: PTH104

    def power_off(self, why: str) -> None:
        """Journal the reason, and kill every process of this node."""
        if self._power_off is None:
            raise refuse(errno.EPERM)
        with self._home.locked() as journal:
            journal.append({"call": "power_off", "path": "", "errno": 0, "why": why})
        self._power_off(why)

    # Queries that the rules need, made under the lock.

    def _without_link(self, names: tuple[str, ...]) -> tuple[str, ...]:
        """Resolve a path that goes through a link, such as c/heartbeat/R/n1/num."""
        *parent, name = names or ("",)
        of = tuple(parent)
        return (*_names(self._target(of)), name) if os.path.islink(self._full(of)) else names  # noqa: PTH114

    def _must_be_free(self, full: str) -> None:
        if os.path.lexists(full):
            raise refuse(errno.EEXIST)
        if full != self._home.root and not _is_directory(full.rpartition("/")[0]):
            raise refuse(errno.ENOTDIR)
        with contextlib.suppress(FileNotFoundError):
            os.lstat(full)

    def _directories(self, path: tuple[str, ...]) -> list[str]:
        with os.scandir(self._full(path)) as found:
            return [e.name for e in found if e.is_dir(follow_symlinks=False)]

    def _links(self, path: tuple[str, ...]) -> list[str]:
        with os.scandir(self._full(path)) as found:
            return [e.name for e in found if e.is_symlink()]

    def _is_linked(self, node: tuple[str, ...]) -> bool:
        heartbeat, target = (node[0], "heartbeat"), "/".join(node)
        regions = ((*heartbeat, region) for region in self._directories(heartbeat))
        return any(self._target((*region, link)) == target for region in regions for link in self._links(region))

    def _target(self, link: tuple[str, ...]) -> str:
        text = os.readlink(self._full(link))  # noqa: PTH115
        names = list(link[:-1])
        for name in text.split("/"):
            if name == "..":
                del names[-1:]
            else:
                names.append(name)
        return "/".join(names)

    def _new_content(self, names: tuple[str, ...], full: str, value: bytes) -> bytes:
        attribute = names[-1]
        if place(names) is Place.IN_REGION and attribute == "pid":
            raise refuse(errno.EACCES)
        if not value:
            raise refuse(errno.EFAULT)
        match place(names):
            case Place.NODE_ATTRIBUTE:
                others = (
                    self._node((*names[:2], n), (attribute,)) for n in self._directories(names[:2]) if n != names[2]
                )
                host = Host(() if attribute == "ipv4_port" else tuple(others), self._addresses())
                return rules.write_node(attribute, value, self._node(names[:3]), host)
            case Place.IN_REGION:
                return rules.write_region(attribute, value)
            case _ if names[1] == "heartbeat":
                regions = bool(self._directories((names[0], "heartbeat")))
                return rules.write_heartbeat(attribute, value, _content(full), regions=regions)
            case _:
                beside = {a: _content(self._full((*names[:-1], a))) for a in rules.CLUSTER_DEFAULTS}
                return rules.write_cluster(attribute, value, beside)

    def _addresses(self) -> frozenset[str] | None:
        try:
            return frozenset(self._home.addresses.read_text().split())
        except FileNotFoundError:
            return None

    def _node(self, path: tuple[str, ...], attributes: Iterable[str] = rules.NODE_DEFAULTS) -> NodeState:
        full = self._full(path)
        read = {a: read_if_written(f"{full}/{a}") for a in attributes}
        text = {a: content.decode().strip() for a, content in read.items() if content is not None}
        return NodeState(
            number=int(text["num"]) if "num" in text else None,
            address=text.get("ipv4_address"),
            port=int(text["ipv4_port"]) if "ipv4_port" in text else None,
            local=text.get("local") == "1",
        )

    def _node_facts(self, path: tuple[str, ...]) -> Entry:
        """Return, for the journal, the current attributes of the node that a path or link names, if any."""
        match place(path):
            case Place.NODE | Place.NODE_ATTRIBUTE:
                node = path[:3]
            case Place.IN_REGION:
                node = (path[0], "node", path[3])
            case _:
                return {}
        try:
            state = self._node(node)
        except OSError:
            return {}
        return {
            "number": state.number or 0,
            "address": state.address or "0.0.0.0",  # noqa: S104 (the kernel's "not set")
            "port": state.port or 0,
            "local": state.local,
        }


def _is_directory(path: str) -> bool:
    """Return whether the path is a directory, following links. Raises ENOENT, ENOTDIR and ENAMETOOLONG."""
    return stat.S_ISDIR(os.stat(path).st_mode)  # noqa: PTH116


def _content(path: str) -> bytes:
    with open(path, "rb", buffering=0) as file:  # noqa: PTH123
        return file.read()
