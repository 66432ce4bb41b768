"""fs/dlm's node entries as the NodeTree of o2cb_controld.

A node's directory is named by its number and has no port, since all nodes use the same one. The cluster is a fixed
directory that remains after the daemon exits; its settings are applied before nodes are read or created.
"""

import os
from typing import Final

from libo2cb.errors import Kind
from libo2cb.kernel.dlm.calls import LOCKSPACES, SPACES, Calls, DlmFs
from libo2cb.kernel.dlm.nodes import DlmNodes
from libo2cb.kernel.dlm.port import DlmNode
from libo2cb.kernel.node_tree import ExistingTree, Pins
from libo2cb.kernel.o2cb.port import NodeEntry
from libo2cb.wording import shown
from protocol.identity import NodeIdentity

LABELS: Final = ("cman", "pcmk")
"""The cluster stacks that use fs/dlm. With "cman", mount.ocfs2 asks ocfs2_controld before it calls the kernel."""
_UNSET: Final = "0.0.0.0"  # noqa: S104 (o2cb's value for an unset address)


class DlmTree:
    """A NodeTree over fs/dlm.

    Args:
        fs: the primitive calls.
        keep_stack: leave OCFS2's cluster stack alone, because O2CB serves its volumes.
    """

    def __init__(self, fs: DlmFs, port: int, *, keep_stack: bool = False) -> None:
        self._keep_stack = keep_stack
        self._fs = fs
        self._calls = Calls(fs)
        self._nodes = DlmNodes(fs)
        self._port = port

    def read(self, cluster: str) -> ExistingTree:
        """Set the kernel up for this cluster, then return its nodes."""
        self.create_cluster(cluster)
        return ExistingTree((cluster,), tuple(sorted(map(self._standing, self._nodes.nodes()))))

    def create_cluster(self, cluster: str) -> None:
        """Create or adopt the cluster, and select a cluster stack that uses fs/dlm."""
        self._nodes.set_up(cluster, port=self._port)
        if not self._keep_stack and self._nodes.stack() not in LABELS:
            self._nodes.set_stack(LABELS[0])

    def remove_cluster(self, cluster: str) -> None:
        """Do nothing: without nodes the directory has no effect, and other programs may look for it."""

    def add_node(self, cluster: str, identity: NodeIdentity, *, local: bool) -> None:
        """Create a node entry, completely or not at all.

        Once the local node exists, lockspaces can be created. If the monitor has never been open, the kernel then
        assumes that a daemon will answer, and a mount without ocfs2_controld would hang forever. After the monitor has
        been opened and closed, such a mount fails immediately.
        """
        if local:
            os.close(self._calls.run("open", Kind.OTHER, "dlm-monitor", self._fs.open_monitor))
        self._nodes.add_node(identity.number, (identity.address,), local=local)

    def remove_node(self, cluster: str, name: str, *, unlinked: bool) -> None:
        """Remove a node entry.

        The local node is removed last. By then no lockspace can be created: whoever has the monitor open, or stores it
        for another run, holds the service lock (libo2cb.kernel.locks), and o2cb_controld has taken that exclusively.
        The kernel is checked again anyway, because it crashes if a lockspace exists without the local node.
        """
        self._nodes.remove_node(int(name))

    def pins(self, cluster: str, name: str, number: int) -> Pins:
        """Return the lockspaces that have a member entry for the node."""
        return Pins(tuple(self._nodes.linked(int(name))))

    def links(self, cluster: str) -> dict[str, tuple[str, ...]]:
        """Return the lockspaces, each with its member entries."""
        return {name: tuple(self._calls.directories(*SPACES, name, "nodes")) for name in self._lockspaces()}

    def uses(self, cluster: str | None) -> list[str]:
        """Describe all lockspaces, whoever created them."""
        links = self.links("")
        return [
            f"lockspace {shown(name)} has member node{('s' if len(nodes) > 1 else '')} {', '.join(nodes)}"
            if nodes
            else f"lockspace {shown(name)} exists"
            for name, nodes in links.items()
        ]

    def _lockspaces(self) -> list[str]:
        """Return the lockspaces that exist, and those with leftover member entries."""
        linking = (name for name in self._calls.directories(*SPACES) if self._calls.directories(*SPACES, name, "nodes"))
        return sorted({*self._calls.directories(*LOCKSPACES), *linking})

    def _standing(self, node: DlmNode) -> NodeEntry:
        address, port = (node.addresses[0], self._port) if node.complete else (_UNSET, 0)
        return NodeEntry(str(node.number), node.number, address, port, node.local)
