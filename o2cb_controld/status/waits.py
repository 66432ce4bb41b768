"""The waits of o2cb_controld, each with its reason and remedy (invariant 17). Used by both log and status."""

from typing import Final

from libo2cb.status.reason import ENTRY_PENDING, Reason, waiting
from o2cb_controld.state import LockState, ShutdownPhase, State
from o2cb_controld.status.reasons import (
    STOPPING,
    describe_change,
    describe_request,
    local_node_problem,
    queue_reason,
    stuck_change,
    suspension,
    unlisted_member,
    unlisted_members,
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
        reason: what it waits for.
        late: the reason once it has lasted for STUCK_SECONDS, if that is another.
        node: number of the node that is to be changed; 0 for none.
    """

    reason: Reason
    late: Reason | None = None
    node: int = 0

    def after(self, seconds: float) -> Reason:
        """Return the reason for a wait of this duration."""
        return self.late if self.late and seconds >= STUCK_SECONDS else self.reason

    @property
    def cause(self) -> str:
        """The reason and remedy, formatted for the log."""
        return f"{self.reason.why}; do, if it lasts: {self.late.do}" if self.late else self.reason.sentence()


def current_waits(state: State) -> dict[str, Wait]:
    """Return all current waits, by subject."""
    found: dict[str, Wait] = {}
    if (suspended := suspension(state)) and state.shutdown is not ShutdownPhase.CLOSING:
        found[TREE] = Wait(suspended)
    engine = state.engine
    if state.may_change and engine.up and (wrong := local_node_problem(state)):
        found["addition of this node"] = Wait(wrong, node=engine.local)
    for number in unlisted_members(state):
        found[f"addition of node {number}"] = Wait(unlisted_member(number, state.setup.kind.title), node=number)
    difference = state.difference()
    renewed = difference.renewed()
    for number in difference.differing():
        if number in renewed:
            continue  # whatever needs the new entry shows up as a waiting lock request or START
        need = difference.need(number)
        reason = queue_reason(state, number, need)
        late = stuck_change(state, number, reason)
        found[describe_change(state, number, need)] = Wait(reason, late, 0 if number == ORPHANS else number)
    for r in state.requests.values():
        why = r.reason if r.phase is LockState.QUEUED else "its grant is being sent"
        found[describe_request(r)] = Wait(waiting(ENTRY_PENDING, why))
    if state.shutdown not in (ShutdownPhase.RUNNING, ShutdownPhase.PROMISED):
        found["shutdown of this daemon"] = Wait(waiting(STOPPING, state.shutdown.value))
    return found
