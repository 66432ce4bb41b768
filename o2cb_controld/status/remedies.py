"""The operator's remedy for each wait; none if it ends by itself (invariant 17). The reasons are in reasons.py.

A change that is blocked by a filesystem's link or lock is waiting for that filesystem, so ocfs2_controld supplies the
remedy.
"""

from errno import EADDRINUSE, EADDRNOTAVAIL, EBUSY
from typing import Final

from libo2cb.drivers import traits
from libo2cb.wording import shown
from o2cb_controld.drivers import DRIVERS
from o2cb_controld.state import Cause, Pin, State, Tree
from o2cb_controld.status.reasons import DEBUGFS, conflict_persists
from o2cb_controld.topology import Conflict, Need, Nothing

_NO_RELOAD: Final = "a reload does not renumber a running node"


def for_tree(state: State) -> str:
    """Return the remedy while the cluster directory cannot be read or created. Status covers corosync itself."""
    if not state.engine.up or state.tree is Tree.EXISTS or not state.errno:
        return ""
    return DRIVERS[state.driver].tree_remedy(state) or state.setup.for_errno(state.errno)


def for_local_node(state: State) -> str:
    """Return the remedy when the local node cannot have an entry (see reasons.local_node_problem)."""
    engine = state.engine
    if engine.renumbered:
        return f"unmount here, then systemctl restart corosync: {_NO_RELOAD}"
    if any(c.number == engine.local for c in engine.configured):
        return ""  # status lists the node itself, with what is invalid
    return "add it to the nodelist on all nodes, then restart the membership layer here; or stop it here"


def for_unlisted_member(number: int) -> str:
    """Return the remedy for a member that is not in the nodelist."""
    return (
        "make the nodelist the same on all nodes; if it now has another number for node"
        f" {number}, unmount there and restart the membership layer: {_NO_RELOAD}"
    )


def for_change(state: State, number: int, need: Need) -> str:
    """Return the remedy for a queued change."""
    if isinstance(need, Nothing) or not state.may_change:
        return ""
    if isinstance(need, Conflict):
        what = "name" if need.what.startswith("the name") else "address"
        name = shown(state.display_name(need.identity.name))
        give = f"give {name} (number {number}) another {what} in the nodelist"
        if not conflict_persists(state, need):
            return ""
        # Prefer the membership layer's remedy: it knows whether the address is from corosync.conf or /etc/hosts.
        return next((c.do for c in state.engine.configured if c.number == number and what == "address"), "") or give
    slot = state.slots.get(number)
    if slot is None or slot.cause is None:
        return ""
    if DRIVERS[state.driver].keeps_local(state, number):
        return state.setup.restart_all
    name = shown(state.display_name(slot.directory) if slot.directory else state.name_of(number))
    if number in state.readdressed and slot.cause.pin in {Pin.LOCK, Pin.LINK}:
        return f"on {name}, unmount the volumes that are also mounted here; its new address then takes effect"
    return _for_cause(state, number, slot.cause, name)


def _for_cause(state: State, number: int, cause: Cause, name: str) -> str:
    match cause.pin:
        case Pin.LOCK | Pin.LINK:
            return ""
        case Pin.HEARTBEAT:
            return f"unmount {', '.join(shown(r) for r in cause.regions)} on {name}"
        case Pin.HEARTBEAT_UNKNOWN:
            return f"mount -t debugfs debugfs {DEBUGFS}"
    wanted = next((w for w in state.wanted if w.number == number), None)
    if cause.errno == EBUSY:
        return ""  # see for_stuck_change
    if cause.errno == EADDRNOTAVAIL and wanted is not None:
        hosts = " and in /etc/hosts" if state.setup.engine == "corosync" else ""
        return (
            f"give this node an address that one of its interfaces has, in the nodelist{hosts};"
            f" or give an interface the address {wanted.address}"
        )
    if cause.errno == EADDRINUSE and wanted is not None:
        return f"stop the program that listens on port {wanted.port} (ss -ltnp), or set cluster.port on all nodes"
    return state.setup.for_errno(cause.errno)


def for_stuck_change(state: State, number: int) -> str:
    """Return the remedy for a change that should have completed by itself, but still waits after a minute.

    The kernel keeps a node while it has a connection to it, which ends with the idle timeout, 30 s by default.
    """
    slot = state.slots.get(number)
    held = slot is not None and slot.cause is not None and slot.cause.errno == EBUSY
    return state.setup.for_errno(EBUSY) if held and not traits(state.driver).simulated else ""
