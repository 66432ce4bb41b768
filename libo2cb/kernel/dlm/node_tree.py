"""The nodes of fs/dlm as the node tree of o2cb_controld.

A directory is called by the node's number, and has no port: all kernels of a cluster use one. The cluster is a fixed
directory, which stays when we end; what it is set up for is seen to before its nodes are read or made.
"""

import os
from typing import Final

from libo2cb.errors import Kind
from libo2cb.kernel.dlm.calls import LOCKSPACES, SPACES, Calls, DlmFs
from libo2cb.kernel.dlm.nodes import DlmNodes
from libo2cb.kernel.dlm.port import DlmNode
from libo2cb.kernel.node_tree import Pins, StandingTree
from libo2cb.kernel.port import StandingNode
from libo2cb.wording import shown
from protocol.identity import NodeIdentity

LABELS: Final = ("cman", "pcmk")
"""The labels of volumes that mount with fs/dlm. With the first mount.ocfs2 asks ocfs2_controld before the kernel."""
_UNSET: Final = "0.0.0.0"  # noqa: S104 (as o2cb shows what is not set)


class DlmTree:
    """A NodeTree over fs/dlm.

    Args:
        fs: the primitive calls.
        port: the cluster's port.
    """

    def __init__(self, fs: DlmFs, port: int) -> None:
        self._fs = fs
        self._calls = Calls(fs)
        self._nodes = DlmNodes(fs)
        self._port = port

    def read(self, cluster: str) -> StandingTree:
        """What stands, once the kernel is set up for this cluster."""
        self.create_cluster(cluster)
        return StandingTree((cluster,), tuple(sorted(map(self._standing, self._nodes.nodes()))))

    def create_cluster(self, cluster: str) -> None:
        """Make the cluster, or adopt it, and let volumes be mounted that are labelled for it."""
        self._nodes.set_up(cluster, port=self._port)
        if self._nodes.stack() not in LABELS:
            self._nodes.set_stack(LABELS[0])

    def remove_cluster(self, cluster: str) -> None:
        """Nothing: without nodes it changes nothing, and other programs may look for it."""

    def add_node(self, cluster: str, identity: NodeIdentity, *, local: bool) -> None:
        """Make a node, complete or not at all.

        With this node lockspaces can be made. While the monitor was never open the kernel takes that alone for a sign
        that somebody answers, and a mount without ocfs2_controld would hang for good. Once it was open, and is not,
        such a mount fails at once.
        """
        if local:
            os.close(self._calls.run("open", Kind.OTHER, "dlm-monitor", self._fs.open_monitor))
        self._nodes.add_node(identity.number, (identity.address,), local=local)

    def remove_node(self, cluster: str, name: str, *, unlinked: bool) -> None:
        """Remove a node.

        This node goes last. By then nobody can make a lockspace: who has the monitor open, or keeps it for another run,
        holds the service lock (libo2cb.kernel.locks), and o2cb_controld has taken that for itself. The kernel is looked
        at once more all the same, for without this node it crashes under a lockspace.
        """
        self._nodes.remove_node(int(name))

    def pins(self, cluster: str, name: str, number: int) -> Pins:
        """The lockspaces that link a node."""
        return Pins(tuple(self._nodes.linked(int(name))))

    def links(self, cluster: str) -> dict[str, tuple[str, ...]]:
        """The lockspaces, each with the nodes that it links."""
        return {name: tuple(self._calls.directories(*SPACES, name, "nodes")) for name in self._lockspaces()}

    def uses(self, cluster: str | None) -> list[str]:
        """The lockspaces, whoever made them."""
        links = self.links("")
        return [
            f"lockspace {shown(name)} links node{'s' if len(nodes) > 1 else ''} {', '.join(nodes)}"
            if nodes
            else f"lockspace {shown(name)} stands"
            for name, nodes in links.items()
        ]

    def _lockspaces(self) -> list[str]:
        """Those that run, and those of which links were left."""
        linking = (name for name in self._calls.directories(*SPACES) if self._calls.directories(*SPACES, name, "nodes"))
        return sorted({*self._calls.directories(*LOCKSPACES), *linking})

    def _standing(self, node: DlmNode) -> StandingNode:
        address, port = (node.addresses[0], self._port) if node.complete else (_UNSET, 0)
        return StandingNode(str(node.number), node.number, address, port, node.local)
