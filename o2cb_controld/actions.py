"""The actions of o2cb_controld's state machine. The event loop runs them in order."""

from typing import TypeAlias

from libo2cb.events import Log
from protocol.frozen import frozen
from protocol.identity import NodeIdentity
from protocol.ordering import Forgotten, Queued, Waiting
from protocol.ordering import Refused as LockRefused


@frozen
class ReadKernel:
    """Read the list of clusters, and the node entries of this one. Result: KernelRead or KernelReadFailed."""

    cluster: str


@frozen
class MakeCluster:
    """Create the cluster directory. Result: ClusterMade or ClusterRefused."""

    cluster: str


@frozen
class RemoveCluster:
    """Remove the cluster directory. Result: ClusterRemoved or ClusterRefused."""

    cluster: str


@frozen
class TryLock:
    """flock(LOCK_EX|LOCK_NB) on the node's lock file. Result: LockTaken, LockBusy or CallFailed.

    Number 0 has no file: its lock is never granted, so taking it always succeeds.
    """

    number: int


@frozen
class Unlock:
    """Close the descriptor of the node's exclusive lock. No result."""

    number: int


@frozen
class ListLinks:
    """List the regions that link this entry, or in which the node heartbeats. Result: LinksListed or CallFailed."""

    number: int
    name: str


@frozen
class MakeNode:
    """mkdir, then write all attributes in the order that the kernel requires. Result: NodeMade or CallFailed."""

    identity: NodeIdentity
    local: bool


@frozen
class RemoveNode:
    """rmdir. Result: NodeRemoved or CallFailed.

    Attributes:
        number: the node whose lock is held; 0 for a directory without a number.
    """

    number: int
    name: str


@frozen
class Grant:
    """Open the node's lock file, flock(LOCK_SH|LOCK_NB), and queue LOCKED with the descriptor on the connection.

    The stream keeps both while the socket is full, and closes its copy when they are sent or the connection ends.
    Result: GrantSent or GrantUndeliverable.
    """

    connection: int
    request: int
    number: int


@frozen
class SendMessage:
    """Send a message of the ordering protocol."""

    connection: int
    message: Queued | LockRefused | Waiting | Forgotten


@frozen
class DropConnection:
    """Close a connection that violated the protocol. Result: ConnectionClosed."""

    connection: int
    why: str


@frozen
class ClaimService:
    """flock(LOCK_EX|LOCK_NB) on the service lock. Result: ServiceLockResult."""


@frozen
class ReleaseService:
    """Close the service lock. No result."""


@frozen
class FindUsers:
    """Look for links, regions and mounts of the cluster, or of any cluster if None. Result: UsersFound."""

    cluster: str | None


@frozen
class CheckRestart:
    """Find out whether this daemon may restart itself to move to a new identity. The result is RestartChecked."""


@frozen
class RemoveEntries:
    """Get the service lock from ocfs2_controld, and remove all entries. The result is EntriesRemoved."""


@frozen
class AnswerShutdown:
    """Reply to corosync's shutdown request."""

    question: int
    allow: bool
    reason: str


@frozen
class Ready:
    """Report that the daemon is ready (invariant 16)."""


@frozen
class NotReady:
    """Report that the daemon is not ready, and why (invariant 16)."""

    reason: str


@frozen
class WakeAt:
    """Send Tick at this time on the state machine's clock, or never if None. Replaces the previous timer."""

    at: float | None


@frozen
class Exit:
    """Exit at once, without touching configfs."""

    code: int


Action: TypeAlias = (
    ReadKernel
    | MakeCluster
    | RemoveCluster
    | TryLock
    | Unlock
    | ListLinks
    | MakeNode
    | RemoveNode
    | Grant
    | SendMessage
    | DropConnection
    | ClaimService
    | ReleaseService
    | FindUsers
    | CheckRestart
    | RemoveEntries
    | AnswerShutdown
    | Ready
    | NotReady
    | WakeAt
    | Exit
    | Log
)
