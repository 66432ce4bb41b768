"""Finds the processes that keep a filesystem mounted, by its device number.

It reads only procfs, so that no other filesystem can hold it up, as a dead NFS server holds up fuser. The exception is
a file on a mount that no table lists, as after `umount -l`. Its device comes from the kernel's cache, not its server.
"""

import ctypes
import os
import re
import struct
from collections import defaultdict
from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Final

from libo2cb.kernel.disks import block
from libo2cb.kernel.mounts import MountinfoLine, devices_by_mount_id, mountinfo_lines
from libo2cb.kernel.network import sock_diag
from libo2cb.kernel.tasks import procfs
from libo2cb.kernel.tasks.hung_reads import ask_each
from libo2cb.kernel.tasks.procfs import PROC, MountView, OpenFile

_MAPPING: Final = re.compile(rb"(?m)^\S+ \S+ \S+ (\w+):(\w+) \d+ +(/.*)")
_AT_FDCWD: Final = -100
_AT_STATX_DONT_SYNC: Final = 0x4000
_STATX: Final = struct.Struct("=136xII112x")
"""The layout of struct statx, which skips all but the major and minor number of the filesystem's device."""
_LIBC: Final = ctypes.CDLL(None, use_errno=True)


class MountUsers:
    """A snapshot of all processes and their mount tables."""

    def __init__(self) -> None:
        self._namespace_of: dict[int, str] = {}
        self._tables: dict[MountView, bytes] = {}
        for pid in procfs.pids():
            if (view := procfs.mount_view(pid)) is None:
                continue
            with suppress(OSError):  # it has exited
                if view not in self._tables:
                    self._tables[view] = procfs.mountinfo(pid)
                self._namespace_of[pid] = view.namespace
        self._device_of_socket = sock_diag.bound_devices()
        self._device_of_mount: dict[int, int] = {}
        self._devices_in: defaultdict[str, set[int]] = defaultdict(set)
        for view, table in self._tables.items():
            devices = devices_by_mount_id(table)
            self._device_of_mount |= devices
            self._devices_in[view.namespace].update(devices.values())

    def mounts(self, fstypes: Collection[str]) -> Iterator[MountinfoLine]:
        """Yield the mounts of these types in any namespace."""
        for table in self._tables.values():
            yield from mountinfo_lines(table, fstypes)

    def of(self, devices: Collection[int]) -> dict[int, str]:
        """Return, by pid, how each process keeps one of these devices mounted.

        A namespace counts only once ours has lost the device. Each sandboxed service has copies of our mounts, which
        go with their unmount.
        """
        unmounted = set(devices) - self._devices_in[self._namespace_of[os.getpid()]]

        def use_by(pid: int) -> str:
            if kept := unmounted & self._devices_in[self._namespace_of[pid]]:
                return f"has {block.title(block.by_number(min(kept)))} in its mount namespace"
            for device, name in self._files(pid):
                if device in devices:
                    return f"uses {name}"
            return ""

        uses = ask_each(self._namespace_of, use_by)
        return {pid: use for pid, use in sorted(uses.items()) if use}

    def _files(self, pid: int) -> Iterator[tuple[int, str]]:
        """Yield the device and the name of each directory, open file, bound socket and mapped file of a process.

        The reads that can hang come last, so that they hide none of its other files.
        """
        links = [PROC / f"{pid}/{name}" for name in ("cwd", "root", "exe")]
        own = [OpenFile(link, procfs.link_target(link)) for link in links]
        unlisted = []
        for file in (*own, *procfs.open_files(pid)):
            if device := self._device_of_socket.get(file.name):
                yield device, f"a socket on {block.title(block.by_number(device))}"
            elif file.has_path and (device := self._listed_device(file)):
                yield device, file.name
            elif file.has_path:
                unlisted.append(file)
        for file in unlisted:
            with suppress(OSError):  # closed meanwhile
                yield _cached_device(file), file.name
        for major, minor, name in _MAPPING.findall((PROC / f"{pid}/maps").read_bytes()):
            yield os.makedev(int(major, 16), int(minor, 16)), os.fsdecode(name)

    def _listed_device(self, file: OpenFile) -> int | None:
        """Return the device of a file's mount; None if no table lists that, or the file has been closed."""
        try:
            descriptor = os.open(file.link, os.O_PATH)
        except OSError:
            return None
        try:
            opening = procfs.opening(PROC / f"self/fd/{descriptor}")
        finally:
            os.close(descriptor)
        return self._device_of_mount.get(opening.mount_id) if opening else None


def _cached_device(file: OpenFile) -> int:
    """Return the device of a file. Unlike stat(), this does not wait for the server of a network filesystem."""
    answer = ctypes.create_string_buffer(_STATX.size)
    if _LIBC.statx(_AT_FDCWD, os.fsencode(file.link), _AT_STATX_DONT_SYNC, 0, answer):
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))
    return os.makedev(*_STATX.unpack(answer))
