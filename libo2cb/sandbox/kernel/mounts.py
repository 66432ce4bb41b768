"""The mount table of a sandbox node: one file, shared by all processes of the node.

The file is replaced by one rename under a lock, so readers always see a complete table, even after a kill -9 at any
point. Watchers are notified through inotify. Mounts and unmounts are journalled (mount_journal.py).

A device is busy while it is in the table, and also while it is *held*: out of the table but still open. That is the
state in which a real umount(2) waits for its helper. A mount in another namespace, or after `umount -l`, looks the
same.
"""

import asyncio
import errno as errnos
import fcntl
import json
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from libo2cb.errors import ConfigurationError, KernelRefusal, ServiceUnavailable
from libo2cb.kernel.mount_port import Busy, DeviceId, DeviceKind, Mount, NoDevice, identify
from libo2cb.kernel.tasks.processes import Process
from libo2cb.kernel.verbose import Scope, verbosef
from libo2cb.sandbox.inotify import DirectoryWatch
from libo2cb.sandbox.kernel.home import SandboxHome
from libo2cb.sandbox.kernel.mount_journal import CLEAR, MOUNT, UMOUNT, MountJournal
from protocol.frozen import frozen

TABLE = "mounts"
LOCK = "mounts.lock"
NEW_TABLE = "mounts.new"
FSTYPE = "ocfs2"


@frozen
class SandboxMount:
    """An entry of the mount table.

    Attributes:
        device: path of its device or image, as given to mount.
        pid: the process that mounted it, which may have exited.
        identity: the device that the path referred to at mount time.
    """

    uuid: str
    device: str
    mount_point: str
    pid: int
    identity: DeviceId


@frozen
class Hold:
    """Keeps a device busy even if it is not in the mount table.

    Attributes:
        device: its path, for display.
        identity: identifies the device.
        holder: the process whose exit ends the hold; None if it lasts until it is released.
    """

    device: str
    identity: DeviceId
    holder: Process | None = None

    @property
    def is_active(self) -> bool:
        """Whether the hold is still in effect."""
        return self.holder is None or self.holder.alive()


@frozen
class _Table:
    mounts: tuple[SandboxMount, ...] = ()
    held: tuple[Hold, ...] = ()


class SandboxMounts:
    """The mount table of a sandbox node.

    Args:
        directory: the table's directory, created if missing. Its siblings log/ and kernel/ contain the journal and the
            node's configfs tree.
    """

    def __init__(self, directory: str | os.PathLike[str]) -> None:
        self.directory = Path(directory)
        self._journal = MountJournal(self.directory.parent / "log")
        self._watch: DirectoryWatch | None = None
        self._loop: asyncio.AbstractEventLoop | None = None

    def entries(self) -> list[SandboxMount]:
        """Return the full table entries, in mount order."""
        return list(self._read().mounts)

    def holds(self) -> list[Hold]:
        """Return the holds, except those of processes that have exited."""
        return [h for h in self._read().held if h.is_active]

    def mounts(self) -> list[Mount]:
        """Return all mounts, in mount order."""
        return [Mount(e.identity, e.mount_point, FSTYPE, e.device) for e in self._read().mounts]

    def enter(self, device: str, mount_point: str, uuid: str, *, clustered: bool = False) -> None:
        """Mount a volume by adding it to the table.

        Args:
            clustered: require the volume's heartbeat region to exist, as a kernel for the links driver does.

        Raises:
            NoDevice: the path is not a device or image.
            KernelRefusal: EBUSY, something is mounted there; EINVAL, the volume has no region.
        """
        entry = SandboxMount(uuid, device, mount_point, os.getpid(), identify(device))
        with self._change() as table:
            error = None
            if any(e.mount_point == mount_point for e in table.mounts):
                error = KernelRefusal(
                    "mount", mount_point, errnos.EBUSY, why="something is mounted there", do="unmount it first"
                )
            elif clustered and not self._region_exists(uuid):
                error = KernelRefusal(
                    "mount",
                    mount_point,
                    errnos.EINVAL,
                    why=f"no heartbeat region {uuid} exists on this node",
                    do="mount it with mount.ocfs2, which asks ocfs2_controld for one; if it did, mount again",
                )
            if error is not None:
                verbosef(Scope.OCFS2, "mount", device, mount_point, FSTYPE, result=error)
                raise error
            self._journal.append(MOUNT, uuid, mount_point)
            self._write(_Table((*table.mounts, entry), table.held))
        verbosef(Scope.OCFS2, "mount", device, mount_point, FSTYPE)

    def leave(self, mount_point: str, *, hold: bool = False) -> SandboxMount:
        """Unmount a volume by removing it from the table.

        Args:
            hold: atomically make the calling process hold the device, until it releases it or exits.

        Returns:
            The removed entry.

        Raises:
            KernelRefusal: EINVAL, nothing is mounted there.
        """
        with self._change() as table:
            gone = next((e for e in table.mounts if e.mount_point == mount_point), None)
            if gone is None:
                error = KernelRefusal("umount", mount_point, errnos.EINVAL, why="nothing is mounted there")
                verbosef(Scope.OCFS2, "umount", mount_point, result=error)
                raise error
            held = table.held
            if hold:
                held = (*held, Hold(gone.device, gone.identity, Process.current()))
            self._journal.append(UMOUNT, gone.uuid, mount_point)
            self._write(_Table(tuple(e for e in table.mounts if e is not gone), held))
        verbosef(Scope.OCFS2, "umount", mount_point)
        return gone

    def hold(self, device: str) -> None:
        """Keep a device busy until it is released, whether or not it is mounted. Idempotent.

        Raises:
            NoDevice: the path is not a device or image.
        """
        hold = Hold(device, identify(device))
        with self._change() as table:
            if not any(h.holder is None and h.identity == hold.identity for h in table.held):
                self._write(_Table(table.mounts, (*table.held, hold)))

    def release(self, device: str) -> None:
        """Release all holds on a device, if there are any. The path need not exist any more."""
        try:
            identity = identify(device)
        except NoDevice:
            identity = None
        with self._change() as table:
            kept = tuple(h for h in table.held if h.device != device and h.identity != identity)
            if kept != table.held:
                self._write(_Table(table.mounts, kept))

    def clear(self) -> None:
        """Remove all mounts and holds, as a power-off does."""
        with self._change() as table:
            if table.mounts:
                self._journal.append(CLEAR)
            if table != _Table():
                self._write(_Table())

    def busy(self, path: str, device: DeviceId | None = None) -> Busy:
        """Return BUSY if the device is mounted or held, else FREE; UNKNOWN if the path is gone or is not `device`."""
        try:
            found = identify(path)
        except NoDevice:
            return Busy.UNKNOWN
        if device is not None and found != device:
            return Busy.UNKNOWN
        table = self._read()
        used = any(e.identity == found for e in table.mounts) or any(
            h.identity == found and h.is_active for h in table.held
        )
        return Busy.BUSY if used else Busy.FREE

    def watch(self, loop: asyncio.AbstractEventLoop, callback: Callable[[], None]) -> None:
        """Call `callback` on the loop after every change to the mounts or holds.

        The exit of a process that holds a device does not change the table, so callers must poll `busy` for that.
        """
        if self._watch is not None:
            raise RuntimeError("the mount table is already being watched")
        try:
            self.directory.mkdir(parents=True, exist_ok=True)
            watch = DirectoryWatch(str(self.directory))
        except OSError as error:
            raise ServiceUnavailable(f"the mount table in {self.directory}", says="cannot be watched") from error

        def woken() -> None:
            changed = watch.changed()
            if changed is None or TABLE in changed:
                callback()

        loop.add_reader(watch.fileno(), woken)
        self._watch, self._loop = watch, loop

    def has_changed(self) -> bool:
        """Return whether the table may have changed since the last call or watch callback. Never blocks."""
        if self._watch is None:
            return True
        changed = self._watch.changed()
        return changed is None or TABLE in changed

    def close(self) -> None:
        """Stop watching."""
        if self._watch is not None:
            if self._loop is not None and not self._loop.is_closed():
                self._loop.remove_reader(self._watch.fileno())
            self._watch.close()
        self._watch = self._loop = None

    def _region_exists(self, uuid: str) -> bool:
        clusters = SandboxHome(self.directory.parent).tree
        return any((cluster / "heartbeat" / uuid).is_dir() for cluster in clusters.glob("*"))

    def _read(self) -> _Table:
        path = self.directory / TABLE
        try:
            data = path.read_bytes()
        except FileNotFoundError:
            return _Table()
        except OSError as error:
            raise ServiceUnavailable(f"the mount table {path}", says="cannot be read") from error
        try:
            return _parse(json.loads(data))
        except (ValueError, RecursionError) as error:
            raise ConfigurationError(
                f"the mount table {path}", says="is damaged", do="power the node off and remove the file", cause=error
            ) from error

    @contextmanager
    def _change(self) -> Iterator[_Table]:
        """Lock the table and yield it. The lock is released when its holder dies, even by kill -9."""
        try:
            self.directory.mkdir(parents=True, exist_ok=True)
            fd = os.open(self.directory / LOCK, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
        except OSError as error:
            raise ServiceUnavailable(f"the mount table in {self.directory}", says="cannot be changed") from error
        try:
            fcntl.flock(fd, fcntl.LOCK_EX)
            table = self._read()
            self._journal.settle([e.mount_point for e in table.mounts])
            yield table
        finally:
            os.close(fd)

    def _write(self, table: _Table) -> None:
        aside = self.directory / NEW_TABLE  # written only under the lock; a leftover file is overwritten
        try:
            aside.write_bytes(json.dumps(_plain(table), indent=1).encode("ascii"))
            aside.replace(self.directory / TABLE)
        except OSError as error:
            raise ServiceUnavailable(f"the mount table in {self.directory}", says="cannot be changed") from error


def _plain(table: _Table) -> dict[str, object]:
    def identity(of: DeviceId) -> list[object]:
        return [of.kind.value, of.device, of.inode]

    return {
        "mounts": [[e.uuid, e.device, e.mount_point, e.pid, identity(e.identity)] for e in table.mounts],
        "held": [
            [h.device, identity(h.identity), [h.holder.pid, h.holder.started] if h.holder else None] for h in table.held
        ],
    }


def _parse(plain: object) -> _Table:
    """Build the table from its JSON form; raises ValueError if it is malformed."""

    def identity(value: object) -> DeviceId:
        match value:
            case [str(kind), int(device), int(inode)]:
                return DeviceId(DeviceKind(kind), device, inode)
        raise ValueError("an identity is not [kind, device, inode]")

    def mount(value: object) -> SandboxMount:
        match value:
            case [str(uuid), str(device), str(mount_point), int(pid), of]:
                return SandboxMount(uuid, device, mount_point, pid, identity(of))
        raise ValueError("a mount is not [uuid, device, mount point, pid, identity]")

    def hold(value: object) -> Hold:
        match value:
            case [str(device), of, None]:
                return Hold(device, identity(of))
            case [str(device), of, [int(pid), int(started)]]:
                return Hold(device, identity(of), Process(pid, started))
        raise ValueError("a hold is not [device, identity, holder]")

    match plain:
        case {"mounts": [*mounts], "held": [*held]}:
            return _Table(tuple(map(mount, mounts)), tuple(map(hold, held)))
    raise ValueError('"mounts" or "held" is missing')
