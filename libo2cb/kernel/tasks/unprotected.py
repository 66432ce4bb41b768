"""Finds what has opened files on a volume before its filesystem's module was loaded, and so is not protected by it.

A process shows that in its descriptors. Loop devices and the NFS server have none, and are judged by their age. sysfs
numbers its inodes in the order of their creation, which tells what is older than the module. No volume is touched.
"""

import os
import time
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import PurePath
from typing import Final, NamedTuple

from libo2cb.kernel import safe_writes
from libo2cb.kernel.tasks import procfs
from libo2cb.kernel.tasks.open_files import writers
from libo2cb.kernel.tasks.processes import Process, program_name

_EXPORTS: Final = "var/lib/nfs/etab"
_OF_A_VOLUME: Final = {"ocfs2": "sys/fs/ocfs2/*/filecheck", "gfs2": "sys/fs/gfs2/*/id"}
"""An entry of the directory that each mounted volume has in sysfs."""


class Opener(NamedTuple):
    """Something that writes without the module, the paths of its files, and what opens them anew."""

    name: str
    files: tuple[str, ...]
    do: str


def openers(fstype: str, mount_points: Collection[str]) -> Iterator[Opener]:
    """Yield the unprotected writers. The module is loaded, and these are the mount points of its filesystem."""
    pids: dict[tuple[str, tuple[str, ...]], list[int]] = {}
    for writer in writers(fstype, only_unprotected=True):
        pids.setdefault((writer.program, writer.files), []).append(writer.pid)
    for (program, files), numbers in pids.items():  # a database's processes share one entry
        yield Opener(f"{program} (pid {numbers[0]})", files, "restart it once; migrate a guest, or stop and start it")
    module = safe_writes.directory(fstype).stat()
    yield from _loop_devices(mount_points, module)
    if _has_older_volume(fstype, module) and (exports := _exports(mount_points)) and _is_nfs_server_older(module):
        yield Opener("the NFS server", exports, "systemctl restart nfs-server")


def _loop_devices(mount_points: Collection[str], module: os.stat_result) -> Iterator[Opener]:
    # The kernel makes this directory when a file is attached.
    for attached in sorted(safe_writes.ROOT.glob("sys/block/loop*/loop")):
        with suppress(OSError):
            file = os.fsdecode((attached / "backing_file").read_bytes()).removesuffix("\n")
            is_writable = (attached.parent / "ro").read_bytes().strip() == b"0"
            if is_writable and attached.stat().st_ino < module.st_ino and _is_within(file, mount_points):
                do = "stop and start its container, or detach it and attach it again"
                yield Opener(f"/dev/{attached.parent.name}", (file,), do)


def _has_older_volume(fstype: str, module: os.stat_result) -> bool:
    with suppress(OSError):
        for file in safe_writes.ROOT.glob(_OF_A_VOLUME[fstype]):
            if file.parent.stat().st_ino < module.st_ino:
                return True
    return False


def _exports(mount_points: Collection[str]) -> tuple[str, ...]:
    """Return the writable exports that lie on one of these volumes, or above one."""
    try:
        lines = os.fsdecode((safe_writes.ROOT / _EXPORTS).read_bytes()).splitlines()
    except OSError:
        return ()
    paths = {line.partition("\t")[0].replace(r"\040", " ") for line in lines if "(rw," in line}
    above = {str(parent) for point in mount_points for parent in PurePath(point).parents}
    return tuple(sorted(path for path in paths if path in above or _is_within(path, mount_points)))


def _is_nfs_server_older(module: os.stat_result) -> bool:
    """Whether a thread of the server was started before the module's directory got its time, which is at the load."""
    loaded = time.clock_gettime(time.CLOCK_BOOTTIME) - (time.time() - module.st_ctime)
    threads = (Process.of(pid) for pid in procfs.pids() if program_name(pid) == "nfsd" and _is_kernel_thread(pid))
    return any(thread and thread.started / os.sysconf("SC_CLK_TCK") < loaded for thread in threads)


def _is_kernel_thread(pid: int) -> bool:
    """Any user can give a process the name nfsd, and reading the start time of such a process could hang."""
    return not procfs.link_target(procfs.PROC / f"{pid}/exe")


def _is_within(path: str, directories: Collection[str]) -> bool:
    return any(map(PurePath(path).is_relative_to, directories))
