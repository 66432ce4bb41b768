"""A node joins a lockspace only when the members' kernels have finished removing all former members. Pure.

The last step of such a recovery cannot be interrupted, and with many cached locks it takes minutes or hours. The STOP
for a join would wait for its end on member A. That would freeze the volume and block A's daemon, so that the others
would expel A.

The hold also avoids a hang in fs/dlm. It lists a member as removed until a recovery runs to its end, even if the node
is added again meanwhile. Each recovery drops the queued requests of such nodes (purge_request in
fs/dlm/requestqueue.c). B reboots, and its join interrupts A's recovery. B sends its first request, and C's join
interrupts A again. The request is dropped, and B's mount hangs for good.

So A holds back its consent to the join (HaveLock). Nothing is stopped in that phase, and nobody is expelled for being
slow in it. A waiting join blocks the joiner's other mounts and unmounts, so A refuses it after a few seconds.
"""

from errno import EAGAIN
from typing import Final

from libo2cb.status.reason import GROUP_CHANGING, Reason, waiting
from libo2cb.wording import shown
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.drivers.dlm.state import dlm_state, held_join, is_removing, update
from protocol.frozen import replace
from protocol.group import Group, Refuse

POLL_SECONDS: Final = 0.02
"""How often to look whether the kernel's recovery has ended, since it sends no event for that."""
_MAX_NAME: Final = 40


def must_wait(s: Step, fs: str, g: Group) -> bool:
    """Return whether this member must not consent to the join now. Refuse the join shortly before it would time out."""
    state = s.state
    if g.joiner is None or not is_removing(state, fs):
        return False
    if g.gone:
        return False  # another member has left, so this recovery may never end, and a STOP has to follow anyway
    held = held_join(state, dlm_state(state).delayed_joins.get(fs), g.joiner, s.now)
    if s.now >= held.until:
        s.send(Refuse(fs, g.joiner, EAGAIN, _refusal(state)))
    else:
        held = replace(held, poll_at=min(held.until, s.now + POLL_SECONDS))
    update(state, delayed_joins=dlm_state(state).delayed_joins.put(fs, held))
    return True


def wait(state: State, fs: str) -> Reason | None:
    """Return for status why this member is holding a join back; None if it is not."""
    if fs not in dlm_state(state).delayed_joins:
        return None
    return waiting(GROUP_CHANGING, f"the end of lock recovery on {state.engine.name(state.engine.local)}")


def _refusal(state: State) -> str:
    name = shown(state.engine.name(state.engine.local), _MAX_NAME)
    why = f"{name} is still recovering the locks of a node that has left, and a mount now would freeze the volume"
    return f"{why}; try again when ocfs2_ctl status there no longer shows that recovery"
