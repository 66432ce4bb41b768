"""Notices that a fenced, absent node has its key again. fence/returned_keys.py removes it; this tells the operator."""

from collections.abc import Iterator, Sequence

from libo2cb.events import Event, log
from libo2cb.fence.scsi import rules
from ocfs2_controld.core.plugin import PluginContext
from ocfs2_controld.core.state import State


class ReturnedKeys:
    """Watches the keys of fenced, absent nodes. Only the plugin's one task uses it.

    Attributes:
        inherited: the nodes that the previous daemon knew to be without a key, until they have been looked at.
        names: those whose key has come back, until an operator has taken note.
    """

    def __init__(self, context: PluginContext) -> None:
        self._log = context.logger.write
        self._listed: frozenset[int] = frozenset()
        self.inherited: frozenset[int] = frozenset()
        self.names: frozenset[str] = frozenset()

    def watched(self, state: State) -> frozenset[int]:
        """The nodes that must not have a key. Ask before a reading: one that began before a fence still shows it."""
        self.inherited -= state.engine.members
        return state.fencing.locked_out | self.inherited

    def find(
        self, watched: frozenset[int], readings: Sequence[rules.Reading], cluster: rules.Cluster
    ) -> frozenset[int]:
        """The watched nodes that have a key again. None without quorum, since they may have rejoined the others."""
        if not cluster.quorate:
            return frozenset()
        found = rules.came_back(watched, readings, cluster)
        for node in (node for node in cluster.nodes if node.number in found):
            if node.number not in self._listed:
                self._log(log(Event.KEY_RETURNED, "error", name=node.name))
            self.names |= {node.name}
        self._listed, self.inherited = found, frozenset()
        return found

    def faults(self, cluster: rules.Cluster) -> Iterator[tuple[str, str]]:
        """The cause and the remedy for each node whose key has come back."""
        listed = {node.name for node in cluster.nodes if node.number in self._listed}
        for name in sorted(self.names):
            now = "; it has not been removed yet" if name in listed else ""
            why = f"the key of {name} came back after its fence, so the volumes may have been written to{now}"
            do = (
                f"power {name} off, stop its volumes on all nodes, and run ocfs2_ctl fsck on each. Before version 0.13,"
                f" multipathd can put a key back. To clear this message: {rules.UNFENCE}"
            )
            yield why, do
