"""A node joins a GFS2 volume only when the members' replays of journals have reached the disk. Pure.

GFS2 does not wait for the write that marks a replayed journal as clean. A replays B's journal, lets B mount, and writes
to B's files. B still finds its journal dirty, and replays it over what A has written and flushed.

So A holds back its consent to the join (HaveLock) while its GFS2 may be replaying, and for HOLD_SECONDS afterwards.
Nothing is stopped in that phase, and nobody is expelled for being slow in it. But a waiting join blocks other
mounts, so A refuses it as soon as the hold is known to outlast it.
"""

import math
from errno import EAGAIN
from typing import Final

from libo2cb.kernel.dlm.port import Journals
from libo2cb.status.lockspaces import owner
from libo2cb.status.reason import Reason, waiting
from libo2cb.wording import shown
from ocfs2_controld.core.actions import CallKernel
from ocfs2_controld.core.events import Call, KernelDone
from ocfs2_controld.core.filesystem import Usage
from ocfs2_controld.core.start_conditions import may_run
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.drivers.dlm.state import HeldJoin, dlm_state, held_join, update
from ocfs2_controld.group.stop import stop_group
from protocol.frozen import replace
from protocol.group import Group, Phase, Refuse, Stopped

HOLD_SECONDS: Final = 30.0
"""Nothing shows the end of that write. This is the time after which Linux gives up a SCSI or NVMe command."""
POLL_SECONDS: Final = 0.05
_MAX_NAME: Final = 40


def must_wait(s: Step, fs: str, g: Group) -> bool:
    """Whether this member must not consent to the join now. Refuses the join if waiting would be in vain."""
    state, local = s.state, s.state.local(fs)
    if not local.gfs2 or g.joiner is None or g.joiner == state.me:
        return False
    if local.usage is not Usage.USED:
        return True  # its Leave is on the way, after which no consent is needed
    if g.gone or not local.running:
        # The volume needs a START, which must neither wait for the hold nor replay a journal beside the joiner.
        # This message cancels the join, and that node asks again afterwards.
        if may_run(state, g):
            stop_group(s, fs, "the members are changing")
            s.send(Stopped(fs, g.start))
        return True
    held = held_join(state, dlm_state(state).held_joins.get(fs), g.joiner, s.now)
    if (journals := held.journals) is not None:
        if _is_over(journals):
            return False
        if s.now + _seconds_left(journals) >= held.until:
            s.send(Refuse(fs, g.joiner, EAGAIN, _refusal(state, journals)))
            return True
    if s.now >= held.poll_at:
        s.do(CallKernel(Call.READ_JOURNALS, fs))
        _store(state, fs, replace(held, poll_at=s.now + POLL_SECONDS))
    return True


def was_read(s: Step, event: KernelDone) -> None:
    """Note the kernel's answer. If there is none, the volume counts as recovering."""
    if (held := dlm_state(s.state).held_joins.get(event.fs)) is not None:
        journals = event.journals or Journals(recovering=True)
        _store(s.state, event.fs, replace(held, journals=journals, poll_at=s.now + POLL_SECONDS))
        s.dirty.add(event.fs)


def wait(state: State, fs: str) -> Reason | None:
    """Return for status why this member is holding a join back; None if it is not."""
    held = dlm_state(state).held_joins.get(fs)
    if held is None or held.journals is None or _is_over(held.journals):
        return None
    return waiting("replay_hold", f"the end of GFS2's recovery on {state.engine.name(state.engine.local)}")


def hint(state: State, fs: str) -> str:
    """What to add to the reason of this node's join, if it has timed out before a member's refusal could arrive."""
    if state.group(fs).phase is not Phase.LOCK or owner(fs) != "unknown":
        return ""
    return f"; GFS2 admits no node while it recovers its journals: try again in {HOLD_SECONDS:.0f} s"


def _store(state: State, fs: str, held: HeldJoin) -> None:
    update(state, held_joins=dlm_state(state).held_joins.put(fs, held))


def _is_over(journals: Journals) -> bool:
    return not journals.recovering and not _seconds_left(journals)


def _seconds_left(journals: Journals) -> float:
    """For how long the hold certainly goes on."""
    if journals.replaying:
        return HOLD_SECONDS
    return 0.0 if journals.replayed_ago is None else max(0.0, HOLD_SECONDS - journals.replayed_ago)


def _refusal(state: State, journals: Journals) -> str:
    name = shown(state.engine.name(state.engine.local), _MAX_NAME)
    if journals.recovering or journals.replaying:
        doing, when = "is recovering GFS2's journals", f"{HOLD_SECONDS:.0f} s after that has ended"
    else:
        doing = "may still be writing the end of a journal's replay"
        when = f"{math.ceil(_seconds_left(journals))} s after this refusal"
    return f"{name} {doing}, and a mount now could lose data; try again {when}"
