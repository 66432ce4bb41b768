"""Holds mounts back while the daemons move to the id or address with which corosync has restarted. Pure.

The kernel's entry for this node cannot change while this daemon runs. A join with an outdated one fails, and until then
its lockspace keeps o2cb_controld from replacing the entry (o2cb_controld/move.py). So a mount waits for its admission,
and a join that has not asked for that is refused at once.
"""

from libo2cb.status.reason import NODE_CHANGING, Reason, waiting
from ocfs2_controld.core.state import State
from ocfs2_controld.drivers.dlm.state import dlm_state, update


def _differs(state: State) -> bool:
    entry, node = dlm_state(state).local_entry, state.engine.node(state.engine.local)
    return entry is not None and node is not None and (entry.number, entry.address) != (node.number, node.address)


def engine_connected(state: State) -> None:
    """Note whether a move is due. After a mere reload of corosync.conf there is none to wait for."""
    if (differs := _differs(state)) != dlm_state(state).moves:
        update(state, moves=differs)


def wait(state: State) -> Reason | None:
    """Return why no lockspace may be joined now; None if one may. Under other lockspaces no move can come."""
    if not (dlm_state(state).moves and _differs(state)) or any(local.region for local in state.locals.values()):
        return None
    why = "the restart of the daemons, because the kernel still has this node's former id or address"
    return waiting(NODE_CHANGING, why, f"if that does not happen by itself: {state.settings.setup.restart_all}")
