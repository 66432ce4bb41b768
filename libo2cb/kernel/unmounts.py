"""Tells an unmount of OCFS2 or GFS2 that makes progress from one that hangs.

The work is done by whichever task lets go of the volume last: `umount`, the last process of a container, or a program
that closes its file after `umount -l`. Its kernel stack shows that, and its name does not.

OCFS2 gives up its cached locks one by one, and sleeps until each has been answered. So that task wakes up many times a
second, while one that waits for a frozen volume wakes up at most for a rare time-out. Before that, the task sleeps
while other threads write the dirty data out, and only the disk shows the progress. The same holds while it waits for
the worker that deletes a failed node's orphans, which mostly reads.
"""

import re
import time
from pathlib import Path
from typing import Final, NamedTuple

from libo2cb.kernel import gfs2_sysfs
from libo2cb.kernel.disks import block
from libo2cb.kernel.mounts import devices_by_mount_id
from libo2cb.kernel.tasks import procfs
from libo2cb.kernel.tasks.hung_reads import ask_each
from libo2cb.kernel.tasks.procfs import PROC

SAMPLE_SECONDS: Final = 3.0
MIN_WAKEUPS: Final = 5
"""In one sample. The kernel's own polls sleep for a second or more."""
MIN_SECTORS: Final = 2048
"""Written in one sample. The disk heartbeat of O2CB writes one every two seconds."""
MIN_WORKER_SECTORS: Final = 128
"""Read or written in one sample. That is five blocks a second, while the daemon's test reads take one in three."""
_OCFS2: Final = Path("/sys/fs/ocfs2")
_MOUNTINFO: Final = PROC / "self/mountinfo"
_STATUS: Final = re.compile(rb"\nState:\t([DR]).*\nvoluntary_ctxt_switches:\t(\d+)", re.DOTALL)
_UNMOUNT: Final = re.compile(rb"\b(cleanup_mnt|deactivate_locked_super|generic_shutdown_super)\b")
_CLUSTER: Final = re.compile(rb"\[(ocfs2|gfs2|dlm)\]| (ocfs2|gfs2|dlm)_")
_FLUSH: Final = re.compile(rb"\bsync_filesystem\b")
_WORKER: Final = re.compile(rb"flush_work|cancel_\w*work|\bocfs2_recovery_")


class Activity(NamedTuple):
    """What a task has done during a sample, and where in the kernel it is at the end of that."""

    wakeups: int
    is_running: bool
    stack: bytes


def makes_progress(task: Activity, sectors_written: int, sectors_read: int = 0) -> bool:
    """Return whether a task is in an unmount that goes forward. The sectors are of `_departing_devices`."""
    if not _UNMOUNT.search(task.stack):
        return False
    if _FLUSH.search(task.stack) and sectors_written >= MIN_SECTORS:
        return True
    if not _CLUSTER.search(task.stack):
        return False
    if _WORKER.search(task.stack) and sectors_read + sectors_written >= MIN_WORKER_SECTORS:
        return True
    return task.is_running or task.wakeups >= MIN_WAKEUPS


def advancing_unmounts() -> list[int]:
    """Watch for SAMPLE_SECONDS, and return the ids of the tasks whose unmount has made progress. It needs root."""
    devices = _departing_devices()
    written_before, read_before = _sectors(devices)
    busy = {}
    for pid in procfs.pids():
        for task in procfs.threads(pid):
            if state := _busy_state(task):
                busy[task] = state
    time.sleep(SAMPLE_SECONDS)
    written_after, read_after = _sectors(devices)
    written, read = written_after - written_before, read_after - read_before

    def advances(task: int) -> bool:
        if (state := _busy_state(task)) is None:
            return False
        stack = (PROC / f"{task}/stack").read_bytes()
        return makes_progress(Activity(state.sleeps - busy[task].sleeps, state.is_running, stack), written, read)

    return [task for task, answer in ask_each(busy, advances).items() if answer]


class _State(NamedTuple):
    is_running: bool
    sleeps: int


def _busy_state(task: int) -> _State | None:
    """Return the state of a task that runs or sleeps uninterruptibly, as one in an unmount does; otherwise None."""
    try:
        found = _STATUS.search((PROC / f"{task}/status").read_bytes())
    except OSError:  # it has exited
        return None
    return _State(found[1] == b"R", int(found[2])) if found else None


def _departing_devices() -> list[Path]:
    """Return the devices of the volumes of OCFS2 and GFS2 that are being unmounted.

    Such a volume has left the mount table, but the kernel lists it or its journal until the end of its unmount. The I/O
    of a volume that is still mounted says nothing about an unmount.
    """
    mounted = {block.number_text(device) for device in devices_by_mount_id(_MOUNTINFO.read_bytes()).values()}
    names = {volume.name for volume in _OCFS2.glob("*")} | block.ocfs2_journals(PROC)
    devices = [block.BY_NAME / name for name in names]
    devices += [block.BY_NUMBER / volume.device_number for volume in gfs2_sysfs.clustered()]
    return [device for device in devices if block.attribute(device, "dev") not in mounted]


def _sectors(devices: list[Path]) -> tuple[int, int]:
    """Return how many sectors these devices have written, and how many they have read."""
    found = list(filter(None, map(block.counters, devices)))
    return sum(each.sectors_written for each in found), sum(each.sectors_read for each in found)
