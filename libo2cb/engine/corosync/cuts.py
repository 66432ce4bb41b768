"""Finds the members that corosync reaches, but not at the address that the kernel has for them.

A and B have two links, and the cable of the first is pulled. corosync goes on over the second, and tells nobody. The
DLM has one address for B, so every lock that needs B waits, in a cluster that looks healthy.
"""

import asyncio
from collections.abc import Callable, Iterable
from typing import Final

from libo2cb.engine.corosync.handles import Cfg
from libo2cb.engine.port import ConfiguredNode, Cut

LOOK: Final = 1.0
"""Seconds between two looks."""
CONFIRM: Final = 0.5
"""Seconds until a new cut is looked at again: the links of a node that dies, or starts, do not change at once."""


def find(cfg: Cfg, peers: Iterable[ConfiguredNode]) -> frozenset[Cut]:
    """Ask corosync. Blocks.

    Raises:
        CorosyncError: it does not say.
    """
    found: set[Cut] = set()
    for peer in peers:
        links = cfg.links(peer.number)
        if any(up for _, _, up in links):
            found |= {Cut(peer.number, link, at) for link, at, up in links if at == peer.address and not up}
    return frozenset(found)


async def watch(look: Callable[[], "asyncio.Future[frozenset[Cut]]"], tell: Callable[[frozenset[Cut]], None]) -> None:
    """Tell the cuts that two looks in a row have found, until cancelled; then that none is known."""
    before: frozenset[Cut] = frozenset()
    try:
        while True:
            await asyncio.wait({looking := look()})
            now = before if looking.cancelled() or looking.exception() else looking.result()
            tell(now & before)
            await asyncio.sleep(CONFIRM if now - before else LOOK)
            before = now
    finally:
        tell(frozenset())
