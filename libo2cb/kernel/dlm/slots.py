"""Decides whether a START would make GFS2 skip a failed node's journal (rule `slots`). Pure.

A member's slot in the lockspace is the number of its journal. Each recovery erases the slots of all members, and asks
for them again. A STOP in between leaves them erased. If a member then fails, GFS2 does not learn which journal it had,
and goes on writing without a replay. Such a lockspace is *held*: it never starts again on this node.

From each START on the slots count as lost until sysfs or the kernel's log shows otherwise. So a log that is overwritten
or switched off can only cause a needless hold.
"""

import re
from typing import Final

from libo2cb.kernel.log_prefixes import DLM
from protocol.frozen import frozen, replace

EXCHANGING: Final = 0x1
"""recover_status during the exchange of slots. It is 0 before that and after a STOP, and higher after the exchange."""
_LINE: Final = re.compile(
    rf"{DLM}(?:"
    r"(?P<begun>dlm_recover \d+)"
    r"|add member (?P<added>\d+)"
    r"|(?P<untouched>dlm_recover_members error -?\d+)"
    r"|(?P<erased>dlm_recover_members_wait error -?\d+)"
    r"|generation \d+ slots .*|dlm_recover \d+ generation .*|joining the lockspace group\.\.\."
    r")",
    re.DOTALL,
)


@frozen
class Slots:
    """What is known of the slots in one lockspace of this node's kernel.

    Attributes:
        erased: an exchange was interrupted, and none has finished since.
        unsettled: a recovery has begun, and it is not known yet what it has done to the slots.
        newcomers: the members that have never had a slot, and hence have no journal.
        held: the lockspace must not start.
        awaits_line: the log has shown the beginning of a recovery, but not its end.
    """

    erased: bool = False
    unsettled: bool = False
    newcomers: frozenset[int] = frozenset()
    held: bool = False
    awaits_line: bool = False

    @property
    def doubtful(self) -> bool:
        """Whether the kernel may have lost them."""
        return self.erased or self.unsettled


def lockspace_of(line: str) -> str:
    """Return the lockspace, as sysfs names it, of whose slots a log line tells; empty for any other line."""
    found = _LINE.fullmatch(line)
    return found["name"].replace("/", "!") if found else ""


def logged(slots: Slots, line: str) -> Slots:
    """Apply a log line of this lockspace. None ends a hold, because a new daemon reads old lines."""
    found = _LINE.fullmatch(line)
    if found is None:
        return slots
    if found["begun"]:
        # If the log was off when the previous recovery ended, the members that it added may have got slots.
        newcomers = frozenset[int]() if slots.awaits_line else slots.newcomers
        return replace(slots, unsettled=True, newcomers=newcomers, awaits_line=True)
    if found["added"]:
        return linked(slots, int(found["added"]))
    if found["untouched"]:
        return replace(slots, unsettled=False, awaits_line=False)
    if found["erased"]:
        return replace(slots, erased=True, unsettled=False, awaits_line=False)
    return Slots(held=slots.held)


def observed(slots: Slots, status: int) -> Slots:
    """Apply a reading of recover_status. It ends a hold only if somebody has started the lockspace by hand."""
    if status > EXCHANGING:
        return Slots()
    return replace(slots, unsettled=True) if status else slots


def linked(slots: Slots, node: int) -> Slots:
    """Apply the addition of a member."""
    return replace(slots, newcomers=slots.newcomers | {node})


def started(slots: Slots) -> Slots:
    """Apply a START. If the outcome of the previous one is still unknown, it stays so."""
    return replace(slots, erased=slots.doubtful, unsettled=True)


def stopped(slots: Slots) -> Slots:
    """Apply a STOP, after the lines that it has caused. If there were none, anybody may have got a slot."""
    return replace(slots, newcomers=frozenset()) if slots.unsettled else slots


def failed(slots: Slots, node: int, *, lists_journals: bool) -> Slots:
    """Apply the removal of a member that has not left cleanly.

    Args:
        lists_journals: GFS2 on this node may be the one that tells all others which journals need a replay.
    """
    skips = slots.doubtful and node not in slots.newcomers and lists_journals
    return replace(slots, held=True) if skips else slots
