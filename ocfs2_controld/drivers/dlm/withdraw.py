"""GFS2's withdraw: a leave after which the other members have to replay the leaver's journal. Pure.

From Linux 7.0 on, GFS2 leaves its lockspace after an I/O or consistency error, with a dirty journal. Only a flag in the
uevent tells this from an unmount. Unless every other member sets `release_recover` before it unlinks the node, the
node's locks are freed and nobody replays its journal.

That flag is easily lost: A withdraws while its daemon is restarted, or the daemon dies before its Leave is delivered.
So the rule is inverted: a member asks for recovery unless it has heard that the leave was clean. To
recover a journal that is clean only costs GFS2 a look at it.
"""

from collections.abc import Iterator

from libo2cb.status.lockspaces import owner
from ocfs2_controld.core.filesystem import Usage
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.drivers.dlm.state import since_start
from ocfs2_controld.status.reasons import title
from protocol.frozen import replace
from protocol.group import Leave, Withdraw


def leave_message(state: State, fs: str) -> Leave:
    """Return this node's Leave message, which says whether its journal is known to be clean.

    It is after an ordinary unmount, and after a refused join, in which nothing was written.
    """
    local = state.local(fs)
    return Leave(fs, local.usage is Usage.IDLE or state.engine.local in since_start(local).left_cleanly)


def member_left(s: Step, node: int, message: Leave | Withdraw) -> None:
    """Remember that a node has left cleanly or cancelled its join, so that its journal is not replayed.

    The note is kept until the next START, which removes the node from the lockspace.
    """
    local = s.state.local(message.fs)
    if local.usage is Usage.USED and node in local.links and (isinstance(message, Withdraw) or message.clean):
        known = since_start(local)
        s.local(message.fs).driver_state = replace(known, left_cleanly=known.left_cleanly | {node})


def needs_recovery(state: State, fs: str, node: int) -> bool:
    """Whether to have the kernel replay a node's journal when it is removed from the lockspace (`release_recover`).

    The answer is yes unless the node is known to have left cleanly.
    """
    local = state.local(fs)
    return local.usage is Usage.USED and node not in since_start(local).left_cleanly


def warnings(state: State) -> Iterator[str]:
    """Yield a warning while a GFS2 volume may be shared with an older daemon, which does not report a withdraw."""
    if state.table is None or state.features.clean_leaves:
        return
    shared = (fs for fs in sorted(state.locals) if len(state.group(fs).members) > 1)
    if names := [title(state, fs) for fs in shared if owner(fs) == "unknown"]:
        yield (
            f"a node runs an older ocfs2_controld, which does not pass on a GFS2 withdraw: if {', '.join(names[:3])} is"
            " GFS2 and a node runs Linux 7.0 or later, update all nodes, and mount with errors=panic until then"
        )
