"""The input events of o2cb_controld's state machine.

Membership events (libo2cb.engine.port) are passed in unchanged. Results arrive in the order of their actions, because
the event loop runs kernel and lock-file operations one at a time.
"""

from enum import Enum, auto
from typing import TypeAlias

from libo2cb.engine.port import MembershipEvent
from libo2cb.kernel.o2cb.port import NodeEntry
from protocol.frozen import frozen
from protocol.identity import Life, NodeIdentity, Ring


@frozen
class KernelRead:
    """Result of ReadKernel: the contents of configfs.

    Attributes:
        clusters: names of all clusters in the kernel, ours or not.
        nodes: the node entries of our cluster, sorted by name; empty if the cluster does not exist.
    """

    clusters: tuple[str, ...]
    nodes: tuple[NodeEntry, ...]


@frozen
class KernelReadFailed:
    """Result of ReadKernel: configfs cannot be read.

    Attributes:
        why: the reason and remedy, if more is known than the errno.
    """

    errno: int
    why: str = ""


@frozen
class ClusterMade:
    """Result of MakeCluster: the directory was created."""


@frozen
class ClusterRemoved:
    """Result of RemoveCluster: the directory was removed."""


@frozen
class ClusterRefused:
    """Result of MakeCluster or RemoveCluster: the kernel returned an error."""

    errno: int


@frozen
class LockTaken:
    """Result of TryLock: the node-entry lock is now held exclusively."""

    number: int


@frozen
class LockBusy:
    """Result of TryLock: a granted descriptor is still open, or in transit."""

    number: int


@frozen
class LinksListed:
    """Result of ListLinks: the regions that link the node, listed under the exclusive lock.

    Attributes:
        regions: those that link it; with the classic driver, those in which its heartbeat is seen.
        blind: the classic driver cannot see who heartbeats in these regions, so they count as in use.
    """

    number: int
    regions: tuple[str, ...]
    blind: bool = False


@frozen
class NodeMade:
    """Result of MakeNode: the entry exists and is complete."""

    number: int
    identity: NodeIdentity
    local: bool


@frozen
class NodeRemoved:
    """Result of RemoveNode: the directory was removed, or did not exist."""

    number: int
    name: str


@frozen
class CallFailed:
    """Result of TryLock, ListLinks, MakeNode or RemoveNode: it failed with this errno.

    A failed TryLock holds no lock. A failed MakeNode has been rolled back as far as possible.
    """

    number: int
    errno: int


@frozen
class LockRequested:
    """LOCK: a trusted connection requests a node-entry lock.

    Attributes:
        connection: the connection's id; never reused in one run of the daemon.
        request: the id that the requester chose.
        identity: the identity from the joining node's own state exchange message.
        ring: the requester's ring id (LOCKIN only).
    """

    connection: int
    request: int
    identity: NodeIdentity
    ring: Ring | None = None


@frozen
class LockCancelled:
    """CANCEL: the request is withdrawn. This may cross the reply."""

    connection: int
    request: int


@frozen
class ForgetRequested:
    """FORGET: a lockspace is about to start without this boot of a node, whose entry must be removed first."""

    connection: int
    life: Life
    lockspace: str


@frozen
class HintUnlocked:
    """UNLOCKED: the requester has closed this node's lock, so a blocked change can be retried now."""

    connection: int
    number: int


@frozen
class ConnectionClosed:
    """The connection has closed, which releases every grant that was still unread."""

    connection: int


@frozen
class GrantSent:
    """Result of Grant: the stream or socket owns the descriptor, and delivers it or closes it on disconnection."""

    connection: int
    request: int


@frozen
class GrantUndeliverable:
    """Result of Grant: no descriptor could be obtained (errno). The connection is still open."""

    connection: int
    request: int
    errno: int


@frozen
class Signal:
    """A termination signal, by name."""

    name: str


@frozen
class ServiceLockResult:
    """Result of ClaimService: whether the service lock is now held exclusively."""

    ok: bool


@frozen
class UsersFound:
    """Result of FindUsers: what still needs this daemon, each as a phrase ("A1B2 links n2").

    These are links, regions and mounts of our cluster, or of any cluster while ours is unknown.
    """

    uses: tuple[str, ...]


@frozen
class LockspacesGone:
    """The kernel has no lockspace, and has closed its connections. This event is optional."""


class MoveOutcome(Enum):
    """Whether a step of the move to a new identity is possible (move.py)."""

    POSSIBLE = auto()
    BUSY = auto()  # a lockspace exists, or systemd is starting or stopping corosync
    IMPOSSIBLE = auto()


@frozen
class RestartChecked:
    """Result of CheckRestart."""

    outcome: MoveOutcome


@frozen
class EntriesRemoved:
    """Result of RemoveEntries. They are gone only if that was POSSIBLE."""

    outcome: MoveOutcome


@frozen
class Replace:
    """REPLACE: a successor is about to start; exit at once and leave the kernel as it is."""


@frozen
class Tick:
    """The timer set by WakeAt has expired."""


NodeResult: TypeAlias = LockTaken | LockBusy | LinksListed | NodeMade | NodeRemoved | CallFailed
"""The result of an operation on one node entry."""

ControllerEvent: TypeAlias = (
    MembershipEvent
    | KernelRead
    | KernelReadFailed
    | ClusterMade
    | ClusterRemoved
    | ClusterRefused
    | NodeResult
    | LockRequested
    | LockCancelled
    | ForgetRequested
    | HintUnlocked
    | ConnectionClosed
    | GrantSent
    | GrantUndeliverable
    | Signal
    | ServiceLockResult
    | UsersFound
    | LockspacesGone
    | RestartChecked
    | EntriesRemoved
    | Replace
    | Tick
)
