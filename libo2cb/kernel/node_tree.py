"""The node tree as o2cb_controld needs it, whichever part of the kernel has it: o2cb, or fs/dlm (dlm/node_tree.py).

What is called a region here is whatever links nodes: of o2cb a heartbeat region, of fs/dlm a lockspace.
"""

from collections.abc import Mapping
from typing import NamedTuple, Protocol

from libo2cb.errors import NotThere
from libo2cb.kernel.alive import DiskHeartbeat
from libo2cb.kernel.nodes import o2cb_add_node, o2cb_create_cluster, o2cb_remove_cluster, o2cb_remove_node
from libo2cb.kernel.port import KernelPort, StandingNode
from libo2cb.wording import shown
from protocol.identity import NodeIdentity


class StandingTree(NamedTuple):
    """What stands.

    Attributes:
        clusters: names of all clusters in the kernel, ours or not.
        nodes: the nodes of ours, by name; none when it does not stand.
    """

    clusters: tuple[str, ...]
    nodes: tuple[StandingNode, ...]


class Pins(NamedTuple):
    """What keeps a node from being changed.

    Attributes:
        regions: those that link it, or see it beat on disk.
        blind: it cannot be seen who beats in them, so they count.
    """

    regions: tuple[str, ...]
    blind: bool = False


class NodeTree(Protocol):
    """What o2cb_controld may ask. Each refusal is a KernelRefusal."""

    def read(self, cluster: str) -> StandingTree:
        """What stands."""

    def create_cluster(self, cluster: str) -> None:
        """Make the cluster. EEXIST when it stands; ENOSPC when another does."""

    def remove_cluster(self, cluster: str) -> None:
        """Remove the cluster. One that is not there is removed already."""

    def add_node(self, cluster: str, identity: NodeIdentity, *, local: bool) -> None:
        """Make a node, complete or not at all."""

    def remove_node(self, cluster: str, name: str, *, unlinked: bool) -> None:
        """Remove a node. EBUSY while anything pins it.

        Args:
            cluster: the cluster.
            name: the node's directory.
            unlinked: the caller has listed the pins and found none, under the node's lock, which it still holds.
        """

    def pins(self, cluster: str, name: str, number: int) -> Pins:
        """What pins a node; its number is 0 while it has none."""

    def links(self, cluster: str) -> Mapping[str, tuple[str, ...]]:
        """The regions of the cluster, each with the nodes that it links."""

    def uses(self, cluster: str | None) -> list[str]:
        """Who needs the nodes of the cluster, each as the subject of a sentence; of any cluster when None."""


class O2cbTree:
    """The node tree of o2cb.

    Args:
        kernel: the kernel.
        heartbeat: who beats on disk, with the classic driver; None where links say who lives.
    """

    def __init__(self, kernel: KernelPort, heartbeat: DiskHeartbeat | None = None) -> None:
        self._kernel = kernel
        self._heartbeat = heartbeat

    def read(self, cluster: str) -> StandingTree:
        """What stands."""
        clusters = tuple(self._kernel.clusters())
        return StandingTree(clusters, tuple(self._kernel.nodes(cluster)) if cluster in clusters else ())

    def create_cluster(self, cluster: str) -> None:
        """Make the cluster."""
        o2cb_create_cluster(self._kernel, cluster)

    def remove_cluster(self, cluster: str) -> None:
        """Remove the cluster."""
        o2cb_remove_cluster(self._kernel, cluster)

    def add_node(self, cluster: str, identity: NodeIdentity, *, local: bool) -> None:
        """Make a node, complete or not at all."""
        o2cb_add_node(self._kernel, cluster, identity, local)

    def remove_node(self, cluster: str, name: str, *, unlinked: bool) -> None:
        """Remove a node. Who beats says nothing of links, so with a heartbeat they are listed all the same."""
        o2cb_remove_node(self._kernel, cluster, name, unlinked=unlinked and self._heartbeat is None)

    def pins(self, cluster: str, name: str, number: int) -> Pins:
        """The regions that link a node; with a heartbeat, those in which it beats."""
        if self._heartbeat is None or not number:
            return Pins(tuple(self._kernel.linked(cluster, name)))
        live = {region: self._heartbeat.live(region) for region in self._kernel.regions(cluster)}
        beats = tuple(region for region, numbers in live.items() if numbers is not None and number in numbers)
        unseen = tuple(region for region, numbers in live.items() if numbers is None)
        return Pins(beats or unseen, blind=not beats and bool(unseen))

    def links(self, cluster: str) -> dict[str, tuple[str, ...]]:
        """The regions, each with the nodes that it links."""
        regions = sorted(self._kernel.regions(cluster)) if cluster else ()
        return {region: tuple(self._kernel.links(cluster, region)) for region in regions}

    def uses(self, cluster: str | None) -> list[str]:
        """The regions, with whom they link."""
        clusters = [cluster] if cluster is not None else self._kernel.clusters()
        return [use for each in clusters for use in self._of(each)]

    def _of(self, cluster: str) -> list[str]:
        found: list[str] = []
        try:
            for region in sorted(self._kernel.regions(cluster)):
                links = sorted(self._kernel.links(cluster, region))
                names = ", ".join(shown(n) for n in links)
                found.append(f"filesystem {shown(region)} links {names}" if links else f"region {shown(region)} stands")
        except NotThere:
            return found
        return found
