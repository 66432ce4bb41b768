"""The commands that a validation sends to the fence disks while a node is its victim. Every call blocks."""

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from libo2cb.fence.scsi import abort, doubts, rules, sharing
from libo2cb.fence.scsi.disk import Disk
from libo2cb.fence.scsi.tools import Answer, Outcome
from libo2cb.fence.secret_file import DeviceError
from libo2cb.kernel.disks.disk_users import users_of
from ocfs2_controld.plugins.validation.findings import NO_COMMAND, STANDBY, Write
from ocfs2_controld.plugins.validation.turn import KeyRemoved, RemoveKey
from protocol.frozen import replace

_STORAGE_LOG: Final = "see the storage's log"
_RESULTS: Final[dict[Outcome, Write]] = {
    Outcome.DONE: True,
    Outcome.CONFLICT: False,
    Outcome.STANDBY: STANDBY,
    Outcome.UNSUPPORTED: NO_COMMAND,
}


def try_writes(disk: Disk) -> dict[str, Write]:
    """Try a write that changes nothing, on each path."""
    answers = disk.transport.try_writes(disk.path)
    return {os.path.realpath(path): _RESULTS.get(it.outcome, it.text) for path, it in answers.items()}


def needing_plain_preempt(disks: Sequence[Disk], cluster: rules.Cluster) -> tuple[str, ...]:
    """The names of the disks whose abort is not trusted, or that the cluster or a program on this node may use."""
    known = {disk.path for disk in disks if _abort_may_harm(disk, cluster)}
    used = users_of(disk.path for disk in disks if disk.path not in known)
    return tuple(disk.name for disk in disks if disk.path in known or disk.path in used)


def _abort_may_harm(disk: Disk, cluster: rules.Cluster) -> bool:
    """Whether a PREEMPT AND ABORT on this disk could hit other nodes' writes.

    Any lockspace counts as a use of every disk: a node names the disks of a volume only after it has mounted it.
    """
    return any(node.mounted for node in cluster.nodes) or bool(disk.why_no_abort())


def remove_key(disk: Disk | None, action: RemoveKey, own: int, cluster: rules.Cluster, run_dir: Path) -> KeyRemoved:
    """Remove the victim's key from one disk, and check the result as a fence does.

    Args:
        disk: None if this node does not have the one that the victim has named.
        own: this node's key.
    """
    victim = action.victim
    key = next((node.key for node in cluster.nodes if node.number == victim and node.announced), 0)
    if disk is None:
        return KeyRemoved(False, "the two nodes have different fence disks", sharing.SAME_DISKS)
    if not key or any(node.key == key for node in cluster.nodes if node.number != victim):
        return KeyRemoved(False, "its key is not known, or is also that of another node", "see ocfs2_ctl status")
    plain = action.plain or _abort_may_harm(disk, cluster)
    answer = disk.send_preempt(key, own, abort=not plain)
    if answer.outcome is Outcome.UNSUPPORTED:
        why = f"{disk.path} does not support {abort.command_name(aborts=not plain)}: {answer.text}"
        do = abort.TURN_OFF if not plain and disk.lacks_only_abort(own, disk.read()) else abort.OTHER_STORAGE
        return KeyRemoved(False, why, do, plain=plain)
    return replace(_check_removal(disk, key, abort.command_name(aborts=not plain), answer, run_dir), plain=plain)


def _check_removal(disk: Disk, key: int, command: str, answer: Answer, run_dir: Path) -> KeyRemoved:
    """Judge the disk's answer, read the keys on all paths, and read a block."""
    if not answer.ok:
        why = f"{command} has failed on {disk.path}: {answer.text}"
        return KeyRemoved(False, why, _STORAGE_LOG, pending=answer.outcome is Outcome.UNANSWERED)
    reading = doubts.read(disk, run_dir)
    if trouble := rules.unreadable([reading]):
        return KeyRemoved(True, trouble.why, trouble.do)
    if key in reading.keys:
        why = f"{disk.path} has confirmed the command, but still lists key {key:#x}"
        return KeyRemoved(True, why, abort.OTHER_STORAGE)
    try:
        disk.drain(reading)
    except DeviceError as error:
        return KeyRemoved(True, str(error), error.do)
    return KeyRemoved(True)
