"""Decides when the writes of a node that has lost its key have ended, so that its journal may be replayed. Pure.

The storage removes the key at once, and should answer PREEMPT AND ABORT only when the aborted writes are over. In case
it still holds some, a read then has to get through each disk, behind what was queued there.

Unless every disk has confirmed an abort to this fence, it then waits as well, once for all disks. A disk whose abort is
not trusted gets a plain PREEMPT (lio.py). Or an earlier attempt has timed out or lost its node, and its abort may still
be running.

This is a precaution. No command proves that a storage has no write left.
"""

from collections.abc import Sequence
from typing import Final, TypeAlias

from libo2cb.fence.scsi import rules
from libo2cb.fence.scsi.rules import Cluster, Preempt, Reading, Registration
from protocol.frozen import frozen, replace

UNSEEN_ABORT_SECONDS: Final = 30.0
"""The wait for an abort that no disk has confirmed.

It is Linux's time-out for a SCSI or NVMe command. An array is built to end a write sooner.
"""
TURN_OFF: Final = (
    "on every node, add plain_preempt = true to the options of [[fencing.device]] in controld.toml,"
    " and run: ocfs2_ctl replace"
)
"""The remedy for a disk that has PREEMPT, but no PREEMPT AND ABORT."""
OTHER_STORAGE: Final = "use other storage, or another method such as: ocfs2_ctl fence setup sbd DEVICE"


@frozen
class Progress:
    """What one fence call has done.

    Attributes:
        succeeded: the preemptions whose abort the disks have confirmed.
        failed: all other preemptions, including those that were sent without an abort.
        drained: a read has got through each disk since the last of them.
        waited: the wait has passed since then.
    """

    succeeded: frozenset[Preempt] = frozenset()
    failed: frozenset[Preempt] = frozenset()
    drained: bool = False
    waited: bool = False


@frozen
class Drain:
    """The step that reads a block from each disk, past this node's cache. If that fails, so does the fence."""


@frozen
class Wait:
    """The step that waits for the victim's last writes, because this disk has not confirmed their abort."""

    disk: str
    seconds: float


Step: TypeAlias = rules.FenceStep | Drain | Wait


def next_step(
    victim: int, own: Registration, readings: Sequence[Reading], cluster: Cluster, progress: Progress
) -> Step:
    """The next step of a fence: that of `rules.fence_step`, and once the keys are gone, the read and the wait.

    All disks have to be read anew after each step.
    """
    step = rules.fence_step(victim, own, readings, cluster)
    if not isinstance(step, rules.Done):
        return step
    if not progress.drained:
        return Drain()
    key = next((node.key for node in cluster.nodes if node.number == victim), 0)
    confirmed = {it.disk for it in progress.succeeded if it.key == key} - {it.disk for it in progress.failed}
    unseen = [each.disk for each in readings if each.disk not in confirmed]
    return Wait(unseen[0], UNSEEN_ABORT_SECONDS) if unseen and not progress.waited else step


def after(progress: Progress, step: Preempt | Drain | Wait, *, ok: bool = True) -> Progress:
    """Return the progress of a fence after a step. For a Preempt, `ok` means that the disk has confirmed an abort."""
    if isinstance(step, Drain):
        return replace(progress, drained=True)
    if isinstance(step, Wait):
        return replace(progress, waited=True)
    if ok:
        return Progress(progress.succeeded | {step}, progress.failed)
    return Progress(progress.succeeded, progress.failed | {step})


def command_name(*, aborts: bool) -> str:
    """The name of the command that removes a key, for messages."""
    return "PREEMPT AND ABORT" if aborts else "PREEMPT"
