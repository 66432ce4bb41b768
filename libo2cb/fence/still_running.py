"""Looks for evidence that a node still runs, before an operator's statement that it is off is believed.

A kernel listens on the DLM's port only while it has a lockspace, and goes on doing so when corosync and our daemons
have died. Silence proves nothing, since the network may be cut.
"""

import asyncio
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import closing, suppress
from typing import Final, NamedTuple, TypeVar

from libo2cb.kernel.network.syn_probe import SynProbe

TRIES: Final = 3
"""They take 1.5 s if nothing answers."""
OVERRIDE: Final = "--cut-off-from-storage"
_Boot = TypeVar("_Boot")


class Route(NamedTuple):
    """This node's address, the other node's, and the DLM's port."""

    here: str
    there: str
    port: int


def is_probed(failed: _Boot, present: _Boot | None, *, is_displaced: bool) -> bool:
    """Whether an answer would come from the boot that has failed, and not from another machine or a later boot.

    Args:
        present: the boot of that node's daemon, if it is a member.
        is_displaced: another machine has been given the node's id.
    """
    return not is_displaced and present in (None, failed)


def routes(local: int, node: int, members: Collection[int], port: int, *tables: Mapping[int, str]) -> Iterator[Route]:
    """Yield the routes to a node, except to an address that another member has now.

    Args:
        tables: addresses by node id. After a change of the nodelist, the kernels keep the old ones.
    """
    taken = {table.get(member) for table in tables for member in members if member != node}
    for table in tables:
        if local in table and node in table and table[node] not in taken:
            yield Route(table[local], table[node], port)


async def answering(candidates: Iterable[Route]) -> Route | None:
    """Return one of these routes on which a kernel accepts connections; None if there is none."""

    async def probe(route: Route) -> Route | None:
        with suppress(OSError), closing(SynProbe(*route)) as syn:
            return route if await syn.send(TRIES, listening=True) else None
        return None

    return next(filter(None, await asyncio.gather(*map(probe, dict.fromkeys(candidates)))), None)


def refusal(node: str, route: Route, command: str) -> str:
    """Return why a node is not acknowledged, and what to do. `command` is the one that takes OVERRIDE."""
    return (
        f"{node} is not off: its kernel answers at {route.there} on the DLM's port {route.port}, so it may still write."
        f" Power it off, and acknowledge it again. If you have cut it off from all shared disks instead, and it stays"
        f" so until it has rebooted, run: {command} {OVERRIDE}"
    )
