"""What the nodes' evidence says against a fence by hand. Pure.

Most obstacles to an automatic fence only mean that a proof is missing, and an operator may know better. These mean that
the volumes would still hang after the fence.
"""

from collections.abc import Mapping

from ocfs2_controld.core.state import State
from protocol.stuck import Evidence


def objection(state: State, evidence: Mapping[int, Evidence], node: int) -> str:
    """What to do in place of this node's fence; empty if nothing speaks against it."""
    aborted = evidence[node].aborted if node in evidence else {}
    for name, group in state.table.groups.items() if state.table else ():
        members = {life.node for life in group.members}
        if not members > {node}:
            continue
        others = {other: evidence[other] for other in sorted(members - {node}) if other in evidence}
        if len(others) == len(members) - 1 and all(name in each.spectator for each in others.values()):
            return "repair it all the same, because the other nodes only read and could not replay its journal"
        if name in aborted and any(name in each.full for each in evidence.values()):
            return "make room on the array, because it would refuse the replay of the journal too"
        if aborted and (waiting := [state.engine.name(other) for other, each in others.items() if each.replaying]):
            return f"repair the array, because a failed node's journal has yet to be replayed on {waiting[0]}"
    return ""
