"""What depends on the votes: whether quorum is a real majority, and which nodes can be evicted. Pure."""

from collections.abc import Iterable

from ocfs2_controld.core.cluster import Engine
from ocfs2_controld.core.state import State


def is_majority(engine: Engine, nodes: Iterable[int], *, with_device: bool = True) -> bool:
    """Whether these nodes have quorum by the configured votes, if a quorum device votes for them."""
    return engine.two_node or engine.votes.suffice(nodes, (n.number for n in engine.nodes), with_device=with_device)


def lowered(state: State) -> bool:
    """Whether there is quorum only because an operator has lowered the expected votes (`pvecm expected 1`).

    With last_man_standing corosync lowers them itself, but only in the one partition that has kept its quorum.
    """
    engine = state.engine
    by_hand = state.fencing.forced_quorum or not engine.votes.shrinking
    return engine.quorate and by_hand and not is_majority(engine, engine.members)


def due(state: State, now: float) -> tuple[tuple[int, ...], tuple[int, ...]]:
    """Who is to be evicted now, and who would be if the cluster could do without its vote; by number.

    An eviction is a convenience, and no fence: others need not wait any more for what such a node does not say. It must
    not cost the quorum:

        A, B and C; C is off. B has nothing mounted, its daemon hangs, and it is expelled. A goes on, with B's vote.
        Were B evicted, all filesystems would stop for it.

        Of eight nodes five are left: A, and four that others have recovered. Evicted together they would leave A alone.

    So as many go as leave enough votes; with two_node one node is enough. Who has been asked for, or has not had the
    time to go by itself, counts as gone. A quorum device's vote is not counted on: somebody may stay who need not.
    """
    engine = state.engine
    waiting = [
        n
        for n in sorted(state.evictions)
        if n in engine.members and n != engine.local and state.evictions[n].due <= now
    ]
    # With last_man_standing the engine counts those who are here by the time that anybody is evicted.
    counted = engine.members if engine.votes.shrinking else {n.number for n in engine.nodes} | engine.members
    left = engine.members - {n for n in state.evictions if n not in waiting}
    go: list[int] = []
    for node in waiting:
        if len(left) > 1 and (engine.two_node or engine.votes.suffice(left - {node}, counted)):
            left -= {node}
            go.append(node)
    return tuple(go), tuple(n for n in waiting if n not in go)
