"""Describes what is queued and why (invariant 17). Status, log, QUEUED and WAITING share this wording."""

from errno import EADDRINUSE, EADDRNOTAVAIL, EBUSY

from libo2cb.wording import errno_words, shown
from o2cb_controld.drivers import DRIVERS
from o2cb_controld.state import Cause, Node, Pin, Request, State, Tree
from o2cb_controld.topology import ORPHANS, Held, Make, Need, Nothing, Remove, identity_of, why_unfit

DEBUGFS = "/sys/kernel/debug"
BEING_CHANGED = "it is being changed"


def standing_back(state: State) -> str:
    """Return why no entry may be changed at present, or "" if entries may be changed."""
    if state.acting:
        return ""
    if not state.engine.up:
        return f"the cluster engine is away ({state.engine.reason}): nothing is changed until it is back"
    if state.tree is not Tree.STANDS:
        if problem := DRIVERS[state.driver].tree_problem(state):
            return problem
        because = f": {state.because or errno_words(state.errno)}" if state.errno else ""
        return f"cluster {shown(state.engine.cluster)} in the kernel is {state.tree.value}{because}"
    return "the cluster engine has not told its members yet"


def of_cause(cause: Cause) -> str:
    """Describe what blocked the last attempt at a change."""
    if cause.pin is Pin.LOCK:
        return "ocfs2_controld holds its lock for a filesystem"
    if cause.pin is Pin.LINK:
        names = ", ".join(shown(r) for r in cause.regions)
        return f"filesystem {names} still links it" if len(cause.regions) == 1 else f"filesystems {names} still link it"
    if cause.pin is Pin.MONITOR:
        return "the DLM takes a change of this node itself only when both daemons are restarted"
    if cause.pin is Pin.BEAT:
        names = ", ".join(shown(r) for r in cause.regions)
        return f"this kernel still sees it beat on the disk of {names}"
    if cause.pin is Pin.BLIND:
        names = ", ".join(shown(r) for r in cause.regions)
        return f"whether it beats on the disk of {names} cannot be seen: {DEBUGFS} does not tell"
    if cause.errno == EBUSY:
        return "the kernel says EBUSY though no filesystem links it: perhaps its connection is still open"
    said = f"the kernel says {errno_words(cause.errno)}"
    meaning = {
        EADDRNOTAVAIL: "no interface of this machine has its address",
        EADDRINUSE: "another program listens on its port",
    }.get(cause.errno)
    return f"{meaning}: {said}" if meaning else said


def what(state: State, number: int, need: Need) -> str:
    """Describe the change as a noun phrase, using the node's configured name, which its directory may not have."""
    match need:
        case Remove(directory, None):
            return f"removal of {shown(state.name_of(number) if number != ORPHANS else directory)}"
        case Remove() if number in (*state.difference().renewed(), *state.difference().to_forget):
            return f"renewal of {shown(state.name_of(number))}"
        case Remove(directory, again) if again is not None:
            directory, again = state.called(directory), state.known(again)
            if directory == again.name:
                return f"change of {shown(directory)} to {again.address}:{again.port}"
            return f"change of {shown(directory)} to {again}"
        case Make(identity) | Held(identity):
            return f"adding of {state.known(identity)}"
        case _:
            return f"change of {shown(state.name_of(number))}"


def why(state: State, number: int, need: Need) -> str:
    """Return why this change has not been made yet."""
    if isinstance(need, Nothing):
        return ""
    if back := standing_back(state):
        return back
    if isinstance(need, Held):
        by = shown(state.called(need.by))
        if holder_stays(state, need):
            return f"node {by} has {shown(need.what)} too, and stays"
        return f"node {by} still holds {shown(need.what)}, and goes first"
    slot = state.slots.get(number)
    return BEING_CHANGED if slot is None or slot.cause is None else of_cause(slot.cause)


def holder_stays(state: State, need: Held) -> bool:
    """Whether the entry that has the name or address is wanted as it is, so that the conflict will persist."""
    holder = next((s for s in state.standing if s.name == need.by), None)
    return holder is not None and any(holder.complete and w == holder.identity for w in state.wanted)


def this_node(state: State) -> str:
    """Return why the local node cannot have an entry, or "" if it can."""
    engine = state.engine
    if engine.renumbered:
        return (
            f"the cluster engine runs this node as number {engine.local}, and its configuration says"
            f" {engine.renumbered} by now"
        )
    here = next((c for c in engine.configured if c.number == engine.local), None)
    if here is None:
        return f"the cluster engine's configuration does not name this node (number {engine.local})"
    return why_unfit(identity_of(here, state.port), state.remedies) or ""


def strangers(state: State) -> tuple[int, ...]:
    """Return the other members that are not in the nodelist. A node that was removed from it soon leaves.

    If this node was renumbered, the others most likely were too, and each reports that itself.
    """
    engine = state.engine
    known = {engine.local, *(c.number for c in engine.configured)}
    if not engine.up or engine.renumbered or not engine.configured:
        return ()
    return tuple(n for n in engine.members or () if n not in known)


def lock_of(asked: Request) -> str:
    """Describe a lock request as a noun phrase."""
    return f"lock of {shown(asked.identity.name)} for request {asked.request} of connection {asked.connection}"


def unready(state: State) -> str:
    """Return why the daemon is not ready, or "" if it is (invariant 16).

    A queued change with a known reason does not count, except for the local node. Otherwise a restart with queued
    changes would wait for ocfs2_controld, which waits for this daemon.
    """
    if state.leaving:
        return "this daemon is ending"
    if back := standing_back(state):
        return back
    local, difference = state.engine.local, state.difference()
    mine = difference.wanted.get(local)
    if mine is None:
        return this_node(state) or BEING_CHANGED
    if not difference.stands(mine):
        return f"the local node {state.known(mine)} does not stand yet: {why(state, local, difference.need(local))}"
    for number in sorted({*difference.differing(), *state.slots}):
        need, slot = difference.need(number), state.slots.get(number)
        if isinstance(need, Nothing):
            # n3 left and returned before its rmdir completed, so wanted and existing entries agree for a moment.
            passes = slot is None or slot.phase not in (Node.REMOVING, Node.MAKING)
        elif isinstance(need, Held):
            # n2 was created while the links of n3, which needs the same address, were being listed. n3 is now
            # blocked, and is reported as such once the listing is done.
            passes = slot is None or not slot.in_flight
        else:
            passes = slot is not None and slot.cause is not None
        if not passes:
            return f"{what(state, number, need)} is under way"
    return ""
