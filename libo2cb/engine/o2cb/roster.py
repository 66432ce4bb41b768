"""The cluster's state as the log records it, and the rules for changing it. Pure."""

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final, NamedTuple

from libo2cb.engine.o2cb.witness import Generations, Witness, generations, has_restarted, is_reset, why_unprovable
from protocol.frozen import EMPTY, FrozenMap, frozen, replace

MIN_PAUSE_SECONDS: Final = 2.0
MAX_PAUSE_SECONDS: Final = 120.0
STABLE_SECONDS: Final = 600.0


class Entry(NamedTuple):
    """The roster's entry for a node that has joined at some time.

    Attributes:
        boot: its boot id when it last joined.
        member: whether it is a member now.
        armed: the heartbeats that guard its lockspaces. Empty if it is known to have no lockspace.
    """

    boot: str
    member: bool
    armed: Generations


class Client(NamedTuple):
    """A process on a channel. `started` is its start time, and `serial` tells its successive joins apart."""

    channel: str
    node: int
    pid: int
    started: int
    serial: int


@frozen
class Roster:
    """The cluster's nodes and the clients of its channels, as of one record.

    Attributes:
        log_id: random, and the same in all records of a log.
        ring: counts the membership changes.
        nodes: by number.
        clients: of all channels. They are all on members.
    """

    log_id: str = ""
    ring: int = 0
    nodes: FrozenMap[int, Entry] = EMPTY
    clients: frozenset[Client] = frozenset()

    @property
    def members(self) -> tuple[int, ...]:
        """The members' node numbers, ascending. They always have quorum, since there is only one log."""
        return tuple(sorted(number for number, entry in self.nodes.items() if entry.member))

    def has_member(self, number: int, boot: str) -> bool:
        """Whether this boot of a node is a member."""
        entry = self.nodes.get(number)
        return entry is not None and entry.member and entry.boot == boot


class Intent(Enum):
    """What a process wants for its own node. Only o2cb_controld ever joins or leaves."""

    NONE = auto()
    FORGET = auto()  # it comes from another log, to which the nodes that have left this one may have moved (rule 8)
    JOIN = auto()  # the heartbeat is pinned
    LEAVE = auto()  # no lockspace exists or can be created


@frozen
class Facts:
    """What a process knows besides the roster when it decides on a change.

    All but `witnesses` must be newer than the roster (rule 3).

    Attributes:
        local: this node's number.
        live: the nodes that o2hb considers alive.
        witnesses: by region.
        roster_at: when the process read the last change of `Roster.nodes`.
        intent: for this node.
        evict: members that the daemon wants removed.
        ended: this node's clients that have exited or left.
        joining: this process's clients that want to be on their channels.
    """

    local: int
    boot: str
    live: frozenset[int]
    witnesses: Mapping[str, Witness]
    roster_at: float = 0.0
    intent: Intent = Intent.NONE
    evict: frozenset[int] = frozenset()
    ended: frozenset[Client] = frozenset()
    joining: frozenset[Client] = frozenset()


def next_roster(roster: Roster, facts: Facts) -> Roster:
    """Return the roster after its most urgent change, or an equal one if there is nothing to change."""
    for change in (_remove_failed, _join_or_leave, _remove_clients, _add_clients):
        if (changed := change(roster, facts)) != roster:
            return changed
    return roster


def _with_nodes(roster: Roster, entries: Mapping[int, Entry]) -> Roster:
    new = replace(roster, nodes=roster.nodes.merge(entries))
    if new.members == roster.members:
        return new
    return replace(new, ring=roster.ring + 1, clients=frozenset(c for c in new.clients if new.nodes[c.node].member))


def _remove_failed(roster: Roster, facts: Facts) -> Roster:
    return _with_nodes(roster, {number: _judged(number, entry, facts) for number, entry in roster.nodes.items()})


def _judged(number: int, entry: Entry, facts: Facts) -> Entry:
    """Return a node's entry, without its membership if it has failed or is evicted.

    It stays armed until its reset is proved (rule 5).
    """
    if number == facts.local:
        failed = entry.boot != facts.boot
    elif number in facts.live:
        failed = has_restarted(facts.witnesses, number, entry.armed, facts.roster_at)
    elif entry.armed and is_reset(facts.witnesses, number, entry.armed):
        return entry._replace(member=False, armed=())
    else:
        failed = True
    return entry._replace(member=False) if failed or number in facts.evict else entry


def _join_or_leave(roster: Roster, facts: Facts) -> Roster:
    if facts.intent is Intent.FORGET:
        return replace(roster, nodes=FrozenMap({n: entry for n, entry in roster.nodes.items() if entry.armed}))
    if facts.intent is Intent.JOIN and (armed := generations(facts.witnesses, facts.local)):
        return _with_nodes(roster, {facts.local: Entry(facts.boot, member=True, armed=armed)})
    if facts.intent is Intent.LEAVE and facts.local in roster.nodes:
        return _with_nodes(roster, {facts.local: Entry(facts.boot, member=False, armed=())})
    return roster


def _remove_clients(roster: Roster, facts: Facts) -> Roster:
    return replace(roster, clients=roster.clients - facts.ended)


def _add_clients(roster: Roster, facts: Facts) -> Roster:
    if not roster.has_member(facts.local, facts.boot):
        return roster
    return replace(roster, clients=roster.clients | facts.joining)


def is_disarmed(roster: Roster, node: int) -> bool:
    """Whether the node is known to have no lockspace, and so needs no fence (rule 8)."""
    return node in roster.nodes and not roster.nodes[node].armed


def why_no_fence(roster: Roster, witnesses: Mapping[str, Witness], node: int) -> str:
    """Return why the heartbeat will never prove that this node has been reset; empty if it will, or has."""
    entry = roster.nodes.get(node)
    if entry is None:
        return "it has not joined through this control volume, and may be using another"
    if entry.member:
        return "it still has a heartbeat, and heartbeat fencing cannot reset a node"
    return why_unprovable(witnesses, node, entry.armed) if entry.armed else ""


@frozen
class Backoff:
    """The pause before a node joins again after another has removed it.

    A does not see B's heartbeat, but B sees its own. Without a pause, A would remove B and B would join again as fast
    as the disk allows, and no membership would last long enough for a recovery.
    """

    seconds: float = 0.0
    until: float = float("-inf")

    def after_removal(self, now: float) -> "Backoff":
        """Return the pause after another removal: twice as long, unless the last one was long ago."""
        seconds = min(2 * self.seconds, MAX_PAUSE_SECONDS) if now - self.until < STABLE_SECONDS else MIN_PAUSE_SECONDS
        return Backoff(seconds, now + seconds)
