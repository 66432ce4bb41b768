"""The commands that a turn sends to the fence disks. Every call blocks."""

import os
from pathlib import Path
from typing import Final

from libo2cb.fence.scsi import doubts, rules, sharing
from libo2cb.fence.scsi.disk import Disk
from libo2cb.fence.scsi.tools import Outcome
from libo2cb.fence.secret_file import DeviceError
from ocfs2_controld.plugins.validation.findings import Write
from ocfs2_controld.plugins.validation.turn import KeyRemoved

_STORAGE_LOG: Final = "see the storage's log"
_OTHER_STORAGE: Final = "use other storage, or another method such as: ocfs2_ctl fence setup sbd DEVICE"
_RESULTS: Final = {Outcome.DONE: True, Outcome.CONFLICT: False}


def try_writes(disk: Disk) -> dict[str, Write]:
    """Try a write that changes nothing, on each path."""
    answers = disk.transport.try_writes(disk.path)
    return {os.path.realpath(path): _RESULTS.get(it.outcome, it.text) for path, it in answers.items()}


def remove_key(disk: Disk | None, victim: int, own: int, cluster: rules.Cluster, run_dir: Path) -> KeyRemoved:
    """Do to one key on one disk what a fence does: PREEMPT AND ABORT, a reading of all paths, and a read.

    Args:
        disk: None if this node does not have the one that the victim has named.
        own: this node's key.
    """
    key = next((node.key for node in cluster.nodes if node.number == victim and node.announced), 0)
    if disk is None:
        return KeyRemoved(False, "the two nodes have different fence disks", sharing.SAME_DISKS)
    if not key or any(node.key == key for node in cluster.nodes if node.number != victim):
        return KeyRemoved(False, "its key is not known, or is also that of another node", "see ocfs2_ctl status")
    answer = disk.send_preempt(key, own)
    if answer.outcome is Outcome.UNSUPPORTED:
        return KeyRemoved(False, f"{disk.path} does not support PREEMPT AND ABORT: {answer.text}", _OTHER_STORAGE)
    if not answer.ok:
        why = f"PREEMPT AND ABORT has failed on {disk.path}: {answer.text}"
        return KeyRemoved(False, why, _STORAGE_LOG, pending=answer.outcome is Outcome.UNANSWERED)
    reading = doubts.read(disk, run_dir)
    if trouble := rules.unreadable([reading]):
        return KeyRemoved(True, trouble.why, trouble.do)
    if key in reading.keys:
        return KeyRemoved(True, f"{disk.path} has confirmed the command, but still lists key {key:#x}", _OTHER_STORAGE)
    try:
        disk.drain(reading)
    except DeviceError as error:
        return KeyRemoved(True, str(error), error.do)
    return KeyRemoved(True)
