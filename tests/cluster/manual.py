"""A simulated cluster whose clients a test drives by hand, one record at a time."""

from dataclasses import dataclass, field

from ocfs2_controld.core import actions as do
from ocfs2_controld.core import events as ev
from ocfs2_controld.core.filesystem import Local, Usage
from ocfs2_controld.core.settings import FencingKind
from ocfs2_controld.core.state import State
from ocfs2_controld.runtime.queries import ListError, listing
from protocol.client import ClientMessage, ListClusters, ListFs, ListMounts, Mount, MountResult, Unmount
from tests.cluster.simulated import CLUSTER, SimNode, SimulatedCluster, uuid

F = uuid("F")


@dataclass
class Caller:
    """A client connected to n1."""

    cluster: "ManualCluster"
    connection: int
    peer: ev.Peer
    lists: list[tuple[str, ...]] = field(default_factory=list)

    def send(
        self,
        message: ClientMessage,
        *,
        device: str | None = None,
        problem: tuple[int, str] | None = None,
        label: str = "",
    ) -> list[tuple[int, str]]:
        """Send a record, and return the immediate replies."""
        if isinstance(message, ListFs | ListMounts | ListClusters):
            found = listing(self.cluster.state, message)
            if isinstance(found, ListError):
                return [(found.code, found.why)]
            self.lists.append(found)
            return []
        return self._feed(ev.ClientRequest(self.connection, message, device, problem, label))

    def garble(self, code: int, why: str) -> list[tuple[int, str]]:
        """Send a record that the daemon cannot parse."""
        return self._feed(ev.BadClientRequest(self.connection, code, why))

    def mount(
        self, service: str = "ocfs2", *, fs: str = "F", device: str | None = None, cluster: str = CLUSTER
    ) -> list[tuple[int, str]]:
        """Send MOUNT, by default with the device that holds the filesystem."""
        message = Mount("ocfs2", uuid(fs), cluster, f"/dev/{device or fs}", service)
        return self.send(message, device=f"dev{device or fs}", label=fs)

    def result(self, code: int = 0, service: str = "ocfs2", *, fs: str = "F") -> list[tuple[int, str]]:
        """Send MRESULT."""
        return self.send(MountResult("ocfs2", uuid(fs), code, service))

    def unmount(self, service: str = "ocfs2", *, fs: str = "F") -> list[tuple[int, str]]:
        """Send UNMOUNT."""
        return self.send(Unmount("ocfs2", uuid(fs), service))

    def close(self) -> None:
        """Close the connection. As in the daemon, the mount table is read first."""
        self.cluster.ocfs2(1, self.cluster.table(), ev.ClientClosed(self.connection))

    @property
    def statuses(self) -> list[tuple[int, str]]:
        """Every STATUS on this connection."""
        return [
            (a.code, a.text) for a in self.cluster.done if isinstance(a, do.Answer) and a.connection == self.connection
        ]

    @property
    def codes(self) -> list[int]:
        """The codes of those replies."""
        return [code for code, _ in self.statuses]

    def _feed(self, event: ev.Event) -> list[tuple[int, str]]:
        before = len(self.statuses)
        self.cluster.ocfs2(1, event)
        return self.statuses[before:]


class ManualCluster(SimulatedCluster):
    """A running cluster that records every action of n1, and checks every reply against invariant 13.

    Args:
        size: number of nodes.
        up: the nodes that are powered on; by default all.
        fencing: how failed nodes are fenced.
    """

    def __init__(
        self, size: int = 1, *, up: tuple[int, ...] | None = None, fencing: FencingKind = FencingKind.AUTOMATIC
    ) -> None:
        super().__init__(size, fencing=fencing)
        self.done: list[do.Action] = []
        for number in up if up is not None else range(1, size + 1):
            self.power_on(number)
        self.settle()

    def _ocfs2_act(self, node: SimNode) -> None:
        action = node.ocfs2_todo[0]
        if node.number == 1:
            self.done.append(action)
        if isinstance(action, do.Answer):
            assert action.code >= 0, f"upstream's clients misread the negative code {action.code}"
            assert action.text, "a STATUS without text is an I/O error for upstream's clients"
        super()._ocfs2_act(node)

    def call(self, program: str = "mount.ocfs2", *, uid: int = 0, trusted: bool = True) -> Caller:
        """Connect a client to n1."""
        self.connections += 1
        peer = ev.Peer(1000 + self.connections, uid, float(self.connections), program, trusted)
        self.ocfs2(1, ev.ClientOpened(self.connections, peer))
        return Caller(self, self.connections, peer)

    @property
    def here(self) -> SimNode:
        """The node n1."""
        return self.nodes[1]

    @property
    def state(self) -> State:
        """The controller state of n1."""
        assert self.here.ocfs2 is not None
        return self.here.ocfs2

    @property
    def local(self) -> Local:
        """Filesystem F on n1."""
        return self.state.local(F)

    @property
    def services(self):
        """The references to F on n1."""
        return self.state.driver.services(self.state, F)

    def usage(self) -> Usage:
        """How n1 uses F."""
        return self.local.usage

    @property
    def left(self) -> bool:
        """Whether nothing of F is left on n1, in the controller or in the kernel."""
        return F not in self.state.locals and F not in self.here.kernel.regions and not self.here.kernel.links

    def table(self) -> ev.MountsRead:
        """The mount table of n1."""
        return self._mount_table(self.here)

    def mounted(self, *points: str) -> None:
        """Make the kernel show F at exactly these mount points, and let the daemon see it."""
        self.here.mounts["F"] = list(points)
        self.ocfs2(1, self.table())

    def used(self, *services: str) -> None:
        """Have each of these mount or hold F in turn, from MOUNT to MRESULT."""
        points: list[str] = []
        for service in services:
            caller = self.call(service if service.endswith(".ocfs2") else "mount.ocfs2")
            caller.mount(service)
            self.settle()
            if service == "ocfs2" or service.startswith("/"):
                points.append(service if service.startswith("/") else f"/mnt/{len(points)}")
                self.mounted(*points)
            caller.result(0, service)
            caller.close()
        assert self.usage() is Usage.USED
        self.done.clear()
