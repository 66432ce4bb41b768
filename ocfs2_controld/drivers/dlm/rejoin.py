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

from collections.abc import Iterator
from errno import EAGAIN
from typing import Final

from libo2cb.status.reason import GROUP_CHANGING, Reason, waiting
from libo2cb.wording import shown
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.drivers.dlm.state import JOIN_SHARE, DelayedJoin, dlm_state, update
from protocol.frozen import replace
from protocol.group import Group, Phase, Refuse

POLL_SECONDS: Final = 0.02
"""How often to look whether the kernel's recovery has ended, since it sends no event for that."""
_MAX_NAME: Final = 40


def is_removing(state: State, fs: str) -> bool:
    """Return whether this node's kernel is running a recovery that removes a former member from this lockspace."""
    return any(name == fs for name, _ in dlm_state(state).removing)


def must_wait(s: Step, fs: str, g: Group) -> bool:
    """Return whether this member must not consent to the join now. Refuse the join shortly before it would time out."""
    state = s.state
    if g.joiner is None or not is_removing(state, fs):
        return False
    if g.gone:
        return False  # another member has left, so this recovery may never end, and a STOP has to follow anyway
    delayed = dlm_state(state).delayed_joins.get(fs)
    if delayed is None or delayed.joiner != g.joiner:
        delayed = DelayedJoin(g.joiner, s.now, s.now + JOIN_SHARE * state.settings.join_seconds)
    if s.now >= delayed.until:
        s.send(Refuse(fs, g.joiner, EAGAIN, _refusal(state)))
    else:
        delayed = replace(delayed, poll_at=min(delayed.until, s.now + POLL_SECONDS))
    update(state, delayed_joins=dlm_state(state).delayed_joins.put(fs, delayed))
    return True


def settle(state: State) -> None:
    """Forget the joins that are no longer held, so that the next one gets its whole time."""
    for fs, delayed in dlm_state(state).delayed_joins.items():
        g = state.group(fs)
        if (g.phase, g.joiner) != (Phase.LOCK, delayed.joiner) or g.gone or not is_removing(state, fs):
            update(state, delayed_joins=dlm_state(state).delayed_joins.without(fs))


def deadlines(state: State) -> Iterator[float]:
    """Yield the times at which to check again whether the kernel has finished the recovery that holds up a join."""
    return (delayed.poll_at for delayed in dlm_state(state).delayed_joins.values())


def wait(state: State, fs: str) -> Reason | None:
    """Return for status why this member is holding a join back; None if it is not."""
    if fs not in dlm_state(state).delayed_joins:
        return None
    return waiting(GROUP_CHANGING, f"the end of lock recovery on {state.engine.name(state.engine.local)}")


def _refusal(state: State) -> str:
    name = shown(state.engine.name(state.engine.local), _MAX_NAME)
    why = f"{name} is still recovering the locks of a node that has left, and a mount now would freeze the volume"
    return f"{why}; try again when ocfs2_ctl status there no longer shows that recovery"
