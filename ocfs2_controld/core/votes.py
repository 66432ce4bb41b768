"""Nodes that have to go and are still here: which of them the engine is asked to evict now. Pure."""

from ocfs2_controld.core.state import State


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
