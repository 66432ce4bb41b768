"""Reads what tells a fault from things that look like one. It may block, so it never runs on the event loop."""

import re
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.kernel.disks import block
from libo2cb.kernel.mounts import mountinfo_lines
from libo2cb.kernel.tasks import procfs
from libo2cb.kernel.tasks.hung_reads import ask_each
from ocfs2_controld.plugins.health.sample import Sample
from ocfs2_controld.plugins.stuck.paths import Details

_DISCARD: Final = re.compile(r"discard|trim|zeroout|blkdev_(common_)?ioctl|blkdev_fallocate")
"""Functions on the stack of a task that waits for a discard. The compiler inlines the innermost ones."""
_PATH_DOWN: Final = frozenset({"blocked", "offline", "transport-offline"})
_NO_REPLAY: Final = frozenset({b"spectator", b"ro"})
_hanging_stacks: Final[set[int]] = set()
"""The tasks whose `stack` is still being read. That file waits while its task hangs in exec on a frozen volume."""


def read_details(sample: Sample, root: Path = Path("/")) -> Details:
    """Read the details for a sample, below the directory that has /sys and /proc.

    Raises:
        OSError: they cannot be read.
    """
    if sample.flowing is None:  # that must not count as evidence of a dead connection
        raise OSError("the table of TCP connections cannot be read")
    devices = {number: (root / "sys/dev/block" / number).resolve() for number in sample.disks}
    busy = frozenset(x for x, disk in sample.disks.items() if disk.writes_pending and _supports_discard(devices[x]))
    gfs2 = mountinfo_lines((root / "proc/self/mountinfo").read_bytes(), ("gfs2",))
    return Details(
        discarding=busy if busy and _may_wait_for_discard(root / "proc") else frozenset(),
        pathless=frozenset(number for number, device in devices.items() if _is_pathless(device)),
        spectator=frozenset(block.number_text(x.mount.device.device) for x in gfs2 if _NO_REPLAY & {*x.options}),
        flowing=sample.flowing,
        replaying=sample.replay_given_up or _has_recovery_thread(root / "proc"),
    )


def _has_recovery_thread(proc: Path) -> bool:
    """Every survivor of an OCFS2 volume runs this thread until it has seen the failed node's journal replayed.

    The log shows a replay only on the node that does it.
    """
    return bool(procfs.kernel_threads("ocfs2rec", proc))


def _supports_discard(device: Path) -> bool:
    whole = device.parent if (device / "partition").exists() else device
    return block.attribute(whole, "queue/discard_max_bytes") != "0"


def _may_wait_for_discard(proc: Path) -> bool:
    """The block layer counts a discard in flight as a write. OCFS2 and GFS2 wait for theirs, so a stack shows it."""
    if not (proc / "self/stack").exists():
        return True
    waiting = {}
    for pid in procfs.pids(proc):
        with suppress(FileNotFoundError, ProcessLookupError):
            for task in (proc / f"{pid}/task").iterdir():
                if "\nState:\tD" in block.attribute(task, "status"):
                    waiting[int(task.name)] = task
    stacks = ask_each(waiting, lambda task: block.attribute(waiting[task], "stack"), _hanging_stacks)
    return any(_DISCARD.search(stack) for stack in stacks.values())


def _is_pathless(device: Path) -> bool:
    return all(block.attribute(leaf, "device/state") in _PATH_DOWN for leaf in block.leaves(device))
