"""The kernel of a simulated node with fs/dlm: the sandbox's model, the flocks, and the processes blocked in it."""

from dataclasses import dataclass, replace
from errno import ENOENT
from socket import inet_aton, inet_ntoa

from libo2cb.kernel.dlm.journals import Replays
from libo2cb.kernel.dlm.port import Waits
from libo2cb.kernel.dlm.slots import Slots
from libo2cb.kernel.o2cb.port import NodeEntry
from libo2cb.sandbox.kernel.dlm.model import DlmKernel
from libo2cb.sandbox.kernel.dlm.parts import Monitor
from protocol.frozen import EMPTY, FrozenMap
from protocol.identity import NodeIdentity
from tests.cluster.kernel import UNSET, KernelModel, Refusal
from tests.cluster.machines import CLUSTER, PORT

_BOOTED = DlmKernel().make_cluster("cluster")


@dataclass(frozen=True, slots=True)
class Program:
    """A process in mount(2) or umount(2).

    Attributes:
        fs: the short name of its filesystem.
        wants: to join, or to leave.
        inside: whether the kernel has let it proceed.
        killed: the kill takes effect once it has joined; it then leaves again.
    """

    fs: str
    wants: Waits
    inside: bool = False
    killed: bool = False


@dataclass(frozen=True, slots=True)
class Gfs2Mount:
    """What GFS2 does with the journals of a volume (replays.py).

    Attributes:
        members: of its last START.
        first: it is in its first mount.
        blocked: from a STOP to the end of its recovery.
        lost: a member with a dirty journal has been unlinked since that START.
        replay: "due" or "running"; otherwise empty.
        writes_until: when the last write of its last replay has reached the disk.
        watched: what the daemon's JournalWatch has in its memory.
    """

    members: frozenset[int] = frozenset()
    first: bool = False
    blocked: bool = True
    lost: bool = False
    replay: str = ""
    writes_until: float = 0.0
    watched: FrozenMap[str, Replays] = EMPTY


@dataclass(frozen=True, slots=True)
class StockKernel(KernelModel):
    """The kernel's state. Nodes, regions and links mirror `dlm`, for checks that work with any driver.

    Attributes:
        dlm: fs/dlm.
        programs: the first is in progress or next; the others wait for it.
        uevent: one was sent, and has been neither read nor answered.
        log: with GFS2, the kernel's recent lines about slots or journals.
        gfs2: in the model of its replays, the volume F.
        slots: with GFS2, what the daemon's SlotGuard has in its memory.
        contacted: the peers with which a lockspace has started since their entries were created.
        cancelled: those after which the last lockspace has ended. That may have cancelled a connect for good.
        removing: in the search of long recoveries, the lockspaces and members whose removal has not ended.
        last_step: there, the lockspaces whose recovery is in its last step.
    """

    cluster: str = CLUSTER
    dlm: DlmKernel = _BOOTED
    programs: tuple[Program, ...] = ()
    uevent: bool = False
    log: tuple[str, ...] = ()
    slots: FrozenMap[str, Slots] = EMPTY
    gfs2: Gfs2Mount | None = None
    contacted: frozenset[int] = frozenset()
    cancelled: frozenset[int] = frozenset()
    removing: frozenset[tuple[str, int]] = frozenset()
    last_step: frozenset[str] = frozenset()

    def having(self, dlm: DlmKernel) -> "StockKernel":
        """Return this kernel after a call to fs/dlm."""
        after = replace(self, dlm=dlm)
        if dlm.comms is not self.dlm.comms:
            after = replace(after, nodes=tuple(_standing(dlm, name) for name in sorted(dlm.comms)))
        if dlm.links is not self.dlm.links:
            links = frozenset((fs, name) for fs, names in dlm.links.items() for name in names)
            after = replace(after, regions=frozenset(dlm.links), links=links)
        return after

    def runs(self, fs: str) -> bool:
        """Whether this lockspace exists and is started."""
        return fs in self.dlm.spaces and self.dlm.spaces[fs].running

    def members(self, fs: str) -> frozenset[int]:
        """The members of a lockspace's last START."""
        space = self.dlm.spaces.get(fs)
        return frozenset(m.number for m in space.members) if space else frozenset()

    # The calls of o2cb_controld, as in libo2cb.kernel.dlm.node_tree but without its guards.

    @property
    def used(self) -> frozenset[str]:
        """Includes lockspaces that have no members yet."""
        return self.regions.union(self.dlm.spaces)

    def create_cluster(self, _cluster: str) -> "StockKernel":
        """The cluster always exists."""
        return self

    def remove_cluster(self, _cluster: str) -> "StockKernel":
        """The cluster is never removed."""
        return self

    def make_bare_node(self, name: str) -> "StockKernel":
        """Create only the directory. Fails with EEXIST."""
        KernelModel.make_bare_node(self, name)
        return self.having(self.dlm.make_comm(name))

    def complete_node(self, identity: NodeIdentity, local: bool) -> "StockKernel":
        """Lockspaces can be created once this node exists, so the monitor must have been opened first."""
        name, dlm = identity.name, self.dlm
        dlm = dlm.set_comm(name, identity.number).add_address(name, inet_aton(identity.address))
        if local:
            dlm = (dlm.close_monitor() if dlm.monitor is Monitor.UNUSED else dlm).set_local(name, 1)
        return self.having(dlm)

    def remove_node(self, name: str) -> "StockKernel":
        """Remove a node entry, which nothing pins. Fails with ENOENT."""
        if name not in self.dlm.comms:
            raise Refusal(ENOENT)
        return self.having(self.dlm.remove_comm(name)).renewed({int(name)})

    def renewed(self, peers: set[int]) -> "StockKernel":
        """Return this kernel without what it knew of its connections to these nodes."""
        return replace(self, contacted=self.contacted - peers, cancelled=self.cancelled - peers)


def _standing(dlm: DlmKernel, name: str) -> NodeEntry:
    comm = dlm.comms[name]
    address, port = (inet_ntoa(comm.addresses[0]), PORT) if comm.addresses else (UNSET, 0)
    return NodeEntry(name, int(name), address, port, bool(comm.local))
