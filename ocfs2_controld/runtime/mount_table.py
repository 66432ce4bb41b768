"""Devices and the mount table by filesystem UUID, for the state machine. Lookups may block, so run in threads."""

import asyncio
import contextlib
import threading
from collections.abc import Awaitable, Callable, Iterable
from concurrent.futures import Future
from concurrent.futures import TimeoutError as NotYet
from errno import ENOENT
from os import strerror
from pathlib import Path
from typing import TYPE_CHECKING, Final, Protocol

from libo2cb.errors import O2cbError
from libo2cb.events import Event as Logged
from libo2cb.events import Log, log
from libo2cb.kernel.disks import block
from libo2cb.kernel.disks.superblock import read_superblock
from libo2cb.kernel.mounts import Busy, DeviceId, KernelMounts, MountTable, NoDevice, identify
from libo2cb.wording import shown
from ocfs2_controld.core import events as ev
from ocfs2_controld.core.events import DeviceAnswer
from protocol import client
from protocol.frozen import EMPTY, FrozenMap, frozen

if TYPE_CHECKING:
    from libo2cb.sandbox.kernel.mounts import SandboxMounts

PARTITIONS: Final = Path("/proc/partitions")
_RESULTS_OF_USE: Final = (client.Unmount, client.MountResult)
LOOKUP_SECONDS: Final = 1.0
"""How long to wait for a mounted device's superblock before the table is reported without that device."""


@frozen
class ResolvedDevice:
    """The result of resolving a MOUNT's device path.

    Attributes:
        device: the device's identity as a string; None if the path cannot be resolved.
        problem: errno and reason in that case.
        label: the volume's label; empty where it has none or cannot be read.
    """

    device: str | None
    problem: tuple[int, str] | None = None
    label: str = ""


def resolve_device(path: str) -> ResolvedDevice:
    """Resolve a device path."""
    try:
        device = identify(path)
    except NoDevice as error:
        why = error.why or strerror(error.errno)
        return ResolvedDevice(None, (ENOENT, f'Failed to stat device "{shown(path, 200)}": {why}'))
    try:
        return ResolvedDevice(str(device), label=read_superblock(path).label)
    except O2cbError:
        return ResolvedDevice(str(device))


class Volumes(Protocol):
    """The mount table by UUID."""

    def mounts(self) -> FrozenMap[str, tuple[str, ...]]:
        """Return mount points by UUID. Local (single-node) volumes need no mount group and are left out.

        Raises:
            O2cbError: the table cannot be read. It must not be treated as empty.
        """

    def sources(self) -> FrozenMap[str, tuple[str, str]]:
        """Return device path and label by UUID for all mounts, which clients gave to an earlier run of the daemon.

        Raises:
            O2cbError: the table cannot be read.
        """

    def busy(self, fs: str, path: str, device: str) -> DeviceAnswer:
        """Whether anybody still uses the device of a filesystem that was unmounted.

        Args:
            path: its device as a client named it; empty when none did.
            device: what `resolve_device` resolved that path to; empty if unknown.
        """

    def watch(self, loop: asyncio.AbstractEventLoop, changed: Callable[[], None]) -> None:
        """Call back on the event loop after every change. This and `has_changed` are called from the loop."""

    def has_changed(self) -> bool:
        """Whether the table may have changed since the last call; see MountTable."""

    def close(self) -> None:
        """Stop watching."""


def _by_uuid(pairs: Iterable[tuple[str, str]]) -> FrozenMap[str, tuple[str, ...]]:
    found: dict[str, tuple[str, ...]] = {}
    for uuid, point in pairs:
        found[uuid.upper()] = (*found.get(uuid.upper(), ()), point)
    return FrozenMap(found)


class SandboxVolumes:
    """The sandbox's table, which knows the UUIDs.

    Args:
        table: the node's mount table.
    """

    def __init__(self, table: "SandboxMounts") -> None:
        self._table = table
        self._local: dict[DeviceId, bool] = {}
        self.watch = table.watch
        self.has_changed = table.has_changed
        self.close = table.close

    def mounts(self) -> FrozenMap[str, tuple[str, ...]]:
        """Return mount points by UUID, without local volumes."""
        entries = self._table.entries()
        known = self._local
        self._local = {e.identity: known[e.identity] if e.identity in known else _is_local(e.device) for e in entries}
        return _by_uuid((e.uuid, e.mount_point) for e in entries if not self._local[e.identity])

    def sources(self) -> FrozenMap[str, tuple[str, str]]:
        """Return device path and label by UUID."""
        return FrozenMap({e.uuid.upper(): (e.device, resolve_device(e.device).label) for e in self._table.entries()})

    def busy(self, fs: str, path: str, device: str) -> DeviceAnswer:  # noqa: ARG002 (the table answers without path)
        """Check the mount table and the sandbox's device holders."""
        try:
            point = next((e.mount_point for e in self._table.entries() if e.uuid.upper() == fs), None)
            if point is not None:
                return DeviceAnswer(fs, free=False, why=f"it is mounted on {shown(point)}")
            for hold in self._table.holds():
                if str(hold.identity) == device or _uuid_of(hold.device) == fs:
                    who = "" if hold.holder is None else f" by {hold.holder}"
                    return DeviceAnswer(fs, free=False, why=f"{shown(hold.device)} is held{who}")
        except O2cbError as error:
            return DeviceAnswer(fs, free=False, why=error.sentence())
        return DeviceAnswer(fs, free=True, why="")


def block_devices(partitions: Path = PARTITIONS, sys_class: Path = block.BY_NAME) -> list[str]:
    """Return this machine's block devices, except those with holders (such as a disk below a multipath device).

    Raises:
        OSError: /proc cannot be read.
    """
    names = [fields[3] for line in partitions.read_text("ascii").splitlines() if (fields := line.split())[3:]]
    return [f"/dev/{name}" for name in names if name != "name" and not block.has_holders(sys_class / name)]


class KernelVolumes:
    """The kernel's mount table, which lists only devices; their superblocks identify the filesystems.

    Each device's superblock is read once, in its own thread. If the storage path of volume A is dead, the read never
    returns, and mounts and stops of volume B must not wait for it. The table is reported without A after a second, and
    again through the watcher's callback if A responds after all.

    Args:
        devices: returns the devices to search for a filesystem whose path is no longer known.
    """

    def __init__(self, table: MountTable, devices: Callable[[], list[str]] = block_devices) -> None:
        self._table = table
        self._devices = devices
        self.has_changed = table.has_changed
        self._known: dict[DeviceId, Future[tuple[str, str]]] = {}
        self._changed: Callable[[], None] = lambda: None

    def mounts(self) -> FrozenMap[str, tuple[str, ...]]:
        """Return mount points by UUID, without local volumes and unresponsive devices."""
        table = self._table.mounts()
        for gone in self._known.keys() - {m.device for m in table}:
            del self._known[gone]  # the device number may be reused for another volume
        for mount in table:
            if mount.device not in self._known:
                self._known[mount.device] = self._read(mount.source)
        return _by_uuid((uuid, m.mount_point) for m in table if (uuid := self._wait(self._known[m.device])[0]))

    def sources(self) -> FrozenMap[str, tuple[str, str]]:
        """Return device path and label by UUID, without unresponsive devices."""
        self.mounts()
        found = [(self._wait(self._known[m.device]), m.source) for m in self._table.mounts() if m.device in self._known]
        return FrozenMap({uuid.upper(): (path, label) for (uuid, label), path in found if uuid})

    def busy(self, fs: str, path: str, device: str) -> DeviceAnswer:
        """Check with an exclusive open. If the result is uncertain, the device is not reported as free."""
        try:
            if not path:
                return self._search(fs)
            found = identify(path)
            if device and str(found) != device:
                return DeviceAnswer(
                    fs, free=False, why=f"{shown(path)} is now {found}, but the filesystem was on {device}"
                )
            match self._table.busy(path, found):
                case Busy.FREE:
                    return DeviceAnswer(fs, free=True, why="")
                case Busy.BUSY:
                    why = f"{shown(path)} is in use: a lazy unmount, another namespace, or another program"
                    return DeviceAnswer(fs, free=False, why=why)
                case Busy.UNKNOWN:
                    return DeviceAnswer(fs, free=False, why=f"cannot determine whether {shown(path)} is in use")
        except O2cbError as error:
            return DeviceAnswer(fs, free=False, why=error.sentence())

    def _search(self, fs: str) -> DeviceAnswer:
        """Find the device by superblock: the daemon was restarted, and the client that named the device is gone."""
        try:
            bearing = [path for path in self._devices() if _uuid_of(path).upper() == fs]
        except OSError as error:
            return DeviceAnswer(fs, free=False, why=f"cannot search for its device: {error.strerror}")
        if not bearing:
            why = "its device is unknown since the restart, and no device here has its UUID"
            return DeviceAnswer(fs, free=False, why=why)
        answers = [self.busy(fs, path, "") for path in bearing]
        return next((answer for answer in answers if not answer.free), DeviceAnswer(fs, free=True, why=""))

    def watch(self, loop: asyncio.AbstractEventLoop, changed: Callable[[], None]) -> None:
        """Call back on the loop after every change, and when a slow device has answered."""
        self._table.watch(loop, changed)

        def answered() -> None:
            with contextlib.suppress(RuntimeError):  # the loop has ended
                loop.call_soon_threadsafe(changed)

        self._changed = answered

    def close(self) -> None:
        """Stop watching."""
        self._changed = lambda: None
        self._table.close()

    def _read(self, path: str) -> Future[tuple[str, str]]:
        answer: Future[tuple[str, str]] = Future()
        threading.Thread(
            target=lambda: answer.set_result(_clustered(path)), name=f"superblock {path}", daemon=True
        ).start()
        return answer

    def _wait(self, answer: Future[tuple[str, str]]) -> tuple[str, str]:
        try:
            return answer.result(LOOKUP_SECONDS)
        except NotYet:
            answer.add_done_callback(lambda _: self._changed())
            return "", ""


def volumes_of(table: "KernelMounts | SandboxMounts") -> Volumes:
    """Return the Volumes for a mount table: the sandbox's lists UUIDs, the kernel's only devices."""
    return KernelVolumes(table) if isinstance(table, KernelMounts) else SandboxVolumes(table)


def _uuid_of(path: str) -> str:
    """Return the UUID of the volume at a path; empty if there is none."""
    try:
        return read_superblock(path).uuid
    except O2cbError:
        return ""


def _clustered(path: str) -> tuple[str, str]:
    """Return UUID and label of the volume at a path; both empty if there is none, or it is a local volume."""
    try:
        volume = read_superblock(path)
    except O2cbError:
        return "", ""
    return ("", "") if volume.local else (volume.uuid, volume.label)


def _is_local(path: str) -> bool:
    """Whether the volume at a path is a local (single-node) volume."""
    try:
        return read_superblock(path).local
    except O2cbError:
        return False


class MountMonitor:
    """Reports the mount table to the state machine.

    Args:
        volumes: the table.
        read: runs a blocking call off the event loop.
        sources: whether to report devices and labels along with a new mount.
    """

    def __init__(
        self,
        volumes: Volumes,
        read: Callable[[Callable[[], ev.MountsRead]], Awaitable[ev.MountsRead]],
        write_log: Callable[[Log], None],
        *,
        sources: bool,
    ) -> None:
        self._sources = sources
        self.changed = True  # it may have changed before the watch began
        self._volumes = volumes
        self._read = read
        self._log = write_log
        self._unread = False
        self._reported: FrozenMap[str, tuple[str, ...]] = EMPTY

    async def read(self) -> ev.MountsRead:
        """Read the table and return it as an event.

        Raises:
            O2cbError, OSError: it cannot be read. It must not be treated as empty.
        """
        table = await self._read(self._table)
        self._reported = table.mounts
        return table

    def _table(self) -> ev.MountsRead:
        mounts = self._volumes.mounts()
        new = self._sources and mounts.keys() - self._reported.keys()
        return ev.MountsRead(mounts, self._volumes.sources() if new else EMPTY)

    async def changes_before(self, events: list[ev.Event]) -> list[ev.Event]:
        """Return the table as an event if it has changed and must be delivered before these events.

        A's client mounts, sends MRESULT and exits. If its exit were delivered before the mount, A would look unmounted.
        Silence from the watcher proves nothing, since its notification may arrive after MRESULT.
        """
        if not self.changed and not (any(map(_ends_use, events)) and (self._unread or self._volumes.has_changed())):
            return []
        self.changed = False
        self._volumes.has_changed()  # clear the flag: the read below sees every earlier change
        self._unread = True
        before = self._reported
        try:
            table = await self.read()
        except (O2cbError, OSError) as error:
            self._log(log(Logged.SURPRISE, "error", state="mount table", cause=str(error)))
            return []
        self._unread = False
        return [] if table.mounts == before else [table]


def _ends_use(event: ev.Event) -> bool:
    """Whether the state machine consults the mount table for this event."""
    if isinstance(event, ev.ClientRequest):
        return isinstance(event.message, _RESULTS_OF_USE)
    return isinstance(event, ev.ClientClosed)
