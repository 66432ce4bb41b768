"""What is queued, why, and what to do (invariant 17). Status, log, QUEUED and WAITING share this wording.

A change that is blocked by a filesystem's link or lock is waiting for that filesystem, so ocfs2_controld supplies the
remedy.
"""

from errno import EADDRINUSE, EADDRNOTAVAIL, EBUSY
from typing import Final

from libo2cb.drivers import traits
from libo2cb.status.reason import (
    KERNEL_REFUSED,
    MEMBERSHIP_DOWN,
    NODE_CHANGING,
    NODE_IN_USE,
    STARTING,
    Reason,
    action,
    waiting,
)
from libo2cb.wording import errno_text, shown
from o2cb_controld.drivers import DRIVERS
from o2cb_controld.state import Cause, Phase, Pin, Request, State, Tree
from o2cb_controld.topology import ORPHANS, Conflict, Make, Need, Nothing, Remove, identity_of, why_invalid
from protocol.identity import endpoint

DEBUGFS: Final = "/sys/kernel/debug"
BEING_CHANGED: Final = "it is being changed"
STOPPING: Final = "stopping"
_NO_RELOAD: Final = "a reload does not renumber a running node"
_NODELIST: Final = "nodelist_differs"


def suspension(state: State) -> Reason | None:
    """Return why no entry may be changed at present; None if entries may be changed."""
    if state.may_change:
        return None
    if not state.engine.up:
        why = f"{state.setup.engine_unavailable} ({state.engine.reason}): nothing is changed until it is back"
        return action(MEMBERSHIP_DOWN, why, state.engine.do or state.setup.start_engine)
    if state.tree is Tree.EXISTS:
        return waiting(STARTING, "the membership is not known yet")
    driver, because = DRIVERS[state.driver], f": {state.error_text or errno_text(state.errno)}" if state.errno else ""
    why = driver.tree_problem(state) or (
        f"cluster {shown(state.engine.cluster)} in the kernel is {state.tree.value}{because}"
    )
    if not state.errno:
        return waiting(STARTING, why)
    return action("kernel_not_ready", why, driver.tree_remedy(state) or state.setup.for_errno(state.errno))


def describe_cause(cause: Cause) -> str:
    """Describe what blocked the last attempt at a change."""
    if cause.pin is Pin.LOCK:
        return "ocfs2_controld holds its node-entry lock for a filesystem"
    names = ", ".join(shown(r) for r in cause.regions)
    if cause.pin is Pin.LINK:
        return f"filesystem {names} still links it" if len(cause.regions) == 1 else f"filesystems {names} still link it"
    if cause.pin is Pin.MONITOR:
        return "the DLM accepts a change of the local node only when both daemons are restarted"
    if cause.pin is Pin.HEARTBEAT:
        return f"this kernel still sees its disk heartbeat on {names}"
    if cause.pin is Pin.HEARTBEAT_UNKNOWN:
        return f"cannot read the disk heartbeat of {names} from {DEBUGFS}"
    if cause.errno == EBUSY:
        return "the kernel returns EBUSY although no filesystem links it: its connection may still be open"
    error = f"the kernel returns {errno_text(cause.errno)}"
    meaning = {
        EADDRNOTAVAIL: "no interface of this machine has its address",
        EADDRINUSE: "another program listens on its port",
    }.get(cause.errno)
    return f"{meaning}: {error}" if meaning else error


def describe_change(state: State, number: int, need: Need) -> str:
    """Describe the change as a noun phrase, using the node's configured name, which its directory may not have."""
    match need:
        case Remove(directory, None):
            return f"removal of {shown(state.name_of(number) if number != ORPHANS else directory)}"
        case Remove() if number in (*state.difference().renewed(), *state.difference().to_forget):
            return f"renewal of {shown(state.name_of(number))}"
        case Remove(directory, again) if again is not None:
            directory, again = state.display_name(directory), state.with_display_name(again)
            if directory == again.name:
                return f"change of {shown(directory)} to {endpoint(again.address, again.port)}"
            return f"change of {shown(directory)} to {again}"
        case Make(identity) | Conflict(identity):
            return f"addition of {state.with_display_name(identity)}"
        case _:
            return f"change of {shown(state.name_of(number))}"


def queue_reason(state: State, number: int, need: Need) -> Reason:
    """Return why this change has not been made yet."""
    if isinstance(need, Nothing):
        return waiting(NODE_CHANGING, "")
    if suspended := suspension(state):
        return waiting(suspended.code, suspended.why)  # the remedy is given once, and not for each node
    if isinstance(need, Conflict):
        return _conflict(state, number, need)
    slot = state.slots.get(number)
    if slot is None or slot.cause is None:
        return waiting(NODE_CHANGING, BEING_CHANGED)
    cause, why = slot.cause, describe_cause(slot.cause)
    name = shown(state.display_name(slot.directory) if slot.directory else state.name_of(number))
    if DRIVERS[state.driver].keeps_local(state, number):
        return action("restart_needed", why, state.setup.restart_all)
    match cause.pin:
        case Pin.LOCK | Pin.LINK if number in state.readdressed:
            do = f"on {name}, unmount the volumes that are also mounted here; its new address then takes effect"
            return action("address_changed", why, do)
        case Pin.LOCK | Pin.LINK:
            return waiting(NODE_IN_USE, why)
        case Pin.HEARTBEAT:
            return action("node_heartbeats", why, f"unmount {', '.join(shown(r) for r in cause.regions)} on {name}")
        case Pin.HEARTBEAT_UNKNOWN:
            return action("debugfs_missing", why, f"mount -t debugfs debugfs {DEBUGFS}")
    return _refusal(state, number, cause.errno, why)


def _conflict(state: State, number: int, need: Conflict) -> Reason:
    by = shown(state.display_name(need.by))
    if not conflict_persists(state, need):
        return waiting(NODE_CHANGING, f"node {by} still holds {shown(need.what)}, and must be removed first")
    same_name, name = need.by == need.identity.name, shown(state.display_name(need.identity.name))
    give = f"give {name} (number {number}) another {'name' if same_name else 'address'} in the nodelist"
    # Prefer the membership layer's remedy: it knows whether the address is from corosync.conf or /etc/hosts.
    do = next((c.do for c in state.engine.configured if c.number == number and not same_name), "") or give
    return action("node_duplicate", f"node {by} has {shown(need.what)} too, and is still configured", do)


def _refusal(state: State, number: int, errno: int, why: str) -> Reason:
    if errno == EBUSY:
        return waiting(NODE_CHANGING, why)  # see stuck_change
    wanted, do = next((w for w in state.wanted if w.number == number), None), state.setup.for_errno(errno)
    if errno == EADDRNOTAVAIL and wanted is not None:
        hosts = " and in /etc/hosts" if state.setup.engine == "corosync" else ""
        do = (
            f"give this node an address that one of its interfaces has, in the nodelist{hosts};"
            f" or give an interface the address {wanted.address}"
        )
    elif errno == EADDRINUSE and wanted is not None:
        do = f"stop the program that listens on port {wanted.port} (ss -ltnp), or set cluster.port on all nodes"
    return action(KERNEL_REFUSED, why, do)


def stuck_change(state: State, number: int, reason: Reason) -> Reason | None:
    """Return what the reason of a change becomes if it still waits after a minute; None if it stays the same.

    The kernel keeps a node while it has a connection to it, which ends with the idle timeout, 30 s by default.
    """
    slot = state.slots.get(number)
    held = slot is not None and slot.cause is not None and slot.cause.errno == EBUSY
    if held and not reason.needs_operator and not traits(state.driver).simulated:
        return action(KERNEL_REFUSED, reason.why, state.setup.for_errno(EBUSY))
    return None


def conflict_persists(state: State, need: Conflict) -> bool:
    """Whether the entry that has the name or address is wanted as it is, so that the conflict will persist."""
    holder = next((s for s in state.entries if s.name == need.by), None)
    return holder is not None and any(holder.complete and w == holder.identity for w in state.wanted)


def local_node_problem(state: State) -> Reason | None:
    """Return why the local node cannot have an entry; None if it can."""
    engine = state.engine
    if engine.renumbered:
        why = f"this node is running as number {engine.local}, but the nodelist now has {engine.renumbered}"
        leave = "unmount here" + (" and leave all other lockspaces" if state.setup.traits.lockspaces else "")
        return action(_NODELIST, why, f"{leave}, then systemctl restart corosync: {_NO_RELOAD}")
    here = next((c for c in engine.configured if c.number == engine.local), None)
    if here is None:
        do = f"add it to the nodelist on all nodes, then restart {state.setup.kind.title} here; or unmount, and stop it"
        return action(_NODELIST, f"the nodelist does not contain this node (number {engine.local})", do)
    invalid = why_invalid(identity_of(here, state.port), state.remedies, state.limits)
    return action("node_invalid", invalid, "") if invalid else None  # status has the remedy with the node itself


def unlisted_member(number: int, engine: str) -> Reason:
    """Return the reason for a member that is not in the nodelist."""
    do = (
        "make the nodelist the same on all nodes; if it now has another number for node"
        f" {number}, unmount there and restart {engine}: {_NO_RELOAD}"
    )
    return action(_NODELIST, "it is a cluster member, but the nodelist has no node of that number", do)


def unlisted_members(state: State) -> tuple[int, ...]:
    """Return the other members that are not in the nodelist. A node that was removed from it soon leaves.

    If this node was renumbered, the others most likely were too, and each reports that itself.
    """
    engine = state.engine
    known = {engine.local, *(c.number for c in engine.configured)}
    if not engine.up or engine.renumbered or not engine.configured:
        return ()
    return tuple(n for n in engine.members or () if n not in known)


def describe_request(asked: Request) -> str:
    """Describe a lock request as a noun phrase."""
    return f"lock of {shown(asked.identity.name)} for request {asked.request} of connection {asked.connection}"


def _local_entry_is_kept(state: State) -> bool:
    """Whether this node's entry is complete and in use, so that it stays whatever the nodelist says by now."""
    entry, slot = state.difference().entry(state.engine.local), state.slots.get(state.engine.local)
    is_pinned = slot is not None and slot.cause is not None and slot.cause.pin is not Pin.KERNEL
    return is_pinned and entry is not None and entry.complete and entry.local


def why_not_ready(state: State) -> Reason | None:
    """Return why the daemon is not ready; None if it is (invariant 16).

    A queued change with a known reason does not count, provided that the local node has some entry. Otherwise a
    restart with queued changes would wait for ocfs2_controld, which waits for this daemon.
    """
    if state.shutting_down:
        return waiting(STOPPING, "this daemon is ending")
    if suspended := suspension(state):
        return suspended
    local, difference = state.engine.local, state.difference()
    mine, is_kept = difference.wanted.get(local), _local_entry_is_kept(state)
    if mine is None and not is_kept:
        return local_node_problem(state) or waiting(NODE_CHANGING, BEING_CHANGED)
    if mine is not None and not difference.exists(mine) and not is_kept:
        reason = queue_reason(state, local, difference.need(local))
        return reason.worded(f"the local node {state.with_display_name(mine)} has no entry yet: {reason.why}")
    for number in sorted({*difference.differing(), *state.slots}):
        need, slot = difference.need(number), state.slots.get(number)
        if isinstance(need, Nothing):
            # n3 left and returned before its rmdir completed, so wanted and existing entries agree for a moment.
            passes = slot is None or slot.phase not in (Phase.REMOVING, Phase.MAKING)
        elif isinstance(need, Conflict):
            # n2 was created while the links of n3, which needs the same address, were being listed. n3 is now
            # blocked, and is reported as such once the listing is done.
            passes = slot is None or not slot.in_flight
        else:
            passes = slot is not None and slot.cause is not None
        if not passes:
            return waiting(NODE_CHANGING, f"{describe_change(state, number, need)} is under way")
    return None
