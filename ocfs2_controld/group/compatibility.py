"""Decides from the Statements of a view which of its daemons cannot work with the others. Pure.

Each Statement has *handshake blocks*: tagged values, such as versions and the driver, that the daemons compare. Most
are fixed. Two depend on the nodelist, and concern *extended* nodes, which only the dlm driver has: those with a nodeid
above 254, an IPv6 address, or a separate address for the DLM (dlm_addr). An older daemon cannot add such a node to its
kernel, and does not count a nodeid above 254 among the nodes that it has to fence.

    IS_EXTENDED      sent by an extended node. Older daemons refuse it, so they complete no state exchange with it.
    KNOWS_EXTENDED   sent by the other nodes whose nodelist has an extended node. Older daemons ignore it.

So a cluster without extended nodes sends neither, and one whose extended node runs no daemon, such as a node that only
votes, can be updated node by node.
"""

from collections.abc import Iterable

from libo2cb.engine.port import ConfiguredNode
from libo2cb.kernel.limits import MAX_NODE
from ocfs2_controld.core.state import State
from protocol.blocks import decode, encode
from protocol.framing import BadMessage
from protocol.frozen import EMPTY, FrozenMap, frozen
from protocol.group import Statement
from protocol.handshake import IS_EXTENDED, KNOWS_EXTENDED, standard
from protocol.identity import NodeIdentity


@frozen
class Incompatible:
    """The nodes that cannot stay in a view, each with the reason.

    Attributes:
        refused: the nodes whose daemons come to the same conclusion, and exit. The state exchange waits for that.
        older: the nodes whose daemons are too old for an extended node. They might never exit, so the others continue
            without them.
    """

    refused: FrozenMap[int, str] = EMPTY
    older: FrozenMap[int, str] = EMPTY


def own_blocks(state: State, identity: NodeIdentity) -> bytes:
    """Return the handshake blocks for this node's Statement: the fixed ones, and any that concern extended nodes."""
    blocks, engine = state.settings.blocks, state.engine
    if not state.driver.rules.extended_nodes:
        return blocks
    if any(_is_extended(node, identity.address) for node in engine.nodes if node.number == engine.local):
        return blocks + encode({IS_EXTENDED: b"\1"})
    if any(_is_extended(node, node.address) for node in engine.nodes):
        return blocks + encode({KNOWS_EXTENDED: b"\1"})
    return blocks


def _is_extended(node: ConfiguredNode, address: str) -> bool:
    """Whether older daemons cannot work with this node: its id is above 254, or it uses IPv6 or a separate DLM address.

    `address` is the one in its kernel. While it has mounts, that may differ from a dlm_addr that was configured later.
    """
    return node.number > MAX_NODE or ":" in address or node.ring_address not in ("", address)


def find_incompatible(statements: Iterable[Statement], port: int) -> Incompatible:
    """Return the daemons that cannot stay in this view.

    Each member's handshake blocks are compared with those of the lowest node that already has a table, so that it is
    the newcomer that has to go. If all match, what remains is a conflict between an extended node and daemons too old
    for it.
    """
    order = sorted(statements, key=lambda x: (x.table is None, x.life.node))
    reference, judge = order[0], standard(port)
    expected = _fixed_blocks(reference)
    refusals = {
        x.life.node: judge.compare_nodes(expected, _fixed_blocks(x), reference.identity.name, x.identity.name)
        for x in order[1:]
    }
    if refused := {node: str(refusal) for node, refusal in refusals.items() if refusal is not None}:
        return Incompatible(refused=FrozenMap(refused))
    extended = [x for x in order if IS_EXTENDED in _blocks(x)]
    older = [x for x in order if _blocks(x).keys().isdisjoint({IS_EXTENDED, KNOWS_EXTENDED})] if extended else []
    # A newcomer must not cost a running cluster its mounts. Otherwise the older daemon gives way, even if it was there
    # first: B has volumes mounted, and the older A starts while its corosync is still alone, so it has a table too.
    if busy := next((x for x in older if x.claims), None):
        return Incompatible(refused=FrozenMap({x.life.node: _reason(busy, x) for x in extended}))
    return Incompatible(older=FrozenMap({x.life.node: _reason(x, extended[0]) for x in older}))


def _blocks(statement: Statement) -> dict[int, bytes]:
    try:
        return decode(statement.blocks)
    except BadMessage:
        return {}  # the handshake names what is wrong with them


def _fixed_blocks(statement: Statement) -> bytes:
    blocks = _blocks(statement)
    return statement.blocks if blocks.pop(IS_EXTENDED, None) is None else encode(blocks)


def _reason(older: Statement, extended: Statement) -> str:
    name, node = older.identity.name, extended.identity
    if node.number > MAX_NODE:
        feature = f"nodeid {node.number}"
    else:
        feature = f"{'the IPv6 address' if ':' in node.address else 'dlm_addr'} {node.address}"
    return (
        f"node {name} cannot work with node {node.name}, which has {feature}; update ocfs2-controld on {name}, and"
        " give it the same corosync.conf"
    )
