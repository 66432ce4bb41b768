"""The member with the lowest nodeid makes its START a little after the others, which shortens the recovery. Pure.

The kernel's recovery has four barriers. At each, the lowest node polls the others and they poll it, with sleeps of 20,
40, 60 ms and so on (fs/dlm/recover.c). Nodes that start together wake together, so one often asks just before
another has advanced, and sleeps longer. Half a sleep apart, every poll after the first finds its answer.

To all other nodes this is only a slow daemon. Nothing is decided in advance: when the delay is over, every condition of
the START is checked again.
"""

from collections.abc import Iterator

from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.drivers.dlm.state import DelayedStart, since_start
from protocol.frozen import replace
from protocol.group import Group


def must_wait(s: Step, fs: str, g: Group) -> bool:
    """Whether a START that is otherwise ready must wait. Each START has its own delay, from the first call for it."""
    state = s.state
    if len(g.members) == 1 or min(x.node for x in g.members) != state.engine.local:
        return False
    known = since_start(state.local(fs))
    delayed = known.delayed
    if delayed is None or delayed.start != g.start:
        delayed = DelayedStart(g.start, s.now + state.settings.stagger_seconds)
        s.local_unmarked(fs).driver_state = replace(known, delayed=delayed)
    return s.now < delayed.until


def deadlines(state: State) -> Iterator[float]:
    """When the delays end."""
    for local in state.locals.values():
        if local.driver_state is not None and (delayed := since_start(local).delayed):
            yield delayed.until
