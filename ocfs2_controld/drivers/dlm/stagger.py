"""Short delays of a START that shorten the recovery. Pure.

The member with the lowest nodeid starts a little after the others. The kernel's recovery has four barriers. At each,
the lowest node polls the others and they poll it, with sleeps of 20, 40, 60 ms and so on (fs/dlm/recover.c). Nodes that
start together wake together, so one often asks just before another has advanced, and sleeps longer. Half a sleep apart,
every poll after the first finds its answer.

With two_node, the loss of B stops all of A's lockspaces. Those that B had take longest, because B's entry must be
removed and its journal replayed. So the others wait until these have started, rather than compete with them.

To all other nodes this is only a slow daemon. Nothing is decided in advance: when the delay is over, every condition of
the START is checked again.
"""

from collections.abc import Iterator
from typing import Final

from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.drivers.dlm.recovery import lives_to_forget
from ocfs2_controld.drivers.dlm.state import DelayedStart, since_start
from protocol.frozen import replace
from protocol.group import Group

GIVE_WAY_SECONDS: Final = 1.0
"""The longest wait for other lockspaces, whose recovery may be stuck."""


def must_wait(s: Step, fs: str, g: Group) -> bool:
    """Whether to delay a START that is otherwise ready, so that the recovery as a whole ends sooner.

    The lowest node starts a moment after the others. The survivor of two nodes first starts the lockspaces that have a
    journal to replay. The delay counts from the first time that this is asked about a START.
    """
    state = s.state
    if len(g.members) == 1:
        if not _gives_way(s, fs, g):
            return False
    elif min(x.node for x in g.members) != state.engine.local:
        return False
    known = since_start(state.local(fs))
    delayed = known.delayed
    if delayed is None or delayed.start != g.start:
        seconds = GIVE_WAY_SECONDS if len(g.members) == 1 else state.settings.stagger_seconds
        delayed = DelayedStart(g.start, s.now + seconds)
        s.local_unmarked(fs).driver_state = replace(known, delayed=delayed)
    return s.now < delayed.until


def _gives_way(s: Step, fs: str, g: Group) -> bool:
    """Whether, on the survivor of two nodes, this lockspace lets a more urgent one start first.

    It does if it was only stopped as a precaution, and another one, of which the failed node was a member, has yet to
    start.
    """
    state = s.state
    if not state.engine.two_node or not g.lost or lives_to_forget(state, fs):
        return False
    if s.urgent is None:
        s.urgent = [other for other in state.locals if _is_urgent(state, other)]
    return any(_is_urgent(state, other) for other in s.urgent)  # some may have started since


def _is_urgent(state: State, fs: str) -> bool:
    return state.local(fs).started != state.group(fs).start and bool(lives_to_forget(state, fs))


def deadlines(state: State) -> Iterator[float]:
    """Yield the times at which the delayed STARTs become due."""
    for local in state.locals.values():
        if local.driver_state is not None and (delayed := since_start(local).delayed):
            yield delayed.until
