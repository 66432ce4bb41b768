"""Finds the members that corosync can reach, but not at the address that the kernel has for them.

A and B have two links, and the cable of the first is pulled. corosync silently continues over the second. The DLM has
only one address for B, so every lock that needs B waits, in a cluster that looks healthy. The same polls
tell o2cb_controld's detour which other links there are.
"""

import asyncio
from collections.abc import Callable, Iterable
from typing import Final

from libo2cb.engine.corosync.cfg import Cfg
from libo2cb.engine.port import ConfiguredNode, Cut, Link, PeerLinks

POLL_SECONDS: Final = 1.0
"""Seconds between two polls."""
CONFIRM_SECONDS: Final = 0.5
"""Seconds until a link that went down is rechecked: the links of a node that fails or starts do not change together."""


def read_links(cfg: Cfg, peers: Iterable[ConfiguredNode]) -> list[PeerLinks]:
    """Ask corosync for the state of its links to each peer. Blocks.

    Raises:
        CorosyncError: the query failed.
    """
    return [PeerLinks(it.number, it.address, tuple(Link(*link) for link in cfg.links(it.number))) for it in peers]


def cuts_in(peers: Iterable[PeerLinks]) -> frozenset[Cut]:
    """Return the peers whose DLM link is down while another link is up. Pure."""
    reachable = (peer for peer in peers if any(link.up for link in peer.links))
    return frozenset(
        Cut(peer.number, link.number, link.address)
        for peer in reachable
        for link in peer.links
        if link.address == peer.address and not link.up
    )


def find(cfg: Cfg, peers: Iterable[ConfiguredNode]) -> frozenset[Cut]:
    """Ask corosync, and return the peers whose DLM link is down while another link is up. Blocks."""
    return cuts_in(read_links(cfg, peers))


async def watch(look: Callable[[], "asyncio.Future[frozenset[Cut]]"], tell: Callable[[frozenset[Cut]], None]) -> None:
    """Report the links that were down in two consecutive polls. When cancelled, report an empty set."""
    before: frozenset[Cut] = frozenset()
    try:
        while True:
            await asyncio.wait({looking := look()})
            now = before if looking.cancelled() or looking.exception() else looking.result()
            tell(now & before)
            await asyncio.sleep(CONFIRM_SECONDS if now - before else POLL_SECONDS)
            before = now
    finally:
        tell(frozenset())
