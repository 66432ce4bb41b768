"""The waits of o2cb_controld, each with its reason and remedy (invariant 17). Used by both log and status."""

from typing import Final

from o2cb_controld.state import LockState, ShutdownPhase, State
from o2cb_controld.status import remedies
from o2cb_controld.status.reasons import (
    describe_change,
    describe_request,
    local_node_problem,
    unlisted_members,
    why_queued,
    why_suspended,
)
from o2cb_controld.topology import ORPHANS
from protocol.frozen import frozen

TREE: Final = "the update of the node entries"
STUCK_SECONDS: Final = 60.0
"""Seconds after which a wait that should end by itself is considered stuck."""


@frozen
class Wait:
    """One wait.

    Attributes:
        why: what it waits for.
        do: the remedy; empty if the wait ends by itself.
        late: the remedy if it lasts longer than STUCK_SECONDS.
        node: number of the node that is to be changed; 0 for none.
    """

    why: str
    do: str = ""
    late: str = ""
    node: int = 0

    def remedy(self, seconds: float) -> str:
        """Return the remedy for a wait of this duration."""
        return self.do or (self.late if seconds >= STUCK_SECONDS else "")

    @property
    def cause(self) -> str:
        """The reason and remedy, formatted for the log."""
        if self.do:
            return f"{self.why}; do: {self.do}"
        return f"{self.why}; do, if it lasts: {self.late}" if self.late else self.why


def with_remedy(state: State, reason: str) -> str:
    """Return a reason for not being ready with its remedy, formatted for the log."""
    do = next((w.do for w in current_waits(state).values() if w.do and w.why in reason), "")
    return f"{reason}; do: {do}" if do else reason


def current_waits(state: State) -> dict[str, Wait]:
    """Return all current waits, by subject."""
    found: dict[str, Wait] = {}
    if (suspended := why_suspended(state)) and state.shutdown is not ShutdownPhase.CLOSING:
        found[TREE] = Wait(suspended, remedies.for_tree(state))
    engine = state.engine
    if state.may_change and engine.up and (wrong := local_node_problem(state)):
        found["addition of this node"] = Wait(wrong, remedies.for_local_node(state), node=engine.local)
    for number in unlisted_members(state):
        why_not = "it is a cluster member, but the nodelist has no node of that number"
        found[f"addition of node {number}"] = Wait(why_not, remedies.for_unlisted_member(number), node=number)
    difference = state.difference()
    renewed = difference.renewed()
    for number in difference.differing():
        if number in renewed:
            continue  # whatever needs the new entry shows up as a waiting lock request or START
        need = difference.need(number)
        do, late = remedies.for_change(state, number, need), remedies.for_stuck_change(state, number)
        found[describe_change(state, number, need)] = Wait(
            why_queued(state, number, need), do, late, 0 if number == ORPHANS else number
        )
    for r in state.requests.values():
        found[describe_request(r)] = Wait(r.reason if r.phase is LockState.QUEUED else "its grant is being sent")
    if state.shutdown not in (ShutdownPhase.RUNNING, ShutdownPhase.PROMISED):
        found["shutdown of this daemon"] = Wait(state.shutdown.value)
    return found
