"""Decides from the Statements of a view which of its daemons cannot work with the others. Pure.

Each Statement has *handshake blocks*: tagged values, such as versions and the driver, that the daemons compare. Most
are fixed. Two depend on the nodelist, and concern *extended* nodes, which only the dlm driver has: those with a nodeid
above 254, an IPv6 address, or a separate address for the DLM (dlm_addr). A node whose nodelist is outdated does
not know such a node, and would not fence it.

    IS_EXTENDED      sent by an extended node
    KNOWS_EXTENDED   sent by the other nodes whose nodelist has an extended node

A daemon that sends neither beside an extended node has an outdated nodelist.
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
        outdated: the nodes whose nodelist lacks an extended node. The others continue without them.
    """

    refused: FrozenMap[int, str] = EMPTY
    outdated: FrozenMap[int, str] = EMPTY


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
    """Whether a node's id is above 254, or it uses IPv6 or a separate DLM address.

    `address` is the one in its kernel. While it has mounts, that may differ from a dlm_addr that was configured later.
    """
    return node.number > MAX_NODE or ":" in address or node.ring_address not in ("", address)


def find_incompatible(statements: Iterable[Statement], port: int) -> Incompatible:
    """Return the daemons that cannot stay in this view.

    Each member's handshake blocks are compared with those of the lowest node that already has a table, so that it is
    the newcomer that has to go. If all match, what remains is a conflict between an extended node and an outdated
    nodelist.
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
    outdated = [x for x in order if _blocks(x).keys().isdisjoint({IS_EXTENDED, KNOWS_EXTENDED})] if extended else []
    # A newcomer must not cost a running cluster its mounts. Otherwise the outdated node gives way, even if it was there
    # first: B has volumes mounted, and the outdated A starts while its corosync is still alone, so it has a table too.
    if busy := next((x for x in outdated if x.claims), None):
        return Incompatible(refused=FrozenMap({x.life.node: _reason(busy, x) for x in extended}))
    return Incompatible(outdated=FrozenMap({x.life.node: _reason(x, extended[0]) for x in outdated}))


def _blocks(statement: Statement) -> dict[int, bytes]:
    try:
        return decode(statement.blocks)
    except BadMessage:
        return {}  # the handshake names what is wrong with them


def _fixed_blocks(statement: Statement) -> bytes:
    blocks = _blocks(statement)
    return statement.blocks if blocks.pop(IS_EXTENDED, None) is None else encode(blocks)


def _reason(outdated: Statement, extended: Statement) -> str:
    name, node = outdated.identity.name, extended.identity
    if node.number > MAX_NODE:
        feature = f"nodeid {node.number}"
    else:
        feature = f"{'the IPv6 address' if ':' in node.address else 'dlm_addr'} {node.address}"
    return f"node {name} cannot work with node {node.name}, which has {feature}; give {name} the same corosync.conf"
