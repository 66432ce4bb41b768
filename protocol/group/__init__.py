"""The group protocol between the ocfs2_controld daemons, and the table of mount groups that they replicate.

One totally ordered CPG group carries the messages of all mount groups. Each piece of an envelope is

    magic "o2gm" | u8 major | u8 minor | u16 piece | u16 pieces | u32 serial | body

in little endian, at most 64 KiB. The bodies of all pieces with the same serial, concatenated, form one JSON document:

    {"change": name or null, "words": [{"word": ..., ...}, ...]}

Statement (the state exchange message) and Expel name the view that they respond to. Every other message is sent within
a membership change and is valid only there. A Statement embeds its group table as a JSON string. An unknown message is
never skipped, because the tables would diverge: it raises BadEnvelope, and its sender is removed from the CPG group.
An envelope without messages means something only to its sender (ocfs2_controld/group/backlog.py).

Version 1.1 has the messages of 1.0 and one more rule: a daemon that is not responding does not stop its groups. The
rule applies to changes in which all members support 1.1. It uses two fields of a group, `absent` and `unstopped`, which
are omitted when empty and which 1.0 ignores. The other fields are always encoded so that 1.0 reads a table that is
correct by its own rules.

Version 1.2 has the same messages and fields. It differs in how a change treats a node that was considered unseen and
turns out to be a member (ocfs2_controld/group/reconcile.py).

Version 1.3 is used in a change only if all members support it. Older daemons ignore unknown fields but expel the sender
of an unknown message, so new messages are sent only in such a change. In 1.3:

- Leave has `clean`. Without it GFS2 replays the leaver's journal (ocfs2_controld/drivers/dlm/withdraw.py).
- With dlm, a group whose newest table is a member's own needs no fence of unseen nodes, and groups keep
  running when quorum is lost through clean shutdowns (ocfs2_controld/group/quorum.py).
- Goodbye is valid in any change, and is sent without a change name.
- CanFence lets the next member fence in place of one that cannot.
- A Statement's `minority` makes first mounts wait until the absent nodes are fenced.
- A Statement's `keyless` cancels the pending fences begun by nodes that have lost access to the storage.
- Joins are acknowledged with every driver, not only with dlm (ocfs2_controld/group/echo.py).
- A daemon delays the fence of a node whose corosync was stopped.

Version 1.4 keeps fencing right while the cluster is changed. Its messages Watching and Slow, and its rules for the
table, are used only in a change in which all members support it. In 1.4:

- A Statement's `machines` say which machine each boot belongs to. A newer boot ends an older one only if it is the same
  machine, and a Fenced with `replaced` says nothing of the machine that has the node id now.
- A restarted daemon states the `links` of its kernel, and an `inheritance` from its predecessor.
- A fenced boot never becomes a member again. Statements list the `fenced` boots that may still be running.
- `holds` reach the daemons that did not see their cause.
- Of two nodes, a `patient` one waits for the other's fence call to end (ocfs2_controld/core/crossing.py).
- Watching updates the sbd disks in the sender's machine. Slow gives the sender more time for a START.

In version 1.5 an absent node counts as writing until that is disproved. Its message NotFenced, and what `opaque` does
to the table, are used only in a change in which all members support it. In 1.5:

- A Statement has `doubt` unless its sender can prove that nobody has mounted without it. That includes `minority`.
- The target of a Statement's `calls` or `orphans` joins nothing. A FenceFailed for its present boot ends such a call.
- The groups of an `unsure` member wait for its NotFenced, unless all other configured nodes list it as `unfenced`.
- The groups of an `opaque` member wait for the fence of the absent nodes that nobody vouches for.
- If all support it, the claim of an unseen node is stale once a member has made a START without it.

Version 1.6 has no new message or field. If all members support it, two further rules apply to the merge:

- A node that must reset counts as lost in each group in which a member's kernel still links it, even if no table lists
  it there.
- If one of the newest tables comes without `doubt`, and lists an absent boot in a group, then only Statements without
  `doubt` or with a claim of that group can overrule it.

In any version a member's HaveLock may carry `backings`, with which a joiner that knows the field tells a copy of the
volume from its original (ocfs2_controld/drivers/dlm/copies.py). The table does not depend on it. Nor does it depend on
a Statement's `equipment`, by which the daemons that know the field choose a fencer that has a fence method, or on
its `reconnecting`, which passes a silent node's time to reconnect on (ocfs2_controld/fence/reconnect.py).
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
    NO_INHERITANCE,
    CanFence,
    Claim,
    Envelope,
    Equipment,
    Expel,
    FenceBegun,
    Fenced,
    FenceFailed,
    Goodbye,
    GroupMessage,
    HaveLock,
    Held,
    Identify,
    Inheritance,
    Inside,
    Join,
    Leave,
    Lost,
    Machine,
    Message,
    NotFenced,
    OrphanedCall,
    Reconnecting,
    Refuse,
    Slow,
    Started,
    Statement,
    Stopped,
    View,
    Watching,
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
    "NO_INHERITANCE",
    "NO_START",
    "Assembler",
    "BadEnvelope",
    "CanFence",
    "Claim",
    "Envelope",
    "Equipment",
    "Expel",
    "FenceBegun",
    "FenceFailed",
    "Fenced",
    "Goodbye",
    "Group",
    "GroupMessage",
    "GroupTable",
    "HaveLock",
    "Held",
    "Identify",
    "Inheritance",
    "Inside",
    "Join",
    "Json",
    "Leave",
    "Lost",
    "Machine",
    "Message",
    "NotFenced",
    "OrphanedCall",
    "Phase",
    "Reconnecting",
    "Refuse",
    "Slow",
    "StartName",
    "Started",
    "Statement",
    "Stopped",
    "View",
    "ViewMember",
    "Watching",
    "Withdraw",
    "encode",
]
