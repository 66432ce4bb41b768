"""Finds the processes that keep a filesystem mounted, by its device number.

It asks procfs, so that no other filesystem can hold it up, as one on a dead NFS server holds up fuser. Only a file on a
mount that was detached with `umount -l` is asked for its device.
"""

import os
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.kernel import block, sock_diag
from libo2cb.kernel.mounts import MountinfoLine, mountinfo_lines

_PROC: Final = Path("/proc")
_MOUNT: Final = re.compile(rb"(?m)^(\d+) \d+ (\d+):(\d+) ")
_MOUNT_ID: Final = re.compile(rb"(?m)^mnt_id:\s*(\d+)$")
_MAPPING: Final = re.compile(rb"(?m)^\S+ \S+ \S+ (\w+):(\w+) \d+ +(/.*)")


class MountUsers:
    """All processes with their mount tables, as they are when this is created."""

    def __init__(self) -> None:
        self._namespace_of: dict[int, Path] = {}
        self._tables: set[tuple[Path, bytes]] = set()  # in a chroot, a process sees only a part of its namespace
        for process in _PROC.glob("[0-9]*"):
            with suppress(OSError):  # it has exited
                namespace = (process / "ns/mnt").readlink()
                self._tables.add((namespace, (process / "mountinfo").read_bytes()))
                self._namespace_of[int(process.name)] = namespace
        self._device_of_socket = sock_diag.bound_devices()
        self._device_of_mount: dict[bytes, int] = {}
        self._devices_in: defaultdict[Path, set[int]] = defaultdict(set)
        for namespace, table in self._tables:
            for mount, major, minor in _MOUNT.findall(table):
                device = os.makedev(int(major), int(minor))
                self._device_of_mount[mount] = device
                self._devices_in[namespace].add(device)

    def mounts(self, fstypes: Collection[str]) -> Iterable[MountinfoLine]:
        """Those of these types in any namespace."""
        return (line for _, table in self._tables for line in mountinfo_lines(table, fstypes))

    def of(self, devices: Collection[int]) -> dict[int, str]:
        """By pid, how each process keeps one of these devices mounted.

        A namespace counts only once ours has lost the device. Each sandboxed service has copies of our mounts, which
        go with their unmount.
        """
        unmounted = set(devices) - self._devices_in[self._namespace_of[os.getpid()]]
        found = {}
        for pid, namespace in sorted(self._namespace_of.items()):
            if kept := unmounted & self._devices_in[namespace]:
                found[pid] = f"has {block.title(block.by_number(min(kept)))} in its mount namespace"
            elif file := next((name for device, name in self._files(_PROC / str(pid)) if device in devices), ""):
                found[pid] = f"uses {file}"
        return found

    def _files(self, process: Path) -> Iterator[tuple[int, str]]:
        """The device and the name of each directory, open file, bound socket and mapped file of a process."""
        with suppress(OSError):  # it has exited
            for link in (process / "cwd", process / "root", *(process / "fd").iterdir()):
                with suppress(OSError):  # closed meanwhile
                    if (file := link.readlink()).is_absolute():
                        yield self._device_of(link), str(file)
                    elif device := self._device_of_socket.get(str(file)):
                        yield device, f"a socket on {block.title(block.by_number(device))}"
            for major, minor, name in _MAPPING.findall((process / "maps").read_bytes()):
                yield os.makedev(int(major, 16), int(minor, 16)), os.fsdecode(name)

    def _device_of(self, link: Path) -> int:
        descriptor = os.open(link, os.O_PATH)
        try:
            (mount,) = _MOUNT_ID.findall((_PROC / f"self/fdinfo/{descriptor}").read_bytes())
            return self._device_of_mount.get(mount) or os.fstat(descriptor).st_dev
        finally:
            os.close(descriptor)
