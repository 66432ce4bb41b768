"""Describes what is queued and why (invariant 17). Status, log, QUEUED and WAITING share this wording."""

from errno import EADDRINUSE, EADDRNOTAVAIL, EBUSY

from libo2cb.wording import errno_text, shown
from o2cb_controld.drivers import DRIVERS
from o2cb_controld.state import Cause, Phase, Pin, Request, State, Tree
from o2cb_controld.topology import ORPHANS, Conflict, Make, Need, Nothing, Remove, identity_of, why_invalid
from protocol.identity import endpoint

DEBUGFS = "/sys/kernel/debug"
BEING_CHANGED = "it is being changed"


def why_suspended(state: State) -> str:
    """Return why no entry may be changed at present, or "" if entries may be changed."""
    if state.may_change:
        return ""
    if not state.engine.up:
        return f"the membership layer is unavailable ({state.engine.reason}): nothing is changed until it is back"
    if state.tree is not Tree.EXISTS:
        if problem := DRIVERS[state.driver].tree_problem(state):
            return problem
        because = f": {state.error_text or errno_text(state.errno)}" if state.errno else ""
        return f"cluster {shown(state.engine.cluster)} in the kernel is {state.tree.value}{because}"
    return "the membership is not known yet"


def describe_cause(cause: Cause) -> str:
    """Describe what blocked the last attempt at a change."""
    if cause.pin is Pin.LOCK:
        return "ocfs2_controld holds its node-entry lock for a filesystem"
    if cause.pin is Pin.LINK:
        names = ", ".join(shown(r) for r in cause.regions)
        return f"filesystem {names} still links it" if len(cause.regions) == 1 else f"filesystems {names} still link it"
    if cause.pin is Pin.MONITOR:
        return "the DLM accepts a change of the local node only when both daemons are restarted"
    if cause.pin is Pin.HEARTBEAT:
        names = ", ".join(shown(r) for r in cause.regions)
        return f"this kernel still sees its disk heartbeat on {names}"
    if cause.pin is Pin.HEARTBEAT_UNKNOWN:
        names = ", ".join(shown(r) for r in cause.regions)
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


def why_queued(state: State, number: int, need: Need) -> str:
    """Return why this change has not been made yet."""
    if isinstance(need, Nothing):
        return ""
    if suspended := why_suspended(state):
        return suspended
    if isinstance(need, Conflict):
        by = shown(state.display_name(need.by))
        if conflict_persists(state, need):
            return f"node {by} has {shown(need.what)} too, and is still configured"
        return f"node {by} still holds {shown(need.what)}, and must be removed first"
    slot = state.slots.get(number)
    return BEING_CHANGED if slot is None or slot.cause is None else describe_cause(slot.cause)


def conflict_persists(state: State, need: Conflict) -> bool:
    """Whether the entry that has the name or address is wanted as it is, so that the conflict will persist."""
    holder = next((s for s in state.entries if s.name == need.by), None)
    return holder is not None and any(holder.complete and w == holder.identity for w in state.wanted)


def local_node_problem(state: State) -> str:
    """Return why the local node cannot have an entry, or "" if it can."""
    engine = state.engine
    if engine.renumbered:
        return f"this node is running as number {engine.local}, but the nodelist now has {engine.renumbered}"
    here = next((c for c in engine.configured if c.number == engine.local), None)
    if here is None:
        return f"the nodelist does not contain this node (number {engine.local})"
    return why_invalid(identity_of(here, state.port), state.remedies, state.limits) or ""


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


def why_not_ready(state: State) -> str:
    """Return why the daemon is not ready, or "" if it is (invariant 16).

    A queued change with a known reason does not count, except for the local node. Otherwise a restart with queued
    changes would wait for ocfs2_controld, which waits for this daemon.
    """
    if state.shutting_down:
        return "this daemon is ending"
    if suspended := why_suspended(state):
        return suspended
    local, difference = state.engine.local, state.difference()
    mine = difference.wanted.get(local)
    if mine is None:
        return local_node_problem(state) or BEING_CHANGED
    if not difference.exists(mine):
        why = why_queued(state, local, difference.need(local))
        return f"the local node {state.with_display_name(mine)} has no entry yet: {why}"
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
            return f"{describe_change(state, number, need)} is under way"
    return ""
