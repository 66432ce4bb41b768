"""Whether full-sized packets reach the other nodes at the DLM's addresses.

corosync finds a path's MTU by itself, and the usual tests of the port send small packets. So a switch or a node
with a smaller MTU goes unnoticed until the DLM sends a full packet, as it does in a recovery, and locks hang.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import ExitStack, closing
from typing import Final, NamedTuple

from libo2cb.engine.port import ConfiguredNode, EngineUp
from libo2cb.human import listed
from libo2cb.kernel.network.syn_probe import MAX_PACKET_BYTES, SynProbe
from libo2cb.status.check_line import CheckLine, failed, passed, skipped
from libo2cb.wording import os_error_text

_SMALLER: Final = (1500, 1280, 100)
"""Sizes that show where the limit is. If only the last is lost too, something drops each SYN that has data."""
_PLAIN: Final = 0


class Path(NamedTuple):
    """The result of probing one node with packets of several sizes.

    Attributes:
        mtu: by this node's kernel.
        passing: the sizes that were answered.
    """

    mtu: int
    passing: frozenset[int]


async def probe_network(engine: EngineUp, members: Collection[int], port: int) -> list[CheckLine]:
    """Probe all other members from this node."""
    here = next((node for node in engine.nodes if node.number == engine.local), None)
    peers = [node for node in engine.nodes if node.number in members and node is not here]
    if here is None or not peers:
        return [skipped("network", "this node is not in the nodelist, or no other node is a member")]
    paths, lines = {}, []
    for peer in peers:
        try:
            paths[peer] = await _probe(here, peer, port)
        except OSError as error:
            what = f"{here.name} cannot send to {peer.name} at {peer.address}: {os_error_text(error)}"
            lines.append(skipped("network", what, f"on {here.name}: ocfs2_ctl check"))
    return [*lines, *judge(here, paths, port)]


async def _probe(here: ConfiguredNode, peer: ConfiguredNode, port: int) -> Path:
    with ExitStack() as stack:

        def probe() -> SynProbe:
            return stack.enter_context(closing(SynProbe(here.address, peer.address, port)))

        return await probe_sizes(probe)


async def probe_sizes(probe: Callable[[], SynProbe], limit: int = MAX_PACKET_BYTES) -> Path:
    """Send a full packet, of at most `limit` bytes, and smaller ones if that is lost. `probe` makes a new probe."""
    first = probe()
    if await first.send(size=(mtu := min(first.mtu, limit))):
        return Path(mtu, frozenset({mtu}))
    # A router may have reported a smaller MTU meanwhile, which TCP follows too.
    mtu = min(probe().mtu, limit)
    sizes = [mtu, *(size for size in (*_SMALLER, _PLAIN) if size < mtu)]
    answered = await asyncio.gather(*(probe().send(size=size) for size in sizes))
    return Path(mtu, frozenset(size for size, yes in zip(sizes, answered, strict=True) if yes))


def judge(here: ConfiguredNode, paths: Mapping[ConfiguredNode, Path], port: int) -> Iterator[CheckLine]:
    """One line for all nodes that are reached with the same MTU, and one for each other node. Pure."""
    reached = defaultdict(list)
    for peer, (mtu, passing) in paths.items():
        way = f"from {here.name} to {peer.name} at {peer.address}"
        if mtu in passing:
            reached[mtu].append(peer.name)
        elif not passing:
            do = f"allow TCP from {here.address} to {peer.address} port {port} in the firewalls of both"
            yield failed("network", f"no packet gets {way} port {port}", do)
        elif passing == {_PLAIN}:
            do = f"on {here.name}: ping -M do -s {mtu - (48 if ':' in peer.address else 28)} {peer.address}"
            yield skipped("network", f"a firewall drops the test packets {way}, which are SYNs with data", do)
        else:
            what = f"packets of {mtu} bytes, the MTU, are lost {way}; those of {max(passing)} bytes arrive"
            yield failed("network", what, "give both nodes the same MTU, and all switches between them at least that")
    for mtu, names in reached.items():
        yield passed("network", f"{here.name} reaches {listed(names)} with full-sized packets of {mtu} bytes")
