"""What the ocfs2_controlds say to each other across nodes, and the table of mount groups that they replicate.

One ordered channel carries all groups. An envelope on it is

    magic "o2gm" | u8 major | u8 minor | u16 piece | u16 pieces | u32 serial | body

little endian, 64 KiB at most; the bodies of all pieces of one serial, joined, are one JSON document

    {"change": name or null, "words": [{"word": ..., ...}, ...]}

A *statement* and an *expel* name the view that they answer; every other word is said in a change and counts only there.
A statement's table of groups is a JSON document of its own, as a string. An unknown word is never skipped, or the
tables would diverge: it is a BadEnvelope, for which its sender is expelled.

Version 1.1 has the words of 1.0, and one more rule: a daemon that is away does not stop its groups. It holds in
changes all of whose members speak 1.1. What it needs stands in two fields of a group, `absent` and `unstopped`, which
are left out when empty, and which 1.0 does not read. The other fields are always such that 1.0 makes of them the table
that is right by its own rules.

Version 1.2 has the same words and fields. It differs in what a change makes of a node that was taken for unseen, and
turns out to be a member (ocfs2_controld/group/reconcile.py).

Version 1.3 is spoken in a change only if all of its members speak it. Older daemons ignore a field that they do not
know, but expel the sender of an unknown message, so new messages are sent only in such a change. In 1.3:

- Leave has `clean`. Without it GFS2 replays the leaver's journal (ocfs2_controld/drivers/dlm/withdraw.py).
- With dlm, a group whose newest table is a member's own needs no fence of unseen nodes (rule `member`), and groups run
  on when quorum is lost by clean shutdowns (ocfs2_controld/group/quorum.py).
- Goodbye counts in any change, and is sent without the name of one.
- CanFence lets the next member fence in place of one that cannot.
- A statement's `minority` makes first mounts wait for a fence of the absent nodes.
- A statement's `keyless` voids the pending fences of nodes that have lost the storage.
- Joins are acknowledged with every driver, not only with dlm (ocfs2_controld/group/echo.py).
- A daemon holds the fence of a node whose corosync was stopped.
"""

from protocol.group.codec import (
    MAJOR,
    MAX_DOCUMENT,
    MAX_GROUPS,
    MAX_LIVES,
    MAX_PIECE,
    MINOR,
    Assembler,
    BadEnvelope,
    Json,
    encode,
)
from protocol.group.messages import (
    CanFence,
    Claim,
    Envelope,
    Expel,
    FenceBegun,
    Fenced,
    FenceFailed,
    Goodbye,
    GroupMessage,
    HaveLock,
    Identify,
    Inside,
    Join,
    Leave,
    Lost,
    Message,
    Refuse,
    Started,
    Statement,
    Stopped,
    View,
    Withdraw,
)
from protocol.group.table import NO_START, NOBODY, Group, GroupTable, Phase, StartName, ViewMember

__all__ = [
    "MAJOR",
    "MAX_DOCUMENT",
    "MAX_GROUPS",
    "MAX_LIVES",
    "MAX_PIECE",
    "MINOR",
    "NOBODY",
    "NO_START",
    "Assembler",
    "BadEnvelope",
    "CanFence",
    "Claim",
    "Envelope",
    "Expel",
    "FenceBegun",
    "FenceFailed",
    "Fenced",
    "Goodbye",
    "Group",
    "GroupMessage",
    "GroupTable",
    "HaveLock",
    "Identify",
    "Inside",
    "Join",
    "Json",
    "Leave",
    "Lost",
    "Message",
    "Phase",
    "Refuse",
    "StartName",
    "Started",
    "Statement",
    "Stopped",
    "View",
    "ViewMember",
    "Withdraw",
    "encode",
]
