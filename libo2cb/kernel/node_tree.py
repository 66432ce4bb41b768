"""o2cb_controld's interface to the kernel's node entries, for both o2cb and fs/dlm (dlm/node_tree.py).

Here "region" means whatever references nodes: a heartbeat region in o2cb, a lockspace in fs/dlm.
"""

from collections.abc import Callable, Mapping
from typing import NamedTuple, Protocol

from libo2cb.errors import NotThere
from libo2cb.kernel.o2cb.disk_heartbeat import DiskHeartbeat
from libo2cb.kernel.o2cb.nodes import o2cb_add_node, o2cb_create_cluster, o2cb_remove_cluster, o2cb_remove_node
from libo2cb.kernel.o2cb.port import KernelPort, NodeEntry
from libo2cb.wording import shown
from protocol.identity import NodeIdentity


class ExistingTree(NamedTuple):
    """What currently exists in the kernel.

    Attributes:
        clusters: names of all clusters in the kernel, ours or not.
        nodes: our cluster's nodes, sorted by name; empty if it does not exist.
    """

    clusters: tuple[str, ...]
    nodes: tuple[NodeEntry, ...]


class Pins(NamedTuple):
    """The references that keep a node entry from being changed.

    Attributes:
        regions: the regions that link the node or see its disk heartbeat.
        blind: their disk heartbeat cannot be read, so they are assumed to reference it.
    """

    regions: tuple[str, ...]
    blind: bool = False


class NodeTree(Protocol):
    """The operations that o2cb_controld needs. Each raises KernelRefusal on failure."""

    def read(self, cluster: str) -> ExistingTree:
        """Return the current clusters and nodes."""

    def create_cluster(self, cluster: str) -> None:
        """Create the cluster. EEXIST if it exists; ENOSPC if another one does."""

    def remove_cluster(self, cluster: str) -> None:
        """Remove the cluster. A missing cluster is not an error."""

    def add_node(self, cluster: str, identity: NodeIdentity, *, local: bool) -> None:
        """Create a node entry, completely or not at all."""

    def remove_node(self, cluster: str, name: str, *, unlinked: bool) -> None:
        """Remove a node entry. EBUSY while anything references it.

        Args:
            unlinked: the caller found no references, and has held the node-entry lock since it checked.
        """

    def pins(self, cluster: str, name: str, number: int) -> Pins:
        """Return the references to a node. `number` is 0 if it has none yet."""

    def links(self, cluster: str) -> Mapping[str, tuple[str, ...]]:
        """Return the cluster's regions, each with the nodes that it links."""

    def uses(self, cluster: str | None) -> list[str]:
        """Describe, one clause each, what uses the nodes of the cluster, or of any cluster if None."""


class O2cbTree:
    """The node tree of o2cb.

    Args:
        heartbeat: the disk heartbeat, with the classic driver; None if heartbeat links mark the live nodes.
        tune: sets the time-outs of a cluster that was just created or adopted, and so before its local node is added.
    """

    def __init__(
        self, kernel: KernelPort, heartbeat: DiskHeartbeat | None = None, tune: Callable[[str], None] = lambda _: None
    ) -> None:
        self._tune = tune
        self._kernel = kernel
        self._heartbeat = heartbeat

    def read(self, cluster: str) -> ExistingTree:
        """Return the current clusters and nodes."""
        clusters = tuple(self._kernel.clusters())
        if cluster not in clusters:
            return ExistingTree(clusters, ())
        self._tune(cluster)
        return ExistingTree(clusters, tuple(self._kernel.nodes(cluster)))

    def create_cluster(self, cluster: str) -> None:
        """Create the cluster."""
        o2cb_create_cluster(self._kernel, cluster)
        self._tune(cluster)

    def remove_cluster(self, cluster: str) -> None:
        """Remove the cluster."""
        o2cb_remove_cluster(self._kernel, cluster)

    def add_node(self, cluster: str, identity: NodeIdentity, *, local: bool) -> None:
        """Create a node entry, completely or not at all."""
        o2cb_add_node(self._kernel, cluster, identity, local)

    def remove_node(self, cluster: str, name: str, *, unlinked: bool) -> None:
        """Remove a node entry. With disk heartbeat, `pins` did not check for links, so they are checked here."""
        o2cb_remove_node(self._kernel, cluster, name, unlinked=unlinked and self._heartbeat is None)

    def pins(self, cluster: str, name: str, number: int) -> Pins:
        """Return the regions that link a node or, with disk heartbeat, those in which it heartbeats."""
        if self._heartbeat is None or not number:
            return Pins(tuple(self._kernel.linked(cluster, name)))
        live = {region: self._heartbeat.live(region) for region in self._kernel.regions(cluster)}
        beats = tuple(region for region, numbers in live.items() if numbers is not None and number in numbers)
        unseen = tuple(region for region, numbers in live.items() if numbers is None)
        return Pins(beats or unseen, blind=not beats and bool(unseen))

    def links(self, cluster: str) -> dict[str, tuple[str, ...]]:
        """Return the regions, each with the nodes that it links."""
        regions = sorted(self._kernel.regions(cluster)) if cluster else ()
        return {region: tuple(self._kernel.links(cluster, region)) for region in regions}

    def uses(self, cluster: str | None) -> list[str]:
        """Describe each region and the nodes that it links."""
        clusters = [cluster] if cluster is not None else self._kernel.clusters()
        return [use for each in clusters for use in self._of(each)]

    def _of(self, cluster: str) -> list[str]:
        found: list[str] = []
        try:
            for region in sorted(self._kernel.regions(cluster)):
                links = sorted(self._kernel.links(cluster, region))
                names = ", ".join(shown(n) for n in links)
                found.append(f"filesystem {shown(region)} links {names}" if links else f"region {shown(region)} exists")
        except NotThere:
            return found
        return found
