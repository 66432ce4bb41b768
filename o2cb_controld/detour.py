"""Decides when the DLM's packets for a peer take a detour over another of corosync's links. Pure.

The DLM has one address for each node. While that address cannot be reached directly, a route sends its packets to the
same node's address on another link. The addresses in the packets stay the same, so the connections survive.

Each end decides for itself, by probes that are answered over the path on which they came. So both ends see the same
fault, and they need no messages. Time is counted in rounds of probes: a daemon that was not scheduled has sent none,
and therefore concludes nothing.

    Route.DIRECT    probed in every round, also during a detour
    Route.STANDBY   the detour, probed every few rounds while it is not needed
    Route.ACTIVE    the way that the DLM's packets take, probed in every round of a detour
"""

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final

from libo2cb.engine.port import PeerLinks
from libo2cb.kernel.network.detour import Hop, Reply, Route
from protocol.frozen import frozen, replace

ROUND_SECONDS: Final = 0.25
DOWN_ROUNDS: Final = 3
"""Unanswered probes after which a path is down. The route is then in place for TCP's retransmission at 1.5 s."""
HOLD_ROUNDS: Final = 240
"""For how long the direct path must work before it is used again, so that a flapping link does not flap the route."""
LOSSY_ROUNDS: Final = 2
"""Unanswered probes in a row after which that time begins again."""
STANDBY_EVERY: Final = 8
STANDBY_ROUNDS: Final = 4 * STANDBY_EVERY
"""Rounds without a proper answer after which the detour is reported as not working."""


class Obstacle(Enum):
    """Why the detour to a peer does not work, or would not."""

    NO_LINK = auto()  # corosync has no other link to it with the same IP version
    ROUTED = auto()  # its addresses on the other links are not on a local network
    LINK_DOWN = auto()
    NO_ANSWER = auto()
    REJECTED = auto()  # the port listens, but the probe is reset
    ANSWERED_DIRECTLY = auto()  # the peer has no detour of its own


@frozen
class Way:
    """The state of the DLM's path to one peer, and of its detour.

    Attributes:
        hop: where the detour leads, or would lead.
        active: the DLM's packets take it.
        carries: it is active, and probes through it are answered.
        tested: a probe through it has been answered, as it should be, while it was not needed.
        obstacle: why it does not work; None if it does, or if that is not known yet.
        rounds: how many rounds have passed.
        direct_missed: the rounds since the direct path last answered.
        direct_good: the rounds for which it has worked during this detour.
        detour_missed: the rounds since the detour last answered properly.
        symptom: what became of the last probe since then.
    """

    hop: Hop | None = None
    active: bool = False
    carries: bool = False
    tested: bool = False
    obstacle: Obstacle | None = None
    rounds: int = 0
    direct_missed: int = 0
    direct_good: int = 0
    detour_missed: int = 0
    symptom: Obstacle = Obstacle.NO_ANSWER


def adopted(hop: Hop) -> Way:
    """The initial state for a peer whose detour an earlier daemon has left in the routing table."""
    return Way(hop, active=True, carries=True)


def probes(way: Way) -> tuple[Route, ...]:
    """The paths to a peer that are probed in the next round."""
    if way.active:
        return Route.DIRECT, Route.ACTIVE
    return (Route.DIRECT, Route.STANDBY) if way.hop and way.rounds % STANDBY_EVERY == 0 else (Route.DIRECT,)


def step(way: Way, peer: PeerLinks, devices: Mapping[str, str], replies: Mapping[Route, Reply]) -> Way:
    """Return the state of the way to a peer after a round of probes.

    Args:
        peer: its links, as corosync last reported them.
        devices: the network interface of each address that is on a local network.
        replies: to the probes of this round.
    """
    hop, obstacle = _choose_hop(way, peer, devices)
    direct_missed = 0 if Route.DIRECT in replies else way.direct_missed + 1
    way = replace(way, hop=hop, rounds=way.rounds + 1, direct_missed=direct_missed)
    if hop is None:
        return Way(obstacle=obstacle, rounds=way.rounds, direct_missed=direct_missed)
    way = _during_detour(way, replies) if way.active else _while_direct(way, hop, replies)
    # corosync's view of a link lags behind, so it only explains what the probes have found.
    return replace(way, obstacle=obstacle) if obstacle and way.obstacle else way


def _choose_hop(way: Way, peer: PeerLinks, devices: Mapping[str, str]) -> tuple[Hop | None, Obstacle | None]:
    """Prefer a link that is up, then the one that was chosen before, and then the lowest."""
    is_ipv6 = ":" in peer.address
    same_family = [link for link in peer.links if (":" in link.address) == is_ipv6]
    others = [link for link in same_family if link.address != peer.address]
    local = [link for link in others if link.address in devices]
    if not local:
        if not others:
            return None, Obstacle.NO_LINK
        return None, Obstacle.ROUTED if any(link.up for link in others) else Obstacle.LINK_DOWN
    chosen = way.hop.address if way.hop else ""
    # A restart of corosync takes all links down for a moment, which must not move a detour that works.
    working = [link for link in local if link.up or (link.address == chosen and way.carries)]
    best = min(working or local, key=lambda link: (link.address != chosen, link.number))
    return Hop(best.address, devices[best.address]), None if best.up else Obstacle.LINK_DOWN


def _while_direct(way: Way, hop: Hop, replies: Mapping[Route, Reply]) -> Way:
    if way.direct_missed >= DOWN_ROUNDS:
        return Way(hop, active=True, rounds=way.rounds, direct_missed=way.direct_missed)
    symptom = way.symptom
    if reply := replies.get(Route.STANDBY):
        direct = replies.get(Route.DIRECT)
        if direct and direct.accepted and not reply.accepted:
            symptom = Obstacle.REJECTED
        elif reply.device != hop.device:
            symptom = Obstacle.ANSWERED_DIRECTLY
        else:
            return replace(way, tested=True, obstacle=None, detour_missed=0, symptom=Obstacle.NO_ANSWER)
    missed = way.detour_missed + 1
    return replace(way, detour_missed=missed, symptom=symptom, obstacle=symptom if missed >= STANDBY_ROUNDS else None)


def _during_detour(way: Way, replies: Mapping[Route, Reply]) -> Way:
    """The state after a round of probes during a detour, which ends once the direct path has worked for a while.

    A detour that carries nothing ends at once: the peer was paused or off, or has gone back to the direct path.
    """
    good = 0 if way.direct_missed >= LOSSY_ROUNDS else way.direct_good + 1
    if Route.DIRECT in replies and (good >= HOLD_ROUNDS or not way.carries):
        return Way(way.hop, rounds=way.rounds)
    if Route.ACTIVE in replies:
        return replace(way, carries=True, obstacle=None, direct_good=good, detour_missed=0)
    missed = way.detour_missed + 1
    is_down = missed >= DOWN_ROUNDS
    obstacle = Obstacle.NO_ANSWER if is_down else None
    return replace(way, carries=way.carries and not is_down, obstacle=obstacle, direct_good=good, detour_missed=missed)
