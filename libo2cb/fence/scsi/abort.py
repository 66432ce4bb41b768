"""Decides when the writes of a node that has lost its key have ended, so that its journal may be replayed. Pure.

The storage removes the key at once, and should answer PREEMPT AND ABORT only when the aborted writes are over. In case
it still holds some, a read then has to get through each disk, behind what was queued there.

Unless every disk has confirmed an abort to this fence, it then waits as well, once for all disks. A disk whose abort is
not trusted gets a plain PREEMPT (lio.py). Or an earlier attempt has timed out or lost its node, and its abort may still
be running.

This is a precaution. No command proves that a storage has no write left. But on LIO a login does, and sessions.py says
when that takes the place of the wait.
"""

from collections.abc import Sequence
from dataclasses import field
from typing import Final, TypeAlias

from libo2cb.fence.scsi import rules, sessions
from libo2cb.fence.scsi.rules import Cluster, Preempt, Reading, Registration
from protocol.frozen import EMPTY, frozen, replace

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
        logins: what it knows of the victim's sessions.
    """

    succeeded: frozenset[Preempt] = frozenset()
    failed: frozenset[Preempt] = frozenset()
    drained: bool = False
    waited: bool = False
    logins: sessions.Attempt = field(default_factory=sessions.Attempt)


@frozen
class Drain:
    """The step that reads a block from each disk, past this node's cache. If that fails, so does the fence."""


@frozen
class Wait:
    """The step that waits for the victim's last writes, because this disk has not confirmed their abort.

    `why` says why no login has shown their end.
    """

    disk: str
    seconds: float
    why: str = field(default="", compare=False)


Step: TypeAlias = rules.FenceStep | Drain | sessions.LogIn | sessions.Postpone | Wait


def next_step(
    victim: int, own: Registration, readings: Sequence[Reading], cluster: Cluster, progress: Progress
) -> Step:
    """The next step: that of `rules.fence_step`, and once the keys are gone, the read, logins and the wait.

    All disks have to be read anew after each step, except between two logins.
    """
    step = rules.fence_step(victim, own, readings, cluster)
    if not isinstance(step, rules.Done):
        return step
    if not progress.drained:
        return Drain()
    key = next((node.key for node in cluster.nodes if node.number == victim), 0)
    confirmed = {it.disk for it in progress.succeeded if it.key == key} - {it.disk for it in progress.failed}
    unseen = [each.disk for each in readings if each.disk not in confirmed]
    disks, sent = [each.disk for each in readings], progress.succeeded | progress.failed
    logins = progress.logins
    if progress.waited or not unseen:  # only a login that has been unanswered is still needed
        logins = replace(logins, removed=EMPTY)
    match decision := sessions.decide(victim, cluster, logins, disks=disks, aborted=confirmed, sent=sent):
        case sessions.LogIn() | sessions.Postpone():
            return decision
        case sessions.Unproven(why) if unseen and not progress.waited:
            return Wait(unseen[0], UNSEEN_ABORT_SECONDS, why)
        case _:
            return step


def after(progress: Progress, step: Preempt | Drain | Wait, *, ok: bool = True) -> Progress:
    """Return the progress of a fence after a step. For a Preempt, `ok` means that the disk has confirmed an abort."""
    if isinstance(step, Drain):
        return replace(progress, drained=True)
    if isinstance(step, Wait):
        return replace(progress, waited=True)
    logins = replace(progress.logins, ended=frozenset())  # with that key, a new session may have written since
    if ok:
        return Progress(progress.succeeded | {step}, progress.failed, logins=logins)
    return Progress(progress.succeeded, progress.failed | {step}, logins=logins)


def after_plain_preempt(progress: Progress, step: Preempt, listing: sessions.Listing) -> Progress:
    """Return the progress after a plain PREEMPT that the disk has confirmed. The listing is from before it."""
    progress = after(progress, step, ok=False)
    logins = replace(progress.logins, removed=progress.logins.removed.put(step, listing))
    return replace(progress, logins=logins)


def after_login(progress: Progress, step: sessions.LogIn, error: str, *, unanswered: bool) -> Progress:
    """Return the progress after a login, as `sessions.after` describes it."""
    return replace(progress, logins=sessions.after(progress.logins, step, error, unanswered=unanswered))


def command_name(*, aborts: bool) -> str:
    """The name of the command that removes a key, for messages."""
    return "PREEMPT AND ABORT" if aborts else "PREEMPT"
